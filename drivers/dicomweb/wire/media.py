"""Parses Content-Type and Accept (RFC 9110, 8.3.1 and 12.5.1), and selects a representation (PS3.18, 8.7)."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

DICOM: Final = "application/dicom"
JSON: Final = "application/dicom+json"
XML: Final = "application/dicom+xml"
OCTETS: Final = "application/octet-stream"
MULTIPART: Final = "multipart/related"
EXPLICIT: Final = "1.2.840.10008.1.2.1"
_PIXEL_TYPES: Final = {  # by the last numbers of the transfer syntax (PS3.18, table 8.7.3-5)
    **dict.fromkeys(("4.50", "4.51", "4.57", "4.70"), "image/jpeg"),
    **dict.fromkeys(("4.80", "4.81"), "image/jls"),
    **dict.fromkeys(("4.90", "4.91"), "image/jp2"),
    **dict.fromkeys(("4.92", "4.93"), "image/jpx"),
    **dict.fromkeys(("4.100", "4.101"), "video/mpeg2"),
    **dict.fromkeys((f"4.{number}" for number in range(102, 109)), "video/mp4"),
    **dict.fromkeys(("4.110", "4.111", "4.112"), "image/jxl"),
    **dict.fromkeys(("4.201", "4.202", "4.203"), "image/jphc"),
    "5": "image/dicom-rle",
}
_TOKEN: Final = re.compile(r'"[^"]*"?|[,;]|[^",;]+')


class MediaType(NamedTuple):
    """A media type or range. Its name and the names of its parameters are in lower case."""

    name: str
    parameters: Mapping[str, str]

    def covers(self, name: str) -> bool:
        """Return whether this range includes a media type."""
        return self.name in {name, "*/*", "*", f"{name.partition('/')[0]}/*"}


class Representation(NamedTuple):
    """The form of a response."""

    syntax: str
    is_multipart: bool


def parse_media_types(text: str) -> list[MediaType]:
    """Parse a comma-separated list. Parameter values may lack the quotes that their characters require."""
    entries: list[list[list[str]]] = [[[]]]
    for token in _TOKEN.findall(text):
        if token == ",":  # noqa: S105 - not a password
            entries.append([[]])
        elif token == ";":  # noqa: S105 - as above
            entries[-1].append([])
        else:
            entries[-1][-1].append(token)
    types = []
    for entry in entries:
        name, *parameters = ("".join(tokens).strip() for tokens in entry)
        pairs = (parameter.partition("=") for parameter in parameters)
        if name:
            values = {key.strip().lower(): value.strip().strip('"') for key, _, value in pairs}
            types.append(MediaType(name.lower(), values))
    return types


def parse_accept(text: str) -> list[MediaType]:
    """Return the acceptable ranges, the preferred one first. An empty header accepts anything."""
    ranges = sorted(parse_media_types(text) or [MediaType("*/*", {})], key=lambda item: -_weight(item))
    return [item for item in ranges if _weight(item) > 0]


def accepts_json(ranges: Sequence[MediaType]) -> bool:
    """Return whether a response may be in the JSON model."""
    return any(item.covers(JSON) or item.name == "application/json" for item in ranges)


def pixel_media_type(syntax: str) -> str:
    """Return the media type of bulk data in a transfer syntax."""
    return _PIXEL_TYPES.get(syntax.removeprefix("1.2.840.10008.1.2."), OCTETS)


def select(
    ranges: Sequence[MediaType], media_type: str, offered: Sequence[str], default: str
) -> Representation | None:
    """Select among the `offered` transfer syntaxes, of which the first is the stored one.

    `default` applies if a range names no transfer syntax. Returns None if nothing is acceptable.
    """
    for item in ranges:
        is_multipart = item.covers(MULTIPART)
        inner = item.parameters.get("type", "*/*").lower() if is_multipart else item.name
        wanted = item.parameters.get("transfer-syntax", default)
        syntax = offered[0] if wanted == "*" else wanted
        # Viewers request compressed frames as application/octet-stream with a transfer syntax.
        is_raw = inner == OCTETS and media_type != DICOM and "transfer-syntax" in item.parameters
        if syntax in offered and (is_raw or MediaType(inner.replace("/x-", "/"), {}).covers(media_type)):
            return Representation(syntax, is_multipart)
    return None


def _weight(item: MediaType) -> float:
    try:
        return float(item.parameters.get("q", 1))
    except ValueError:
        return 1
