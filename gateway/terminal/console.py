"""A rich console that neutralises terminal control characters in the text that it prints."""

from __future__ import annotations

from collections.abc import Iterable

from rich import console
from rich.segment import Segment

from gateway.terminal.text import strip_control_characters


class Console(console.Console):
    """A rich console that emits only its own control sequences, never those in rendered text."""

    def render(
        self, renderable: console.RenderableType, options: console.ConsoleOptions | None = None
    ) -> Iterable[Segment]:
        """Render as rich does, but sanitise all text."""
        for segment in super().render(renderable, options):
            if segment.control or segment.text.isprintable():
                yield segment
            else:
                yield Segment(strip_control_characters(segment.text), segment.style)
