"""Decodes the files in fields of the type ED (chapter 2A).

The standard does not mark a file that is divided among several fields. Pieces are therefore joined only if
the file's own format shows where it starts and ends, or if no whole file of their type can start as they do.
"""

from __future__ import annotations

import binascii
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from drivers.hl7.editing.paths import REPETITION
from drivers.hl7.editing.tree import Location, Tree
from drivers.hl7.wire.message import unescape
from gateway.core.documents.document_editing import EmbeddedFile

# By subtype. The sender does not choose other suffixes, which a receiver might execute.
_SUFFIXES: Final = {
    **{name: name for name in ("pdf", "rtf", "xml", "html", "png", "gif", "jpg", "tif", "bmp", "txt")},
    "jpeg": "jpg",
    "tiff": "tif",
    "plain": "txt",
    "dicom": "dcm",
}
_START: Final = re.compile(
    rb"(?P<pdf>%PDF-)|(?P<rtf>\{\\rtf)|(?P<png>\x89PNG\r\n)|(?P<jpg>\xff\xd8\xff)"
    rb"|(?P<gif>GIF8[79]a)|(?P<tif>II[*+]\0|MM\0[*+])|(?P<bmp>BM.{4}\0{4})|(?P<zip>PK\x03\x04)"
    rb"|(?P<ole>\xd0\xcf\x11\xe0)|(?P<dcm>.{128}DICM)"
    rb"|(?P<markup>(?:\xef\xbb\xbf)?(?i:<\?xml |<!doctype |<html))",
    re.DOTALL,
)
_ENDS: Final = {"pdf": b"%%EOF", "rtf": b"}", "png": b"IEND\xaeB`\x82", "jpg": b"\xff\xd9"}
# The format of each subtype whose files have no end mark, but always a start mark.
_STARTS: Final = {
    **{name: name for name in ("gif", "tif", "bmp")},
    "tiff": "tif",
    **dict.fromkeys(("zip", "docx", "xlsx", "odt"), "zip"),
    **dict.fromkeys(("doc", "msword", "xls"), "ole"),
    "dicom": "dcm",
}
_ROOT: Final = re.compile(rb"<([A-Za-z_][\w:.-]*)[^>]*?(/?)>")
_MARGIN_BYTES: Final = 1024  # PDF readers accept this much before the start and after the end
_PROLOG_BYTES: Final = 16_384  # the part of XML or HTML in which its first element is expected
_NOTES: Final = frozenset({"NTE", "PRT"})
_GROUP_DIGITS: Final = {"a": 1, "hex": 2, "base64": 4}  # the digits that can be decoded on their own


class _Piece(NamedTuple):
    """One repetition, which holds a file or a part of one."""

    position: int
    subtype: str
    encoding: str
    digits: bytes


def embedded_files(tree: Tree, places: Iterable[Location]) -> Iterator[EmbeddedFile]:
    """Yield the files in these repetitions, which are in the order of the message. Raises ValueError."""
    pieces: list[_Piece] = []
    for place in places:
        if (piece := _read(tree, place)) is None:
            continue
        if pieces and (_format_of(piece) or not _may_continue(tree, pieces, piece)):
            yield _join(pieces)
            pieces = []
        pieces.append(piece._replace(subtype=pieces[0].subtype) if pieces else piece)
    if pieces:
        yield _join(pieces)


def _read(tree: Tree, location: Location) -> _Piece | None:
    """Return None for a repetition that is empty, or names its encoding and has no data."""
    separator = tree.separators[REPETITION]
    components = tree.coding.split(tree.read(location), separator, 5)
    components = [*components, *[b""] * (6 - len(components))]
    subtype, encoding = (part.decode("latin-1").strip().lower() for part in components[2:4])
    is_filled = [part.strip(separator) not in {b"", b'""'} for part in components]
    if not any(is_filled[4:] if encoding in _GROUP_DIGITS else is_filled):
        return None
    if not is_filled[4] or is_filled[5]:
        raise ValueError("found no embedded file, expected five components, as in ^AP^PDF^Base64^DATA")
    if encoding not in _GROUP_DIGITS:
        raise ValueError("found an unknown encoding in component 4, expected Base64, Hex or A")
    data = unescape(tree.coding.decode(components[4]), tree.delimiters, tree.coding.codec).encode()
    digits = data if encoding == "a" else data.translate(None, b" \t\r\n")
    return _Piece(location.position, subtype.rpartition("/")[2], encoding, digits)


def _may_continue(tree: Tree, pieces: Sequence[_Piece], piece: _Piece) -> bool:
    """Return whether a piece directly follows others of its type and, if it may be a file, of its OBX-3."""
    previous = pieces[-1]
    first, second = previous.position, piece.position
    is_no_file = piece.subtype == previous.subtype and _has_start_mark(pieces[0])
    is_no_file = is_no_file or (
        _format_of(pieces[0]) == "markup" and not _is_closed(_joined_data(pieces[:1])[0])
    )
    return (
        piece.encoding == previous.encoding
        and piece.subtype in {"", previous.subtype}
        and _NOTES.issuperset(tree.names[first + 1 : second])
        and (is_no_file or tree.names[second] != "OBX" or tree.text_at(first, 3) == tree.text_at(second, 3))
    )


def _has_start_mark(piece: _Piece) -> bool:
    """Return whether a piece starts as every file of its subtype does."""
    return _STARTS.get(piece.subtype) == _format_of(piece)


def _format_of(piece: _Piece) -> str:
    """Return the group of `_START` with which a piece begins, or an empty string."""
    head = piece.digits[:_MARGIN_BYTES].rstrip(b"=")
    match = _START.match(
        _decode(head[: len(head) - len(head) % _GROUP_DIGITS[piece.encoding]], piece.encoding)
    )
    return (match.lastgroup or "") if match else ""


def _is_closed(markup: bytes) -> bool:
    """Return whether XML or HTML has the end tag of its first element."""
    root = _ROOT.search(re.sub(rb"(?s)<!--.*?(?:-->|\Z)", b"", markup[:_PROLOG_BYTES]))
    return root is not None and (bool(root[2]) or b"</" + root[1].lower() in markup[-_MARGIN_BYTES:].lower())


def _joined_data(pieces: Sequence[_Piece]) -> tuple[bytes, bytes]:
    """Return what can be decoded, and the remaining digits."""
    first, blocks, rest = pieces[0], [], b""
    for piece in pieces:  # a sender cuts either the encoded text, or the file before encoding it
        digits = rest + piece.digits
        count = len(digits) - len(digits) % _GROUP_DIGITS[first.encoding]
        blocks.append(_decode(digits[:count], first.encoding))
        rest = digits[count:]
    return b"".join(blocks), rest


def _join(pieces: Sequence[_Piece]) -> EmbeddedFile:
    first, (data, rest) = pieces[0], _joined_data(pieces)
    data, format_ = data + _decode(rest, first.encoding), _format_of(first)
    suffix = format_ if format_ in _ENDS else _SUFFIXES.get(first.subtype, "bin")
    if (format_ in _ENDS or suffix == "pdf") and not _is_whole(data, suffix):
        raise ValueError(
            f"found a file ({suffix.upper()}) without its start or end, expected all of it in one field, or "
            "in consecutive segments with the same OBX-3"
        )
    is_one_file = data.rstrip().endswith(_ENDS[format_]) if format_ in _ENDS else _has_start_mark(first)
    if format_ == "markup":
        is_one_file = _is_closed(data) and not _is_closed(_joined_data(pieces[:-1] or pieces)[0])
    if len(pieces) > 1 and not is_one_file:
        raise ValueError(
            "found fields that may be several files or pieces of one, expected a different OBX-3 for each "
            "file: only PDF, RTF, PNG, JPEG, XML and HTML can be joined, and GIF, TIFF, BMP, ZIP, DOC, XLS "
            "and DICOM with that subtype"
        )
    return EmbeddedFile(data, f".{suffix}")


def _is_whole(data: bytes, suffix: str) -> bool:
    if suffix == "pdf" and b"%PDF-" not in data[:_MARGIN_BYTES]:
        return False
    if suffix == "rtf" and rb"\bin" not in data:  # binary data has unescaped braces
        text = data.replace(b"\\\\", b"")
        return text.count(b"{") - text.count(rb"\{") <= text.count(b"}") - text.count(rb"\}")
    return _ENDS[suffix] in data.rstrip(b"\0")[-_MARGIN_BYTES:]


def _decode(digits: bytes, encoding: str) -> bytes:
    try:
        if encoding == "base64":
            return binascii.a2b_base64(digits, strict_mode=True)
        return binascii.a2b_hex(digits) if encoding == "hex" else digits
    except ValueError:
        raise ValueError(f"found invalid or incomplete data, expected {encoding.title()}") from None
