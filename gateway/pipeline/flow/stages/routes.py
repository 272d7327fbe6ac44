"""Chains the stages that a layout needs, so that the others cost its batches nothing."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Protocol, TypeAlias

from gateway.core.batch import Batch
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.pipeline.flow.streams.receipts import COMMITTED

Route: TypeAlias = Callable[[Batch], Receipt]
"""Passes a batch through a stage and all later ones."""


class Stage(Protocol):
    """One step on the path of a batch. It may change the batch, split it, or keep it from later stages."""

    def is_needed(self, layout: Layout) -> bool:
        """Return whether the batches of a layout pass this stage.

        The result is cached. A stage whose answer changes must call the hub's `reroute`.
        """
        ...

    def route(self, later: Route) -> Route:
        """Return a function that handles a batch, passes it to `later`, and returns the receipt."""
        ...


def end_of_route(_batch: Batch) -> Receipt:
    """Follow the last stage."""
    return COMMITTED


class Routes(dict[Layout, Route]):
    """The route of each layout through a list of stages, which is chosen for its first batch.

    Layouts that need the same stages share a route. With functions of their own, a site needs 5 % more CPU.
    """

    __slots__ = ("_shared", "_stages")

    def __init__(self, stages: Sequence[Stage]) -> None:
        super().__init__()
        self._stages: Final = stages
        self._shared: Final[dict[tuple[Stage, ...], Route]] = {}

    def __missing__(self, layout: Layout) -> Route:
        needed = tuple(stage for stage in self._stages if stage.is_needed(layout))
        if (route := self._shared.get(needed)) is None:
            route = end_of_route
            for stage in reversed(needed):
                route = stage.route(route)
        self[layout] = self._shared[needed] = route
        return route

    def clear(self) -> None:
        """Forget all routes."""
        super().clear()
        self._shared.clear()
