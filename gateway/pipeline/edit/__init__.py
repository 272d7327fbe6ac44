"""Applies the `edit` steps of a route to a document, through the `Draft` of the document's type.

Start with `steps.compile_edit`.
"""
