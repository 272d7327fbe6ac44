"""The stage that turns raw values into engineering values, with the expressions of their tags."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from gateway.core.batch import Batch
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.pipeline.flow.stages.routes import Route

if TYPE_CHECKING:  # a site without expressions does not load them
    from gateway.pipeline.flow.conversion.expressions import BlockExpressions


class Conversions:
    """The expressions of each layout that has any."""

    def __init__(self) -> None:
        self._blocks: dict[Layout, BlockExpressions] = {}

    def configure(self, blocks: Mapping[Layout, BlockExpressions]) -> None:
        """Set the expressions. Unchanged ones keep their state."""
        previous = self._blocks
        self._blocks = {
            layout: previous[layout] if layout in previous and previous[layout].is_like(block) else block
            for layout, block in blocks.items()
        }

    def is_needed(self, layout: Layout) -> bool:
        """As `Stage.is_needed`."""
        return layout in self._blocks

    def route(self, later: Route) -> Route:
        """As `Stage.route`."""
        blocks = self._blocks

        def convert(batch: Batch) -> Receipt:
            blocks[batch.layout].apply(batch)
            batch.unlike = None
            return later(batch)

        return convert
