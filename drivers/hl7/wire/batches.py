"""Splits files and batches into messages (chapter 2, "HL7 batch protocol").

All searches go through the data in windows, so that no single call holds the interpreter lock for long.
"""

from __future__ import annotations

import re
from collections.abc import Generator, Iterable, Iterator
from itertools import chain
from typing import Final

from drivers.hl7.wire.blocks import BLOCK_BYTES, BYTE_ORDER_MARK, before_frame_end, segment_blocks
from drivers.hl7.wire.boundaries import LOOKAHEAD_BYTES, NAMES, Boundaries
from gateway.core.documents.document import ATTACHED_BYTES_MAX, DocumentTooLargeError

_BEFORE_HEAD: Final = (b"\r", b"\n", b"\x0b", BYTE_ORDER_MARK)
_SEGMENT: Final = re.compile(rb"(?<![^\r\n])(?![BF][HT]S)[A-Z][A-Z0-9]{2}\|")
_BATCH_SEGMENT: Final = re.compile(rb"[^\r\n]*+")
_NO_CONTENT: Final = re.compile(
    rb"(?:[\x00\t\n\r \x0b\x1a\x1c]|%b|[BF][HT]S(?:\|[^\r\n]*+)?)*+" % BYTE_ORDER_MARK
)


def split(data: bytes) -> list[bytes]:
    """Return the messages of a file or batch, unchanged, without the batch's headers and trailers."""
    return list(each_message(data))


def each_message(data: bytes) -> Iterator[bytes]:
    """Yield the messages that `split` returns."""
    start = None
    for head in _heads(data, 0, len(data), Boundaries()):
        if start is not None:
            yield _strip_framing(data[start:head])
        start = head if data.startswith(b"MSH", head) else None
    if start is not None:
        yield _strip_framing(data[start:])


def each_checked_message(data: bytes) -> Iterator[tuple[bytes, bool]]:
    """Yield the messages that `split` returns, each with whether it is whole.

    It is not if anything other than framing and batch segments follows it, or precedes the first message.
    """
    message, is_whole, start = None, True, None
    for end in chain(_heads(data, 0, len(data), Boundaries()), [len(data)]):
        if start is not None and data.startswith(b"MSH", start):
            if message is not None:
                yield message, is_whole
                is_whole = True
            message = _strip_framing(data[start:end])
            start += len(message)
        elif start is not None and (
            segment := _BATCH_SEGMENT.match(data, start, min(end, start + BLOCK_BYTES))
        ):
            start = segment.end()
        start = start or 0
        is_whole &= end - start <= BLOCK_BYTES and _NO_CONTENT.fullmatch(data, start, end) is not None
        start = end
    if message is not None:
        yield message, is_whole


def split_chunks(chunks: Iterable[bytes]) -> Generator[bytes, None, bool]:
    """Yield the messages of a file that is read in chunks. Return whether it is a batch, or has several.

    Raises `DocumentTooLargeError` for a huge message, and `ValueError` at the end of such a file if a segment
    belongs to no message. Other text between messages, as in a log, is ignored.
    """
    count, stray_after, has_header = 0, None, False
    for part, is_message in _parts(chunks):
        message = _strip_framing(part) if is_message else b""
        count += is_message
        has_header |= part.startswith((b"FHS", b"BHS"))
        if stray_after is None and any(map(_SEGMENT.search, segment_blocks(part[len(message) :], b"\r"))):
            stray_after = count
        if is_message:
            yield message
    is_split = count > 1 or (has_header and count == 1)
    if is_split and stray_after is not None:
        raise ValueError(
            f"found a segment outside the messages, before message {stray_after + 1}, expected none before "
            "MSH, after a batch segment or after the end of an MLLP frame (0x1C)"
        )
    return is_split


def _parts(chunks: Iterable[bytes]) -> Iterator[tuple[bytes, bool]]:
    """Cut a file before each header and trailer. Yield the parts, each with whether it is a message."""
    buffer, searched, is_message, boundaries = bytearray(), 0, False, Boundaries()
    for chunk in chain(chunks, [None]):
        buffer += chunk or b""
        start, stop = 0, len(buffer) if chunk is None else max(searched, len(buffer) - LOOKAHEAD_BYTES)
        for head in _heads(buffer, searched, stop, boundaries):
            yield bytes(buffer[start:head]), is_message
            start, is_message = head, buffer.startswith(b"MSH", head)
        del buffer[:start]
        searched = stop - start
        if searched > ATTACHED_BYTES_MAX:
            raise DocumentTooLargeError(
                f"found a message of more than {ATTACHED_BYTES_MAX} bytes, which is the limit for `split`"
            )
    yield bytes(buffer), is_message


def _strip_framing(message: bytes) -> bytes:
    """Remove the end of an MLLP frame, and the byte order mark of the next message."""
    return before_frame_end(message.removesuffix(BYTE_ORDER_MARK))


def _heads(data: bytes | bytearray, start: int, stop: int, boundaries: Boundaries) -> Iterator[int]:
    """Yield the offsets of the headers and trailers that begin between `start` and `stop`."""
    for low in range(start, stop, BLOCK_BYTES):
        high = min(low + BLOCK_BYTES, stop)
        if low and all(data.find(terminator[-1:], low - 1, high) < 0 for terminator in _BEFORE_HEAD):
            continue  # in the middle of an attachment
        offsets = []
        for name in NAMES:
            at = data.find(name, low, high + 2)
            while at >= 0:
                if at == 0 or data.endswith(_BEFORE_HEAD, 0, at):
                    offsets.append(at)
                at = data.find(name, at + 1, high + 2)
        yield from (at for at in sorted(offsets) if boundaries.accept(data, at))
