"""Changes elements of a FHIR resource in JSON or XML, and keeps all other bytes.

Start with `draft.py`, which implements `gateway.core.document_editing.Draft`.
"""
