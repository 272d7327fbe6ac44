"""The two stages that collect what later stages make of a message, and pass it to its observers."""

from __future__ import annotations

from typing import Final

from gateway.core.batch import Batch, BatchCause
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.pipeline.flow.stages.derived_tags import DerivedTags
from gateway.pipeline.flow.stages.routes import Route
from gateway.pipeline.flow.streams.messages import MessageObservers, join_message
from gateway.pipeline.flow.streams.receipts import joint_receipt
from gateway.pipeline.flow.streams.sequencer import Sequencer


class MessageParts:
    """Collects the checked and converted batches that one message causes, including calculated ones."""

    def __init__(self, observers: MessageObservers) -> None:
        self.observers: Final = observers
        self.collected: list[Batch] | None = None  # set only while a message is put

    def is_needed(self, _layout: Layout) -> bool:
        """As `Stage.is_needed`."""
        return bool(self.observers.by_layout)

    def route(self, later: Route) -> Route:
        """As `Stage.route`."""

        def collect(batch: Batch) -> Receipt:
            if self.collected is not None:
                self.collected.append(batch)
            return later(batch)

        return collect


class WholeMessages:
    """Passes each message to its observers before the next one can change the image."""

    def __init__(self, parts: MessageParts, sequencer: Sequencer, derived: DerivedTags) -> None:
        self._parts: Final = parts
        self._sequencer: Final = sequencer
        self._derived: Final = derived

    def is_needed(self, layout: Layout) -> bool:
        """As `Stage.is_needed`."""
        return layout in self._parts.observers.by_layout

    def route(self, later: Route) -> Route:
        """As `Stage.route`."""
        parts = self._parts

        def put(batch: Batch) -> Receipt:
            return self._put(batch, later) if batch.is_message and parts.collected is None else later(batch)

        return put

    def _put(self, batch: Batch, later: Route) -> Receipt:
        parts = self._parts.collected = list[Batch]()
        try:
            receipt = later(batch)
        finally:
            self._parts.collected = None
        skipped = [
            column
            for part in parts
            if part.layout is batch.layout and part.cause is BatchCause.HISTORY
            for column in self._derived.uncalculated(part)
        ]
        message = join_message(batch, parts, skipped)
        observers = self._parts.observers.by_layout[batch.layout]
        others = [other for observe in observers for other in observe(message)]
        if self._sequencer.gathered is not None:
            self._sequencer.gathered.others.update({id(other): other for other in others})
        return joint_receipt([receipt, *others])
