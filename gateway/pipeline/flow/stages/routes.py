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

    def route(self, layout: Layout, later: Route) -> Route:
        """Return the route of a layout's batches from this stage on: `later`, if they do not need it.

        The result is cached. A stage whose answer changes must call the hub's `reroute`.
        """
        ...


def end_of_route(_batch: Batch) -> Receipt:
    """Follow the last stage."""
    return COMMITTED


class Routes(dict[Layout, Route]):
    """The route of each layout through a list of stages, which is built for its first batch."""

    __slots__ = ("_stages",)

    def __init__(self, stages: Sequence[Stage]) -> None:
        super().__init__()
        self._stages: Final = stages

    def __missing__(self, layout: Layout) -> Route:
        route: Route = end_of_route
        for stage in reversed(self._stages):
            route = stage.route(layout, route)
        self[layout] = route
        return route
