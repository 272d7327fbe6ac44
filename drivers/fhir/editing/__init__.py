"""Changes elements of a FHIR resource in JSON or XML, and keeps all other bytes.

Start with `draft.py`, which implements `gateway.core.documents.document_editing.Draft`.
"""
