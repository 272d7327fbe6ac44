"""Holds back the messages of a record while its calculated trigger waits for other events of their time.

Each message takes its place in the trigger's queue of instants, and keeps the values of its arrival.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

import msgspec

from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.features.records.fresh_read import Sample
from gateway.features.records.plan import Column, RecordPlan
from gateway.features.records.reader import Reader
from gateway.pipeline.flow.streams.messages import Message, newest_time
from gateway.pipeline.flow.streams.receipts import ManualReceipt


class _Values(msgspec.Struct):
    """The values of a record's tags for the held messages of one time."""

    time_ns: int | None
    layouts: set[Layout]  # of those messages
    samples: dict[Column, Sample]
    awaited: dict[Column, asyncio.Future[Sample] | None]


class HeldMessages:
    """Passes each message on once the trigger is calculated for it."""

    def __init__(self, plan: RecordPlan, reader: Reader, process: Callable[[Message], Receipt]) -> None:
        self._trigger: Final = plan.trigger.column
        self._trigger_layouts: Final = {column.layout for column in plan.trigger.reads}
        # the layouts from which each tag is read, which are none for a tag under `latest`
        self._layouts_of: Final = {
            column: {column.layout} for field in plan.fields for column in field.reads
        } | {field.column: {column.layout for column in field.reads} for field in plan.fields}
        self._reader: Final = reader
        self._process: Final = process
        self._by_time: Final[dict[int | None, _Values]] = {}
        self._values: _Values | None = None  # while a held message is processed

    def current(self, column: Column) -> Sample:
        """As `Reader.current`, but as of the message that is being processed."""
        values = self._values
        return (values and values.samples.get(column)) or self._reader.current(column)

    def awaited(self, column: Column) -> asyncio.Future[Sample] | None:
        """As `Reader.awaited`, but as of the message that is being processed."""
        return self._reader.awaited(column) if self._values is None else self._values.awaited.get(column)

    def add(self, message: Message) -> Receipt:
        """Process a message now or within a second. The receipt covers its record in both cases."""
        is_event = message.layout in self._trigger_layouts and not (message.is_past or message.is_state)
        time_ns = newest_time(message.fields.values())[0] if is_event else None
        receipt = ManualReceipt()

        def release() -> None:
            self._by_time.pop(time_ns, None)
            self._follow(values)  # the message that has completed the instant is not added yet
            self._values = values
            try:
                self._process(message).on_commit(receipt.commit)
            finally:
                self._values = None

        if not self._reader.call_when_calculated(self._trigger, release, time_ns):
            return self._process(message)
        values = self._values_for(message, time_ns)
        return receipt

    def _values_for(self, message: Message, time_ns: int | None) -> _Values:
        """Return the values of a held message. It shares those of other devices' messages of its time."""
        values = self._by_time.get(time_ns)
        if values is None or time_ns is None or message.layout in values.layouts:
            samples = {column: self._reader.current(column) for column in self._layouts_of}
            awaited = {column: self._reader.awaited(column) for column in self._layouts_of}
            values = self._by_time[time_ns] = _Values(time_ns, set(), samples, awaited)
        else:
            self._follow(values)
        values.layouts.add(message.layout)
        return values

    def _follow(self, values: _Values) -> None:
        """Take the values of the same time that other devices have sent since."""
        for column, layouts in self._layouts_of.items() if values.time_ns is not None else ():
            if not layouts <= values.layouts and self._reader.time_ns(column) == values.time_ns:
                values.samples[column] = self._reader.current(column)
