"""Operations on the bytes of a message that may be tens of megabytes long.

One call of `re` or `bytes.split` holds the interpreter lock until it returns, so it stops the event loop even
from a worker thread. These functions work in blocks instead.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

BLOCK_BYTES: Final = 128 << 10
FIELD_BYTES_SHOWN: Final = 65_536  # bytes kept of a long field when a message is read without its attachments
BYTE_ORDER_MARK: Final = b"\xef\xbb\xbf"
"""The byte order mark, which some files and some messages begin with."""
_FRAME_END: Final = re.compile(rb"\x1c(?=[\r\n\x0b]|\Z)")  # anywhere else, this byte is part of a text


def segment_blocks(data: bytes, end: bytes) -> Iterator[bytes]:
    """Yield `data` in blocks of whole segments. A segment longer than a block is yielded on its own."""
    start = 0
    while len(data) - start > BLOCK_BYTES:
        limit = start + BLOCK_BYTES
        stop = data.rfind(end, start, limit) + 1 or data.find(end, limit) + 1 or len(data)
        yield data[start:stop]
        start = stop
    yield data[start:]


def before_frame_end(data: bytes) -> bytes:
    """Return what precedes the end of an MLLP frame, or all of `data` if there is none."""
    at = data.find(b"\x1c")
    while at >= 0:
        match = _FRAME_END.search(data, at, at + BLOCK_BYTES + 1)
        if match is not None and match.start() < at + BLOCK_BYTES:
            return data[: match.start()]
        at = data.find(b"\x1c", at + BLOCK_BYTES)
    return data


def normalise_terminators(data: bytes) -> bytes:
    """Replace each LF that ends a segment with CR, in a message that has both.

    An LF that is not followed by a segment name and the field separator is part of a text and stays.
    """
    if b"\n" not in data or b"\r" not in data:
        return data
    head = data.find(b"MSH")
    field = re.escape(data[head + 3 : head + 4]) if head >= 0 else b"[|]"
    pattern = re.compile(rb"\n(?<!\r\n)(?=[A-Z][A-Z0-9]{2}%s)" % field)
    blocks = []
    for start in range(0, len(data), BLOCK_BYTES):
        before = min(start, 1)  # the pattern looks one byte back and four ahead
        replaced = pattern.sub(b"\r", data[start - before : start + BLOCK_BYTES + 4])
        blocks.append(replaced[before : before + BLOCK_BYTES])
    return b"".join(blocks)


def with_short_fields(data: bytes) -> bytes:
    """Keep only the first `FIELD_BYTES_SHOWN` bytes of longer fields, such as scanned pages."""
    head = data.find(b"MSH")
    field = data[head + 3 : head + 4]
    if head < 0 or not field:
        return data
    chunks, copy_from, start = [], 0, 0  # `start` is always the beginning of a field
    while len(data) - start > FIELD_BYTES_SHOWN:
        cut = start + FIELD_BYTES_SHOWN
        if (last := data.rfind(field, start, cut + 1)) >= 0:
            start = last + 1
            continue
        start = data.find(field, cut) + 1 or len(data) + 1
        # The field may be the last of its segment, in which case the next segment's name is kept.
        line_end = max(data.rfind(b"\r", cut, start - 1), data.rfind(b"\n", cut, start - 1))
        chunks.append(data[copy_from:cut])
        copy_from = start - 1 if line_end < 0 else line_end
    return b"".join([*chunks, data[copy_from:]]) if chunks else data
