"""Reads a DICOM object from standard input and writes its outline to standard output.

Pixel data is skipped, so it may have any size. See `description.py`.
"""

from __future__ import annotations

import hashlib
import io
import os
import resource
import struct
import sys
from itertools import count
from typing import IO, TYPE_CHECKING, Final

import msgspec

from drivers.dicom.child.describing import BINARY_VRS, NICE, value_text
from drivers.dicom.child.libraries import import_pydicom
from gateway.core.documents.document import DocumentTooLargeError
from gateway.core.documents.document_outline import OUTLINE_BYTES_MAX, OutlineNode, check_outline_size

if TYPE_CHECKING:
    from collections.abc import Iterator

    from pydicom.dataset import Dataset

MEMORY_BYTES_MAX: Final = 1 << 30  # a deflated data set is inflated in memory
CPU_S_MAX: Final = 60
_UNDEFINED: Final = 0xFFFF_FFFF
_SEQUENCE_END: Final = (0xFFFE, 0xE0DD)


class _Input:
    """The input stream, of which the first bytes were already read."""

    def __init__(self, head: IO[bytes], rest: IO[bytes]) -> None:
        self._head: Final = head
        self._rest: Final = rest

    def read(self, size: int) -> bytes:
        data = self._head.read(size)
        return data + self._rest.read(size - len(data))

    def skip(self, size: int) -> int:
        """Skip up to `size` bytes, and return how many there were."""
        left = size
        while left and (data := self.read(min(left, 1 << 20))):
            left -= len(data)
        return size - left


def outline(stream: IO[bytes]) -> tuple[OutlineNode, ...]:
    """Return the file meta information and all attributes."""
    from pydicom import dcmread  # after `import_pydicom`
    from pydicom.filereader import read_dataset
    from pydicom.uid import DeflatedExplicitVRLittleEndian

    data = stream.read(OUTLINE_BYTES_MAX + 1)
    head, numbers = io.BytesIO(data), count(1)
    data_set = dcmread(head, stop_before_pixels=True)
    if head.tell() == len(data):  # no pixel data was found
        check_outline_size(size_bytes=len(data))
    nodes = list(_nodes(data_set.file_meta, "", numbers))
    if data_set.file_meta.get("TransferSyntaxUID") == DeflatedExplicitVRLittleEndian:
        return (*nodes, *_nodes(dcmread(io.BytesIO(data)), "", numbers))
    nodes += _nodes(data_set, "", numbers)
    if head.tell() < len(data):
        is_implicit, is_little = map(bool, data_set.original_encoding)
        rest = _Input(head, stream)
        nodes.append(_skip_pixels(rest, is_implicit=is_implicit, order="<" if is_little else ">"))
        tail = rest.read(OUTLINE_BYTES_MAX + 1)
        check_outline_size(size_bytes=len(tail))
        encoding = data_set.original_character_set
        nodes += _nodes(
            read_dataset(io.BytesIO(tail), is_implicit, is_little, parent_encoding=encoding), "", numbers
        )
    return tuple(nodes)


def _skip_pixels(stream: _Input, *, is_implicit: bool, order: str) -> OutlineNode:
    """Skip the pixel data element, native or encapsulated (PS3.5, 7.1 and A.4). Edits cannot write it."""
    from pydicom.datadict import dictionary_description, keyword_for_tag

    header = struct.Struct(f"{order}HHI" if is_implicit else f"{order}HH4xI")
    group, number, length = header.unpack(stream.read(header.size))
    size = 0 if length == _UNDEFINED else stream.skip(length)
    while length == _UNDEFINED and len(item := stream.read(8)) == 8:
        *item_tag, item_length = struct.unpack(f"{order}HHI", item)
        if tuple(item_tag) == _SEQUENCE_END:
            break
        size += stream.skip(item_length)
    tag = (group << 16) + number
    return OutlineNode(f"{tag:08X}", keyword_for_tag(tag), f"{size} bytes", dictionary_description(tag))


def _nodes(data_set: Dataset, separator: str, numbers: Iterator[int]) -> Iterator[OutlineNode]:
    for element in data_set:
        check_outline_size(fields=next(numbers))
        if element.tag.element == 0:  # a group length follows from the other attributes
            continue
        key = f"{element.tag:08X}"
        step = separator + (element.keyword or f"({key[:4]},{key[4:]})")
        if element.VR == "SQ":
            items = tuple(
                OutlineNode("", f"[{number}]", children=tuple(_nodes(item, ".", numbers)))
                for number, item in enumerate(element.value, 1)
            )
            yield OutlineNode(key, step, name=element.name, children=items)
        elif element.VR in BINARY_VRS or isinstance(element.value, bytes):
            yield OutlineNode(key, step, _binary_text(element.value or b""), element.name)
        else:
            yield OutlineNode(key, step, value_text(element.value), element.name)


def _binary_text(value: bytes) -> str:
    """Return a value of unknown type as text if it is printable ASCII, and otherwise its size and digest."""
    if value.isascii() and (text := value.rstrip(b"\0 ").decode()).isprintable() and (text or not value):
        return text
    return f"{len(value)} bytes, SHA-256 {hashlib.sha256(value).hexdigest()[:12]}"


if __name__ == "__main__":
    os.nice(NICE)
    import_pydicom()
    resource.setrlimit(resource.RLIMIT_DATA, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    resource.setrlimit(resource.RLIMIT_CPU, (CPU_S_MAX, CPU_S_MAX))
    try:
        result: tuple[OutlineNode, ...] | str = outline(sys.stdin.buffer)
    except DocumentTooLargeError as error:
        result = str(error)
    sys.stdout.buffer.write(msgspec.msgpack.encode(result))
