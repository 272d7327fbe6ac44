"""Reads a DICOM object from standard input and writes its attributes to standard output.

See `description.py`.
"""

from __future__ import annotations

import io
import os
import sys
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, Final

import msgspec

from drivers.dicom.child.libraries import import_pydicom
from gateway.core.documents.document import ShownField, ShownPart
from gateway.core.formatting import truncate

if TYPE_CHECKING:
    from pydicom.dataset import Dataset

NICE: Final = 10
TEXT_MAX: Final = 2000  # characters per value
NESTED_MAX: Final = 8
BINARY_VRS: Final = frozenset({"OB", "OD", "OF", "OL", "OV", "OW", "UN"})


def parts(data: bytes) -> tuple[ShownPart, ...]:
    """Return the file meta information and the attributes that precede the pixel data."""
    from pydicom import Dataset, dcmread  # after `import_pydicom`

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
        elif element.VR in BINARY_VRS:
            yield ShownField(path, f"{len(element.value or b'')} bytes", name)
        else:
            yield ShownField(path, truncate(value_text(element.value), TEXT_MAX), name)


def value_text(value: Any) -> str:
    """Return the values of an attribute, separated by backslashes."""
    items = value if isinstance(value, list | tuple) or hasattr(value, "append") else [value]
    return "\\".join("" if item is None else str(item) for item in items)


if __name__ == "__main__":
    os.nice(NICE)
    import_pydicom()
    sys.stdout.buffer.write(msgspec.msgpack.encode(parts(sys.stdin.buffer.read())))
