"""Decodes the indexed attributes again from the stored objects.

The journal keeps the attributes as they were decoded when an object arrived. Older releases decoded ISO 2022
code extensions incorrectly, so an index built from the journal alone would keep those errors.
"""

from __future__ import annotations

import logging
from typing import Final

from drivers.dicom.documents import DicomDocuments
from drivers.dicom.index import INDEXED
from gateway.core.document_paths import compile_field_path
from gateway.core.document_transport import ArchivedDocument, DocumentArchive
from gateway.core.errors import StorageError

_log = logging.getLogger("gateway.documents")

READER: Final = "the query index"  # the reader's name in the audit log


def redecode(archive: DocumentArchive, document: ArchivedDocument) -> ArchivedDocument:
    """Return the document with freshly decoded attributes, unless they are all plain ASCII. Blocks."""
    if all(text.isascii() and "\x1b" not in text for text in document.fields.values()):
        return document
    kind, head = DicomDocuments(), bytearray()
    try:
        for chunk in archive.content(document.id, by=READER):
            head += chunk
            if len(head) >= kind.head_bytes:
                break
        data = bytes(head)
        data_set = kind.look(data)
    except (StorageError, ValueError) as error:
        _log.warning(
            "cannot reread a DICOM object: the index keeps its stored attributes",
            extra={"document": document.id, "reason": type(error).__name__},
        )
        return document
    texts = {name: compile_field_path(kind, name)(data_set, data) for name in INDEXED}
    fields = {name: text for name, text in texts.items() if text is not None}
    return ArchivedDocument(id=document.id, fields=fields)
