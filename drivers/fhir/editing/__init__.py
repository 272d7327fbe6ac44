"""Changes elements of a FHIR resource in JSON or XML, and keeps all other bytes.

Start with `draft.py`, which implements `Draft` of `gateway/core/document_editing.py`.
"""
