"""Changes fields of an HL7 v2 message and keeps all other bytes.

Start with `draft.py`, which implements `gateway.core.documents.document_editing.Draft`. `segments.py` adds
the steps that work on whole segments.
"""
