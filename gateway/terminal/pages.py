"""Renders the pages of `gateway watch` other than the tag table, and builds the links page, worst first."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Final

from rich.console import Console, ConsoleOptions, Group, RenderResult
from rich.segment import Segment
from rich.table import Table
from rich.text import Text

from gateway.core.formatting import count, duration, rate
from gateway.pipeline.views.source import LinkStatus, Status
from gateway.terminal.hooks import Page, Row
from gateway.terminal.table import UNICODE, Glyphs, ascii_text

_STYLES: Final = {"bad": "bold red", "warning": "yellow", "good": "", "silenced": "dim"}


class PageView:
    """Displays the latest page, and shows an error when the gateway stops responding."""

    def __init__(self, *, glyphs: Glyphs = UNICODE, now: Callable[[], float] = time.monotonic) -> None:
        self._glyphs: Final = glyphs
        self._now: Final = now
        self._page: Page | None = None
        self._updated_at = now()
        self._error = ""
        self._printed: Page | None = None

    def update(self, page: Page) -> None:
        """Store a page that was just received from the gateway."""
        self._page, self._updated_at, self._error = page, self._now(), ""

    def mark_stale(self, error: str) -> None:
        """Record that the gateway is not responding, so that the page is shown as stale."""
        self._error = error

    def plain_lines(self, *, limit: int) -> list[str]:
        """Return the page as plain lines for logs, or no lines if it has not changed."""
        page = self._page
        if self._error or page is None:
            return [self._error or "waiting for the gateway"]
        if self._printed is not None and self._printed.rows == page.rows:
            return []
        self._printed = page
        lines = [page.head, *("  " + "  ".join(filter(None, row.cells)) for row in page.rows[:limit])]
        if not page.rows:
            lines.append(f"  {page.nothing}")
        if len(page.rows) > limit:
            lines.append(f"  {self._glyphs.more} {len(page.rows) - limit} more")
        return lines if self._glyphs.is_unicode else [ascii_text(line) for line in lines]

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        picture = self._render(options.height or console.size.height)
        for segment in console.render(picture, options):
            yield segment if self._glyphs.is_unicode else Segment(ascii_text(segment.text), *segment[1:])

    def _render(self, height: int) -> Group:
        page = self._page
        if page is None:
            return Group(Text(self._error or "waiting for the gateway", style="dim"))
        head = Text(page.head, style="bold", no_wrap=True, overflow="ellipsis")
        if self._error:
            silent_for = duration(self._now() - self._updated_at)
            head = Text(f"NO RESPONSE for {silent_for}: {self._error}", style="bold red", no_wrap=True)
        if not page.rows:
            return Group(head, Text(), Text(page.nothing, style="dim"))
        rows_max = max(height - 4, 1)
        visible_rows = page.rows if len(page.rows) <= rows_max else page.rows[: rows_max - 1]
        table = Table(box=None, expand=True, padding=(0, 2, 0, 0), header_style="dim")
        for number, title in enumerate(page.columns):
            is_last = number == len(page.columns) - 1
            table.add_column(title, no_wrap=True, overflow="ellipsis", ratio=1 if is_last else None)
        for row in visible_rows:
            style = "dim" if self._error else _STYLES[row.level]
            table.add_row(*(Text(cell) for cell in row.cells), style=style)
        if len(visible_rows) < len(page.rows):
            more = Text(f"{self._glyphs.more} {len(page.rows) - len(visible_rows)} more", style="dim")
            return Group(head, Text(), table, more)
        return Group(head, Text(), table)


def links_page(status: Status) -> Page:
    """Build the page that lists each link with its devices, followed by the server links."""
    columns = ("link", "state", "requests/s", "values/s", "busy", "timeouts", "errors", "")
    links = sorted(status.links, key=_is_healthy)
    rows = [row for link in links for row in _link_rows(link)]
    for server in sorted(status.servers, key=lambda server: server.state == "up"):
        clients = f"{server.address}  {count(server.connections)} clients  {count(server.points)} tags"
        details = f"{clients}  {server.reason}".rstrip()
        level = "good" if server.state == "up" else "bad"
        rows.append(Row((server.name, server.state, "", "", "", "", "", details), level))
    up = sum(link.state == "up" for link in links)
    head = f"{status.gateway}  {up} of {len(links)} links up"
    return Page(
        head, columns, tuple(rows), "no links are configured", {"links": links, "servers": status.servers}
    )


def _is_healthy(link: LinkStatus) -> bool:
    return (
        link.state == "up"
        and not link.warning
        and all(device.state in {"ok", "unknown"} for device in link.devices)
    )


def _link_rows(link: LinkStatus) -> Sequence[Row]:
    details = f"{link.peer}  {link.reason or link.warning}".rstrip()
    figures = (
        rate(link.requests_per_s),
        rate(link.points_per_s),
        f"{link.utilisation_percent:.0f} %",
        count(link.timeouts_total),
        count(link.errors_total),
    )
    level = "bad" if link.state not in {"up", "stopped"} else "warning" if link.warning else "good"
    rows = [Row((link.name, link.state, *figures, details), level)]
    for device in link.devices:
        level = "good" if device.state in {"ok", "unknown"} else "bad"
        failures = count(device.failures_total)
        rows.append(Row((f"  {device.name}", device.state, "", "", "", "", failures, device.reason), level))
    return rows
