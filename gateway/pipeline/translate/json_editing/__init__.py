"""Changes values in a JSON text and keeps all other bytes: key order, white space, digits and escapes.

Start with `draft.py`, which implements `gateway.core.documents.document_editing.Draft`.
"""
