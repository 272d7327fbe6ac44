"""The form in which another gateway can continue a total."""

from __future__ import annotations

from typing import Any

import msgspec

from gateway.pipeline.flow.calculated.counters import Count, count_of, saved_value
from gateway.pipeline.flow.calculated.virtual_memory import Memory, Sample
from gateway.pipeline.flow.calculated.virtual_parts import CalculatedTag, UpdateContext


class Total(msgspec.Struct, frozen=True, array_like=True):
    """The value of `prev`, and the last sample that it includes."""

    count: Count
    is_counting: bool = False  # its inputs are being read
    inputs: tuple[Any, ...] | None = None
    age_ns: int | None = None
    source_ns: int | None = None
    origin: str = ""  # as in `StateKey`; the partner may still have another configuration


def total_of(tag: CalculatedTag, value: float | str, now_ns: int) -> Total:
    """Return the state of a tag whose `prev` is `value`."""
    count, memory = count_of(tag.point, value), tag.memory
    if memory is None:
        return Total(count)
    sample = memory.sample
    return Total(
        count,
        not memory.is_interrupted,
        sample.values,
        now_ns - sample.monotonic_ns,
        sample.source_ns,
        _origin(tag),
    )


def _origin(tag: CalculatedTag) -> str:
    return "" if tag.point.key is None else tag.point.key.origin


def adopt_total(tag: CalculatedTag, total: Total, now: UpdateContext) -> bool:
    """Continue from another gateway's total. Return False if it is from a different calculation."""
    value, memory = saved_value(tag.point, total.count), tag.memory
    if value is None:
        return False
    if memory is not None and not memory.is_interrupted:
        memory.result = value
        if total.is_counting and total.age_ns is not None:  # `dt` continues where the value ends
            memory.sample = msgspec.structs.replace(
                memory.sample, monotonic_ns=now.monotonic_ns - total.age_ns, source_ns=total.source_ns
            )
    elif (
        total.inputs is not None
        and len(total.inputs) == len(tag.slots)
        and total.origin in {"", _origin(tag)}
    ):
        # With this gateway's older `prev(tag)`, the rise of a counter since then would be added twice.
        sample = Sample(total.inputs, total.source_ns, now.received_ns, now.monotonic_ns, is_held=False)
        tag.memory = Memory(tag.point, value, sample)
        tag.memory.interrupt(now.received_ns, now.monotonic_ns)
    else:
        tag.memory = None
    return True
