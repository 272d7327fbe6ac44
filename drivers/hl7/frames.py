"""Reads the messages of one MLLP frame and collects their acknowledgements, however many there are."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterator
from itertools import chain, islice
from typing import Final, NamedTuple

from drivers.hl7.acceptance import MessageRejectedError, accepted_header
from drivers.hl7.wire.acks import ERROR, Ack, ErrorDetail, read_application_ack
from drivers.hl7.wire.batches import each_checked_message
from drivers.hl7.wire.blocks import BYTE_ORDER_MARK
from drivers.hl7.wire.header import MessageHeader, read_header
from drivers.hl7.wire.message import with_character_set
from drivers.hl7.wire.mllp import frame_message
from gateway.core.poison import isolated

ACKS_PER_BLOCK: Final = 500
INLINE_BYTES_MAX: Final = 20_000  # a larger frame is inspected in a worker thread


class Inspected(NamedTuple):
    """A message, and what can be decided about it before it is stored."""

    message: bytes
    header: MessageHeader
    answer: Ack | None = None  # set if the message is an application acknowledgement
    fault: ErrorDetail | None = None  # set if the message is rejected
    outcome: str = ERROR  # the outcome to acknowledge for a rejection


def with_default_character_set(message: bytes, header: MessageHeader, name: str | None) -> bytes:
    """Write the source's character set into a message that specifies none."""
    if name and not header.character_set:
        return with_character_set(message, header.delimiters, name)
    return message


def inspect(
    frame: bytes,
    *,
    accepts_queries: bool,
    character_set: str | None,
    convert: Callable[[bytes], bytes] | None = None,
) -> Iterator[Inspected]:
    """Yield each message of a frame. For a large frame, iterate in a worker thread."""
    messages = each_checked_message(frame)
    first = list(islice(messages, 2))
    if not first or first == [(frame.removeprefix(BYTE_ORDER_MARK), True)]:
        first = [(frame, True)]
    for message, is_whole in chain(first, messages):
        if not is_whole:
            text = (
                "found data before MSH, or after a batch segment or the end of an MLLP frame (0x1C), "
                "expected only whole messages"
            )
            yield Inspected(message, _header_or_default(message), fault=ErrorDetail(text, condition="100"))
            continue
        try:
            with isolated(MessageRejectedError, ValueError):
                converted = message if convert is None else convert(message)
                header = accepted_header(converted, accepts_queries=accepts_queries)
                complete = with_default_character_set(converted, header, character_set)
                inspected = Inspected(complete, header, read_application_ack(complete))
        except MessageRejectedError as rejection:
            inspected = Inspected(message, rejection.header, fault=rejection.fault, outcome=rejection.outcome)
        except ValueError as error:
            inspected = Inspected(message, _header_or_default(message), fault=ErrorDetail(str(error)))
        yield inspected


def _header_or_default(message: bytes) -> MessageHeader:
    try:
        return read_header(message)
    except ValueError:
        return MessageHeader()


class PendingAcks:
    """The acknowledgements for one frame, held back until all its messages are on disk.

    Some senders treat the first acknowledgement as that of the whole batch. Together they can be several
    times larger than the batch, so they are held compressed.
    """

    def __init__(self, frame: Callable[[bytes], bytes] = frame_message) -> None:
        self._frame: Final = frame
        self.last: list[bytes] = []  # the latest acknowledgements, not yet compressed into a block
        self._blocks: Final[list[bytes]] = []

    def select(self, acks: list[bytes]) -> list[bytes]:
        """Return those of a message's acknowledgements that the transport sends."""
        return acks

    def add(self, acks: list[bytes], fault: ErrorDetail | None = None) -> None:  # noqa: ARG002 - for subclasses
        """Append the acknowledgements for one message. `fault` is the reason if it was rejected."""
        self.last += acks
        if len(self.last) >= ACKS_PER_BLOCK:
            self._blocks.append(zlib.compress(b"".join(map(self._frame, self.last)), 1))
            self.last = []

    def blocks(self) -> Iterator[bytes]:
        """Yield the acknowledgements that precede `last`, already framed."""
        return map(zlib.decompress, self._blocks)
