"""The interfaces between the hub and its parts."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Protocol

from gateway.core.batch import Batch
from gateway.core.point import Layout, Value
from gateway.core.ports import Receipt
from gateway.core.quality import Quality
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.flow.values.staleness import Staleness


class Windows(Protocol):
    """The calculator of time-window tags, on sites that configure them."""

    update_inputs: Callable[[Sequence[Layout]], None]  # called with a window's inputs before it is reported
    meter_layouts: Collection[Layout]  # their batches go to `before`

    def connect(self, image: Callable[[], Image]) -> None:
        """Set the function that returns the current image."""
        ...

    def proven(self, name: str, value: Value) -> Value:
        """Return what the readings prove if a partial value of a tag is an estimate, or else None."""
        ...

    def before(self, batch: Batch) -> None:
        """Process a batch of meters, before anything is calculated from it."""
        ...

    def after(self, batch: Batch) -> Iterator[Batch]:
        """Process a batch and yield the results of the windows that it completes."""
        ...

    def due(self, wall_ns: int, monotonic_ns: int, *, is_synchronised: bool) -> Iterator[Batch]:
        """Yield the results that are due. `is_synchronised` means that the wall clock is synchronised."""
        ...

    def deadline_ns(self) -> int:
        """Return the time at which `due` must next be called."""
        ...


class HubView(Protocol):
    """The members of `Hub` that its parts use. A reload replaces the attributes, so do not keep them."""

    image: Image
    staleness: Staleness
    supplied: Collection[Layout]
    offline_reason: Callable[[str], str]

    @property
    def read_in_parts(self) -> set[Layout]: ...

    @property
    def calculated_plan(self) -> VirtualPlan | None: ...

    @property
    def unsynchronised_ns(self) -> int: ...

    @property
    def clock_quality(self) -> Callable[[], Quality]: ...

    @property
    def mark_time(self) -> Callable[[Batch], None]: ...

    def put(self, batch: Batch) -> Receipt: ...

    def dispatch(self, batch: Batch) -> Receipt: ...

    def is_blocked(self) -> bool: ...

    def reroute(self) -> None: ...

    def arm(self, *, not_before_ns: int = 0) -> None: ...
