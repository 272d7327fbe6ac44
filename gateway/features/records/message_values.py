"""Decides which values belong to the moment of a message. No I/O."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Mapping
from typing import Final

from gateway.core import quality as q
from gateway.core.point import Value
from gateway.features.records.fresh_read import Sample
from gateway.features.records.held_messages import HeldMessages
from gateway.features.records.plan import Column, RecordPlan, Source
from gateway.pipeline.flow.streams.messages import Message, newest_time

ABSENT: Final = Sample(None, q.BAD | q.STALE)
MANUAL: Final = q.SUBSTITUTED | q.BLOCKED
UNCONFIRMED: Final = q.UNCERTAIN | q.STALE
_CHANGES_KEPT: Final = 8  # for each tag; a backlog follows only a few newer values


class MessageValues:
    """Finds the values of one record's tags in messages and in the image."""

    def __init__(
        self,
        plan: RecordPlan,
        held: HeldMessages,
        known: Mapping[str, tuple[Value, int, int]],
    ) -> None:
        """`known` is the result of `known` in an earlier run."""
        self.reads: Final = tuple(dict.fromkeys(column for field in plan.fields for column in field.reads))
        self._plan: Final = plan
        self._current: Final = held.current
        self._awaited: Final = held.awaited
        # The last changes with their times, of tags whose device omits unchanged values.
        self._changes: Final[dict[Column, deque[tuple[int, Sample]]]] = {
            column: deque(maxlen=_CHANGES_KEPT) for column in self.reads if column.layout in plan.lasting
        }
        for column, changes in self._changes.items():
            if column.key in known:
                value, quality, time_ns = known[column.key]
                changes.append((time_ns, Sample(value, quality)))

    def known(self) -> dict[str, tuple[Value, int, int]]:
        """Return the last value, quality and time of each tag that a queued message may omit."""
        last = {column.key: changes[-1] for column, changes in self._changes.items() if changes}
        return {key: (sample.value, sample.quality, time_ns) for key, (time_ns, sample) in last.items()}

    def take(self, message: Message) -> dict[Column, Sample]:
        """Return the device tags of the record that a message has, and remember those that last."""
        samples = {}
        for column in self.reads:
            if column.layout is message.layout and (field := message.fields.get(column.number)):
                samples[column] = Sample(field.value, field.quality)
                if column in self._changes and field.time_ns is not None:
                    self._changes[column].append((field.time_ns, samples[column]))
        return samples

    def standing(self, column: Column, message: Message) -> Sample | None:
        """Return the value of a device tag that a message lacks, or None if it must be awaited."""
        if column.layout not in self._plan.pushed:
            return None
        if (current := self._current(column)).quality & MANUAL:
            return current
        if not message.is_past:
            return current if column in self._changes else None
        time_ns = newest_time(message.fields.values())[0] or 0
        earlier = [change for change in reversed(self._changes.get(column, ())) if change[0] <= time_ns]
        if not earlier:
            return ABSENT
        return max(earlier, key=lambda change: change[0])[1].degraded(UNCONFIRMED)  # a change may be missing

    def of_message(self, source: Source, message: Message) -> Sample | None:
        """Return a tag's value if the message alone determines it."""
        layout, number = source.column
        if layout is message.layout:
            field = message.fields.get(number)
            return None if field is None else Sample(field.value, field.quality)
        if not source.reads or not all(
            read.layout is message.layout
            and read.number in message.fields
            and read.number not in message.uncalculated
            for read in source.reads
        ):
            return None
        field = message.calculated.get(layout, {}).get(number)
        if field is not None:
            return Sample(field.value, field.quality)
        return self._current(source.column) if message.is_past or not self._awaited(source.column) else None

    def of_inputs(
        self, source: Source, inputs: Mapping[Column, Sample]
    ) -> Sample | asyncio.Future[Sample] | None:
        """Return a tag's value for these device values, or None if one is still awaited."""
        if not all(column in inputs for column in source.reads):
            return None
        if source.column in source.reads:
            return inputs[source.column]
        for column in source.reads:
            value = inputs[column].value
            if value is None:
                return inputs[column]
            if column.layout in self._plan.pushed and self._current(column).value != value:
                return ABSENT  # it has been calculated from a later message
        return self._awaited(source.column) or self._current(source.column)
