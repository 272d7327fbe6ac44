"""Presents each pushed message as a whole to the consumers that need its boundary: records and table rows.

The hub may split a message by its timestamps, and adds the batches of calculated tags. They are joined here,
after conversions and without deadbands.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import Final, NamedTuple, TypeAlias

import msgspec

from gateway.core.batch import Batch, BatchCause, BatchKind, Recurrence, columns_of
from gateway.core.point import Layout, Value
from gateway.core.ports import Receipt
from gateway.core.quality import GOOD, Quality
from gateway.pipeline.flow.reporting.batch_rows import expand_column, item_at, pack_column
from gateway.pipeline.flow.reporting.report import Reporter, ReportPolicy


class Field(NamedTuple):
    """One value of a message."""

    value: Value
    quality: Quality
    time_ns: int | None  # the device's
    time_quality: Quality


class Message(msgspec.Struct, frozen=True, kw_only=True):
    """A message that the hub has just processed. Unless it `is_past`, the image has its values."""

    layout: Layout
    fields: dict[int, Field]  # by column
    calculated: dict[Layout, dict[int, Field]]  # the results that it changed
    uncalculated: Collection[int]  # columns that were too late for the calculated tags
    received_ns: int
    monotonic_ns: int
    is_past: bool  # it does not describe the device's current state
    is_state: bool  # it repeats the current values for a new subscriber
    is_retained: bool  # a state that is a stored copy of any earlier message, not necessarily the last
    may_repeat: bool = False  # it may have been received before; see `Recurrence`
    is_redelivered: bool = False  # see `Batch.is_redelivered`

    def is_after(self, time_ns: int | None) -> bool | None:
        """Return whether it is newer than this time of its device, or None if that is unknown."""
        own_ns, doubt = newest_time(self.fields.values())
        return None if own_ns is None or time_ns is None or doubt else own_ns > time_ns


Observer: TypeAlias = Callable[[Message], Iterable[Receipt]]
"""Called inside `Hub.put`. The sender's acknowledgement waits for the receipts."""


def join_message(original: Batch, parts: Sequence[Batch], uncalculated: Collection[int]) -> Message:
    """Return the message for `original`, which made the hub dispatch `parts`."""
    layout = original.layout
    is_past = any(part.layout is layout and part.cause is BatchCause.HISTORY for part in parts)
    fields: dict[Layout, dict[int, Field]] = {}
    for part in parts:
        is_redated_copy = part.cause is BatchCause.INTEGRITY and original.cause is not BatchCause.INTEGRITY
        if is_redated_copy or (
            is_past and part.layout is not layout and part.cause is not BatchCause.HISTORY
        ):
            continue
        of_layout = fields.setdefault(part.layout, {})
        for row, column in enumerate(columns_of(part)):
            of_layout[column] = Field(
                part.values[row],
                item_at(part.quality, row),
                item_at(part.source_time_ns, row),
                item_at(part.time_quality, row),
            )
    return Message(
        layout=layout,
        fields=fields.pop(layout, {}),
        calculated=fields,
        uncalculated=uncalculated if is_past else (),
        received_ns=original.received_ns,
        monotonic_ns=original.monotonic_ns,
        is_past=is_past,
        is_state=original.is_retained or original.cause is BatchCause.INTERROGATION,
        is_retained=original.is_retained and original.cause is BatchCause.EVENT,
        may_repeat=all(expand_column(original.recurrence, len(original.values))),
        is_redelivered=original.is_redelivered,
    )


def newest_time(fields: Iterable[Field]) -> tuple[int | None, Quality]:
    """Return the newest device time of some fields with its quality, or None if they have none."""
    times = [(field.time_ns, field.time_quality) for field in fields if field.time_ns is not None]
    return max(times) if times else (None, GOOD)


class MessageRows(Reporter):
    """Reports one row for each message, and none for a change of quality or a heartbeat."""

    __slots__ = ("_newest_ns", "_state_fields", "_values")

    def __init__(self, layout: Layout, *, policy: ReportPolicy, columns: tuple[int, ...] | None) -> None:
        super().__init__(layout, policy=policy, columns=columns)
        self._values: dict[int, Value] = {}  # the last one of each column
        self._newest_ns: int | None = None  # the newest device time of any row
        self._state_fields: dict[
            int, Field
        ] = {}  # those of the last state's row that no history has repeated

    @staticmethod
    def applies(policy: ReportPolicy, columns: Collection[int]) -> bool:
        """Return whether a rule writes messages. A single tag without `time_column` writes its reports."""
        return policy.is_table and (len(columns) > 1 or policy.has_time_column)

    def offer(self, batch: Batch, now_ns: int) -> None:
        """Report nothing: a batch may be only a part of a message."""

    def row(self, message: Message) -> Batch | None:
        """Return the row of a message. A repeated state has one only if it is known to be new."""
        if message.is_retained and not message.is_after(self._newest_ns):
            return None
        fields = {column: field for column, field in message.fields.items() if column in self._index_of}
        if message.is_past and not message.is_state and self._repeats_state(fields):
            return None
        values = {column: field.value for column, field in fields.items()}
        is_repeat = message.is_state and all(
            self._values.get(column, value) == value for column, value in values.items()
        )
        self._values |= values
        if is_repeat or not fields:
            return None
        if message.is_state:
            self._state_fields = dict(fields)
        time_ns, time_quality = newest_time(fields.values())
        if time_ns is not None:
            self._newest_ns = max(time_ns, self._newest_ns or 0)
        return Batch(
            layout=message.layout,
            columns=tuple(values),
            values=tuple(values.values()),
            quality=pack_column([field.quality for field in fields.values()]),
            source_time_ns=time_ns,
            time_quality=next(iter(fields.values())).time_quality if time_ns is None else time_quality,
            received_ns=message.received_ns,
            monotonic_ns=message.monotonic_ns,
            kind=BatchKind.EVENT,
            cause=BatchCause.HISTORY if message.is_past else BatchCause.EVENT,
            is_copy=True,
            recurrence=Recurrence.PAST if message.may_repeat else Recurrence.NEW,
        )

    def _repeats_state(self, fields: dict[int, Field]) -> bool:
        """Return whether a birth's row has all fields of a past message. It stands for one message only."""
        state = self._state_fields
        if not all(field.time_ns is not None and state.get(at) == field for at, field in fields.items()):
            return False
        for column in fields:
            del state[column]
        return True


class MessageObservers:
    """The layouts that receive messages, and their observers under the current configuration."""

    def __init__(self, on_change: Callable[[], None]) -> None:
        self._on_change: Final = on_change
        self.layouts: Collection[Layout] = ()
        self.by_layout: Final[dict[Layout, list[Observer]]] = {}

    def reset(self, layouts: Collection[Layout]) -> None:
        """Remove all observers, before the services and the hub connect to a new configuration."""
        self.layouts = layouts
        self.by_layout.clear()
        self._on_change()

    def add(self, layout: Layout, observer: Observer) -> None:
        """Pass each message of a layout to `observer`, until the next `reset`."""
        self.by_layout.setdefault(layout, []).append(observer)
        self._on_change()
