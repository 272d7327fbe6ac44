"""The live table of `gateway can sniff`, with one row per message and changing bytes highlighted."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from rich.console import Console, ConsoleOptions, RenderResult
from rich.text import Text

from drivers.can.tools.traffic import Row, Traffic, identifier_texts
from gateway.core.formatting import count, duration, rate

CHANGE_SHOWN_NS: Final = 700_000_000
DATA_BYTES_SHOWN: Final = 8  # longer messages are truncated
_VALUES_MIN: Final = 24  # values are omitted if fewer columns are left

_CHANGED: Final = "bold bright_cyan"
_UNCHANGED: Final = "dim"


class TrafficTable:
    """A rich renderable that fits the traffic table to the terminal size."""

    def __init__(self, traffic: Traffic, *, title: str) -> None:
        self._traffic: Final = traffic
        self._title: Final = title
        self._dots, self._arrow = "…", "→"
        self.lost: int = 0  # frames dropped before they were read
        self.warning: str = ""  # current problem with the bus
        self.bitrate: int = 0  # 0: unknown
        self.now_ns: int = 0
        self.since_ns: int = 0
        self._counted: tuple[int, int, int] = (0, 0, 0)  # (time, frames, bits) at the last rate sample
        self._rate: float = 0.0
        self._bits_rate: float = 0.0

    def tick(self, now_ns: int) -> None:
        """Advance to `now_ns`, on the clock of the frame timestamps, and update the rates."""
        self.now_ns = now_ns
        self.since_ns = self.since_ns or now_ns
        then_ns, frames, bits = self._counted
        if now_ns - then_ns >= 1_000_000_000:
            if then_ns:
                self._rate = (self._traffic.frames - frames) * 1e9 / (now_ns - then_ns)
                self._bits_rate = (self._traffic.bits() - bits) * 1e9 / (now_ns - then_ns)
            self._counted = (now_ns, self._traffic.frames, self._traffic.bits())

    def use_ascii(self) -> None:
        """Use only ASCII characters, for terminals without Unicode."""
        self._dots, self._arrow = "~", ">"

    # Drawing

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        height = options.height or console.size.height
        yield from self.lines(width=options.max_width, height=height)

    def lines(self, *, width: int, height: int) -> list[Text]:
        """Render the table as at most `height` lines of `width` columns."""
        rows = self._traffic.sorted_rows()
        if not rows:
            waiting = Text(f" no frames received yet{self._dots}", style="dim")
            return [_truncate(self._head(), width), Text(), waiting][:height]
        available = max(height - 3, 1)  # reserved for the header, column titles and overflow note
        visible = rows[:available]
        cells = [self._cells(row) for row in visible]
        titles = ("PGN" if self._traffic.by_pgn else "identifier", "from", "message", "/s", "data")
        widths = [max(len(title), *(len(row[index]) for row in cells)) for index, title in enumerate(titles)]
        widths = [0 if not any(row[index].plain for row in cells) else widths[index] for index in range(5)]
        left = width - sum(column_width + 2 for column_width in widths if column_width) - 1
        values = [self._values(row, left) if left >= _VALUES_MIN else [Text()] for row in visible]
        lines = [
            _truncate(self._head(), width),
            self._line([Text(title, style="dim") for title in titles], widths),
        ]
        lines[1].append("values" if any(len(value_lines[0]) for value_lines in values) else "", style="dim")
        for row, more, allowed in zip(
            cells,
            values,
            _allocate_lines([len(value_lines) for value_lines in values], available),
            strict=True,
        ):
            lines += self._block(row, widths, more, allowed)
        if len(rows) > len(visible):
            hidden = f" {self._dots} {len(rows) - len(visible)} more: enlarge the window or use --only"
            lines.append(Text(hidden, style="dim"))
        return [_truncate(line, width) for line in lines[:height]]

    def _head(self) -> Text:
        traffic = self._traffic
        head = Text.assemble((f" {self._title} ", "bold reverse"), f" {rate(self._rate)} frames/s")
        messages = "1 message" if len(traffic.rows) == 1 else f"{len(traffic.rows)} messages"
        parts = [messages, f"{count(traffic.frames)} frames"]
        if self.bitrate:
            parts.insert(0, f"{100 * self._bits_rate / self.bitrate:.0f} % load")
        parts.append(duration((self.now_ns - self.since_ns) / 1e9))
        head.append("".join(f", {part}" for part in parts), style="dim")
        if traffic.errors:
            head.append(f", {count(traffic.errors)} error frames", style="bold red")
        if self.lost:
            head.append(f", {count(self.lost)} frames lost", style="bold red")
        if self.warning:
            head.append(f", {self.warning}", style="bold red")
        if traffic.left_out:
            head.append(f", {count(traffic.left_out)} frames not shown (too many messages)", style="bold red")
        return head

    def _cells(self, row: Row) -> list[Text]:
        label, source = identifier_texts(row.identifier, by_pgn=self._traffic.by_pgn)
        is_gone = row.has_stopped(self.now_ns)
        if is_gone:
            speed = Text(f"{duration((self.now_ns - row.last_ns) / 1e9)} ago", style="yellow")
        else:
            speed = Text(_per_second(row.interval_ns))
        return [
            Text(label, style="dim" if is_gone else "bold"),
            Text(source.replace("→", self._arrow)),
            Text(row.name),
            speed,
            self._data(row),
        ]

    def _data(self, row: Row) -> Text:
        text = Text()
        for index, byte in enumerate(row.data[:DATA_BYTES_SHOWN]):
            changed_ns = row.changed_ns[index]
            style = _UNCHANGED if not changed_ns else ""
            if changed_ns and self.now_ns - changed_ns < CHANGE_SHOWN_NS:
                style = _CHANGED
            text.append(f"{byte:02X}", style=style).append(" ")
        if len(row.data) > DATA_BYTES_SHOWN:
            text.append(f"{self._dots} {len(row.data)} bytes", style=_UNCHANGED)
        text.rstrip()
        return text

    def _values(self, row: Row, width: int) -> list[Text]:
        """Format a row's signal values, wrapped to `width`."""
        lines = [Text()]
        for name, value in row.values(row.data):
            item = Text.assemble((name, "dim"), " ", value)
            if len(lines[-1]) and len(lines[-1]) + 2 + len(item) > width:
                lines.append(Text())
            if len(lines[-1]):
                lines[-1].append("  ")
            lines[-1].append_text(item)
        return lines

    def _line(self, cells: Sequence[Text], widths: Sequence[int]) -> Text:
        line = Text(" ")
        for index, (cell, width) in enumerate(zip(cells, widths, strict=True)):
            if not width:
                continue
            gap = " " * (width - len(cell))
            line = (
                Text.assemble(line, gap, cell, "  ") if index == 3 else Text.assemble(line, cell, gap, "  ")
            )
        return line

    def _block(
        self, cells: list[Text], widths: list[int], values: list[Text], allowed: int
    ) -> Iterator[Text]:
        first = self._line(cells, widths)
        indent = " " * len(first)
        if allowed < len(values):
            values = [*values[: allowed - 1], Text.assemble(values[allowed - 1], f" {self._dots}")]
        for index, part in enumerate(values):
            yield Text.assemble(first if not index else indent, part)


def _per_second(interval_ns: float) -> str:
    if interval_ns <= 0:
        return "once"
    per_s = 1e9 / interval_ns
    return rate(per_s) if per_s >= 0.1 else f"{per_s:.2f}"


def _allocate_lines(needed: Sequence[int], available: int) -> list[int]:
    """Distribute the available lines among the rows, shortening the longest rows first."""
    most = max(needed)
    while most > 1 and sum(min(line_count, most) for line_count in needed) > available:
        most -= 1
    return [min(line_count, most) for line_count in needed]


def _truncate(line: Text, width: int) -> Text:
    line.no_wrap, line.overflow = True, "ellipsis"
    line.truncate(width, overflow="ellipsis")
    return line
