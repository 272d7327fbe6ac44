"""Applies edit steps to the bytes of a document, as a route does."""

from __future__ import annotations

from collections import defaultdict

from gateway.config.document_edits import EditStep
from gateway.core.documents.document_editing import Content
from gateway.pipeline.edit.steps import compile_edit


def apply_steps(kind, data, steps, table=None):
    """Return the edited bytes. Every `lookup` uses `table`."""
    edit = compile_edit([EditStep.model_validate(step) for step in steps], kind, defaultdict(lambda: table))
    content = edit.apply(Content.of(data))
    result = b"".join(content.chunks())
    assert len(result) == content.size_bytes
    return result
