"""The stage that shows an operator's values instead of the device's."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.pipeline.flow.stages.derived_tags import DerivedTags
from gateway.pipeline.flow.stages.routes import Route
from gateway.pipeline.flow.streams.receipts import COMMITTED
from gateway.pipeline.flow.values.frozen_values import FrozenValues
from gateway.pipeline.flow.values.overrides import Overrides, OverrideValue

if TYPE_CHECKING:
    from gateway.pipeline.flow.hub import Hub


class ManualValues:
    """The active overrides. A site without any skips this stage."""

    def __init__(self, hub: Hub, clock: Clock, frozen: FrozenValues, derived: DerivedTags) -> None:
        self._hub: Final = hub
        self._clock: Final = clock
        self._frozen: Final = frozen
        self._derived: Final = derived
        self._overrides: Overrides | None = None
        self.values: Mapping[str, OverrideValue] = {}  # by device/tag

    def is_needed(self, _layout: Layout) -> bool:
        """As `Stage.is_needed`."""
        return self._overrides is not None

    def route(self, later: Route) -> Route:
        """As `Stage.route`."""
        overrides = self._overrides
        assert overrides is not None

        def substitute(batch: Batch) -> Receipt:
            self._derived.before_override(batch)
            if (seen := overrides.apply(batch)) is None:
                return COMMITTED
            seen.is_late, seen.deadbands = batch.is_late, batch.deadbands
            return later(seen)

        return substitute

    def override(self, values: Mapping[str, OverrideValue]) -> None:
        """Override device values with `values`, keyed by device/tag, and release all other overrides.

        Each change is reported immediately as an event with the gateway's time.
        """
        hub, self.values = self._hub, values
        overrides = self._overrides or Overrides()
        changes = overrides.set(values, hub.image)
        overrides.unfreeze(self._frozen)
        self._overrides = overrides if values else None
        hub.reroute()
        with self._derived.overriding(values):
            for change in changes:
                value, quality = change.shown
                event = Batch(
                    layout=change.layout,
                    values=(value,),
                    quality=quality,
                    columns=(change.column,),
                    kind=BatchKind.EVENT,
                    cause=BatchCause.EVENT,
                    received_ns=self._clock.wall_ns(),
                    monotonic_ns=self._clock.monotonic_ns(),
                )
                if hub.clock_quality():
                    hub.mark_time(event)
                hub.dispatch(event)
