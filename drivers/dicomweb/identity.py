"""Reads the UIDs by which DICOMweb refers to an object."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from drivers.dicom.editing.file import DicomFile, ascii_value
from drivers.dicom.wire.dataset import TRANSFER_SYNTAX, read_stream
from drivers.dicom.wire.streams import TruncatedFileError
from gateway.core.documents.document_editing import Content

UID: Final = re.compile(r"[0-9A-Za-z][0-9A-Za-z._-]{0,63}")  # some devices use more than digits and dots
_TAGS: Final = (0x0008_0016, 0x0020_000D, 0x0020_000E, 0x0008_0018, TRANSFER_SYNTAX)


class Identity(NamedTuple):
    """The UIDs of an object. One that is missing, unreadable or malformed is empty."""

    sop_class: str
    study: str
    series: str
    instance: str
    syntax: str


def read_identity(chunks: Callable[[], Iterable[bytes]]) -> Identity:
    """Read the UIDs as the query index does. Blocks. Raises ValueError if it is not a DICOM file."""
    data_set = read_stream(chunks, below=max(_TAGS) + 1)
    elements = (data_set.elements.get(tag) for tag in _TAGS)
    texts = ("" if item is None else item[1].strip(b"\0 ").decode("latin-1") for item in elements)
    return Identity(*(text if UID.fullmatch(text) else "" for text in texts))


def read_whole_identity(content: Content) -> Identity | None:
    """Read the UIDs wherever they are in a file. Blocks. Raises ValueError if the file is truncated.

    Return None if it is irregular in another way, which an archive may tolerate.
    """
    try:
        file = DicomFile(content)
        texts = [*(ascii_value(file.root, tag) for tag in _TAGS[:-1]), file.syntax]
    except TruncatedFileError:
        raise
    except ValueError:
        return None
    return Identity(*(text if UID.fullmatch(text) else "" for text in texts))


def resource_url(base: str, *uids: str) -> str:
    """Return the URL of a study, series or instance, or an empty string if one of its UIDs is unusable."""
    if not all(map(UID.fullmatch, uids)):
        return ""
    levels = zip(("studies", "series", "instances"), uids, strict=False)
    return base + "".join(f"/{level}/{uid}" for level, uid in levels)
