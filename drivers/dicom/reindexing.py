"""Reads the indexed attributes again from the stored objects.

The journal keeps the attributes as they were read when an object arrived. It lacks unreadable ones. Older
releases also missed those after unusual private data, and decoded ISO 2022 code extensions incorrectly.
"""

from __future__ import annotations

import logging
from typing import Final

from drivers.dicom.index import INDEXED
from drivers.dicom.wire.attributes import ATTRIBUTES
from drivers.dicom.wire.dataset import UnreadableError, read_stream
from drivers.dicom.wire.terms import PROCEDURE_STEP
from gateway.core.contracts.document_transport import ArchivedDocument, DocumentArchive
from gateway.core.errors import StorageError
from gateway.core.poison import PoisonInputError

_log = logging.getLogger("gateway.documents")

READER: Final = "the query index"  # the reader's name in the audit log


def complete(archive: DocumentArchive, document: ArchivedDocument) -> ArchivedDocument:
    """Return the document, read again if its attributes end before the series. Blocks.

    Raises `PoisonInputError` if they are unreadable, because queries would report them as empty.
    """
    if "SeriesInstanceUID" in document.fields or document.fields.get("SOPClassUID") == PROCEDURE_STEP:
        return document
    return _reread(archive, document)


def redecode(archive: DocumentArchive, document: ArchivedDocument) -> ArchivedDocument:
    """Return the document like `complete`, and also read it again unless its attributes are plain ASCII."""
    if all(text.isascii() and "\x1b" not in text for text in document.fields.values()):
        return complete(archive, document)
    return _reread(archive, document)


def _reread(archive: DocumentArchive, document: ArchivedDocument) -> ArchivedDocument:
    try:
        data_set = read_stream(lambda: archive.content(document.id, by=READER))
        fields = {name: text for name in INDEXED if (text := data_set.text(*ATTRIBUTES[name]))}
    except UnreadableError as error:
        raise PoisonInputError(str(error)) from None
    except (StorageError, ValueError) as error:
        _log.warning(
            "cannot reread a DICOM object: the index keeps its stored attributes",
            extra={"document": document.id, "reason": type(error).__name__},
        )
        return document
    return ArchivedDocument(id=document.id, fields=fields)
