"""Answers of many ASDUs: interrogations, and what is sent in a period, from the values of one moment."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from drivers.iec104.served import Chunk, tells
from drivers.iec104.wire.asdu import Asdu
from gateway.pipeline.flow.point_in_time import PointInTimeView


class Answer(msgspec.Struct, eq=False):
    """ASDUs still to be sent. It begins once `after` entries were taken from the feed: those before it."""

    asdus: Iterator[Asdu]
    after: int
    name: tuple[int, ...] = ()  # by which it can be ended early: common address, type, qualifier


def answers(
    chunks: Iterable[Chunk], moment: PointInTimeView, *, common_address: int, cause: int, originator: int = 0
) -> Iterator[Asdu]:
    """The objects as they were. Worked out one ASDU at a time."""
    for chunk in chunks:
        type_id = chunk.type_id
        found = [(one, *moment.of(one.layout, one.column)) for one in chunk.served]
        shown = [
            (one.address, *one.elements(type_id, value, quality, native))
            for one, value, quality, native in found
            if tells(type_id, quality)
        ]
        if not shown:
            continue
        columns = tuple(zip(*shown, strict=True))
        is_sequence = chunk.is_sequence and len(shown) == len(chunk.served)
        first = chunk.served[0].address
        yield Asdu(
            type_id,
            cause,
            common_address,
            range(first, first + len(shown)) if is_sequence else columns[0],
            columns[1:],
            originator=originator,
            sequence=is_sequence,
        )
