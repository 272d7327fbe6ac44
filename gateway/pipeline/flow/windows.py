"""What the hub needs of `gateway.pipeline.windows`, which is in a higher layer."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Protocol

from gateway.core.batch import Batch
from gateway.core.point import Layout, Value
from gateway.pipeline.flow.values.image import Image


class Windows(Protocol):
    """The calculator of time-window tags, on sites that configure them."""

    update_inputs: Callable[[Sequence[Layout]], None]  # called with a window's inputs before it is reported
    meter_layouts: Collection[Layout]  # their batches go to `before`
    counted_inputs: Collection[str]  # the tags of which a repeated reading would count twice

    def connect(self, image: Callable[[], Image]) -> None:
        """Set the function that returns the current image."""
        ...

    def proven(self, name: str, value: Value) -> Value:
        """Return what the readings prove if a partial value of a tag is an estimate, or else None."""
        ...

    def peak(self, name: str, value: Value) -> Value:
        """Return the value of an earlier span if the buffered readings in an estimate prove more of it."""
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
