"""Responses that span many ASDUs: interrogations and periodic transmissions, built from a snapshot of the
values.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import msgspec

from drivers.iec104.serving.served import Chunk, can_carry_quality
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.elements import COUNTER_SEQUENCE_MASK
from gateway.pipeline.flow.values.point_in_time import PointInTimeView


class PendingResponse(msgspec.Struct, eq=False):
    """A response whose ASDUs are still to be sent.

    It starts once `after` entries of the two lanes, the events that precede it, have been taken.
    """

    asdus: Iterator[Asdu]
    after: tuple[int, int]
    name: tuple[int, ...] = ()  # key for cancelling the response early: common address, type, qualifier


class FrozenCounters(msgspec.Struct, frozen=True):
    """The values at a client's counter freeze, and the number of that freeze."""

    moment: PointInTimeView
    number: int
    chunks: tuple[Chunk, ...]  # the counters that were served then


def response_asdus(
    chunks: Iterable[Chunk],
    moment: PointInTimeView,
    *,
    common_address: int,
    cause: int,
    originator: int = 0,
    freeze_number: int = 0,
) -> Iterator[Asdu]:
    """Yield ASDUs with the values that the objects had at `moment`. Each ASDU is built on demand.

    `freeze_number` becomes the sequence number of counters that have none from an IEC 60870-5 station.
    """
    for chunk in chunks:
        type_id = chunk.type_id
        samples = [(obj, *moment.read_point(obj.layout, obj.column)) for obj in chunk.served]
        rows = [
            (obj.address, *obj.elements(type_id, value, quality, native))
            for obj, value, quality, native in samples
            if can_carry_quality(type_id, quality)
        ]
        if not rows:
            continue
        if freeze_number:
            rows = [
                (address, count, flags if obj.has_native else flags | freeze_number & COUNTER_SEQUENCE_MASK)
                for obj, (address, count, flags) in zip(chunk.served, rows, strict=True)
            ]
        columns = tuple(zip(*rows, strict=True))
        is_sequence = chunk.is_sequence and len(rows) == len(chunk.served)
        first = chunk.served[0].address
        yield Asdu(
            type_id,
            cause,
            common_address,
            range(first, first + len(rows)) if is_sequence else columns[0],
            columns[1:],
            originator=originator,
            sequence=is_sequence,
        )
