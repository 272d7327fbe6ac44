"""Reads a DICOM object from standard input and writes its attributes to standard output.

See `description.py`.
"""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Iterator
from typing import Any, Final

import msgspec
from pydicom import dcmread
from pydicom.dataset import Dataset

from drivers.dicom.child.chinese import handle_gb2312_escapes
from gateway.core.document import ShownField, ShownPart
from gateway.core.formatting import truncate

NICE: Final = 10
TEXT_MAX: Final = 2000  # characters per value
NESTED_MAX: Final = 8
_BYTES: Final = frozenset({"OB", "OD", "OF", "OL", "OV", "OW", "UN"})


def parts(data: bytes) -> tuple[ShownPart, ...]:
    """Return the file meta information and the attributes that precede the pixel data."""
    data_set = dcmread(io.BytesIO(data), stop_before_pixels=True)
    header = getattr(data_set, "file_meta", Dataset())
    return (
        ShownPart(tuple(_fields(header, "")), name="File"),
        ShownPart(tuple(_fields(data_set, "")), name="Object"),
    )


def _fields(data_set: Dataset, prefix: str, depth: int = 0) -> Iterator[ShownField]:
    for element in data_set:
        tag = f"({element.tag.group:04X},{element.tag.element:04X})"
        path, name = f"{prefix}{element.keyword or tag}", element.name
        if element.VR == "SQ":
            yield ShownField(path, f"{len(element.value)} items", name)
            if depth < NESTED_MAX:
                for number, item in enumerate(element.value, 1):
                    yield from _fields(item, f"{path}[{number}].", depth + 1)
        elif element.VR in _BYTES:
            yield ShownField(path, f"{len(element.value or b'')} bytes", name)
        else:
            yield ShownField(path, _text(element.value), name)


def _text(value: Any) -> str:
    items = value if isinstance(value, list | tuple) or hasattr(value, "append") else [value]
    text = "\\".join("" if item is None else str(item) for item in items)
    return truncate(text, TEXT_MAX)


if __name__ == "__main__":
    os.nice(NICE)
    handle_gb2312_escapes()
    sys.stdout.buffer.write(msgspec.msgpack.encode(parts(sys.stdin.buffer.read())))
