"""A rich console that neutralises terminal control characters in the text that it prints."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from rich import console
from rich.cells import cell_len
from rich.segment import Segment

from gateway.terminal.text import strip_control_characters

if TYPE_CHECKING:
    from rich.table import Table

_WRAPPED_WIDTH_MIN: Final = 12
_COLUMN_GAP: Final = 2


class Console(console.Console):
    """A rich console that emits only its own control sequences, never those in rendered text."""

    def print_table(self, table: Table) -> None:
        """Print a borderless table of strings without truncating a cell.

        Columns that allow wrapping are narrowed first. If that is not enough, the lines exceed the terminal's
        width.
        """
        needed = -_COLUMN_GAP
        for column in table.columns:
            lines = (line for cell in (column.header, *column.cells) for line in str(cell).split("\n"))
            width = max(map(cell_len, lines))
            needed += _COLUMN_GAP + (width if column.no_wrap else min(width, _WRAPPED_WIDTH_MIN))
            column.overflow = "fold"
        if needed > self.width:
            table.width = needed
        self.print(table, crop=False)

    def render(
        self, renderable: console.RenderableType, options: console.ConsoleOptions | None = None
    ) -> Iterable[Segment]:
        """Render as rich does, but sanitise all text."""
        for segment in super().render(renderable, options):
            if segment.control or segment.text.isprintable():
                yield segment
            else:
                yield Segment(strip_control_characters(segment.text), segment.style)
