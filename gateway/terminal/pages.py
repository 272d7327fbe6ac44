"""Draws a page of `gateway watch` other than the tags, and builds the page of the links, worst first."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Final

from rich.console import Console, ConsoleOptions, Group, RenderResult
from rich.segment import Segment
from rich.table import Table
from rich.text import Text

from gateway.core.figures import count, duration, rate
from gateway.pipeline.views.source import LinkStatus, Status
from gateway.terminal.hooks import Page, Row
from gateway.terminal.table import UNICODE, Glyphs, ascii_text

_STYLES: Final = {"bad": "bold red", "warning": "yellow", "good": "", "silenced": "dim"}


class PageView:
    """Shows the newest page, and says so when the gateway no longer answers."""

    def __init__(self, *, glyphs: Glyphs = UNICODE, now: Callable[[], float] = time.monotonic) -> None:
        self._glyphs: Final = glyphs
        self._now: Final = now
        self._page: Page | None = None
        self._heard = now()
        self._fault = ""
        self._printed: Page | None = None

    def update(self, page: Page) -> None:
        """What the gateway just told."""
        self._page, self._heard, self._fault = page, self._now(), ""

    def lose(self, fault: str) -> None:
        """Nothing on the screen may look fresh."""
        self._fault = fault

    def plain_lines(self, *, limit: int) -> list[str]:
        """For logs: the page, where it is another than the last one."""
        page = self._page
        if self._fault or page is None:
            return [self._fault or "waiting for the gateway"]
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
        picture = self._picture(options.height or console.size.height)
        for segment in console.render(picture, options):
            yield segment if self._glyphs.is_unicode else Segment(ascii_text(segment.text), *segment[1:])

    def _picture(self, height: int) -> Group:
        page = self._page
        if page is None:
            return Group(Text(self._fault or "waiting for the gateway", style="dim"))
        head = Text(page.head, style="bold", no_wrap=True, overflow="ellipsis")
        if self._fault:
            silent = duration(self._now() - self._heard)
            head = Text(f"NO ANSWER for {silent}: {self._fault}", style="bold red", no_wrap=True)
        if not page.rows:
            return Group(head, Text(), Text(page.nothing, style="dim"))
        room = max(height - 4, 1)
        shown = page.rows if len(page.rows) <= room else page.rows[: room - 1]
        table = Table(box=None, expand=True, padding=(0, 2, 0, 0), header_style="dim")
        for number, title in enumerate(page.columns):
            is_last = number == len(page.columns) - 1
            table.add_column(title, no_wrap=True, overflow="ellipsis", ratio=1 if is_last else None)
        for row in shown:
            style = "dim" if self._fault else _STYLES[row.level]
            table.add_row(*(Text(cell) for cell in row.cells), style=style)
        if len(shown) < len(page.rows):
            more = Text(f"{self._glyphs.more} {len(page.rows) - len(shown)} more", style="dim")
            return Group(head, Text(), table, more)
        return Group(head, Text(), table)


def links_page(status: Status) -> Page:
    """Each link with its devices, then the links where others read from the gateway."""
    columns = ("link", "state", "requests/s", "values/s", "busy", "timeouts", "errors", "")
    links = sorted(status.links, key=_is_well)
    rows = [row for link in links for row in _link(link)]
    for server in sorted(status.servers, key=lambda one: one.state == "up"):
        clients = f"{server.address}  {count(server.connections)} clients  {count(server.points)} points"
        said = f"{clients}  {server.reason}".rstrip()
        level = "good" if server.state == "up" else "bad"
        rows.append(Row((server.name, server.state, "", "", "", "", "", said), level))
    up = sum(link.state == "up" for link in links)
    head = f"{status.gateway}  {up} of {len(links)} links up"
    return Page(head, columns, tuple(rows), "no links are configured")


def _is_well(link: LinkStatus) -> bool:
    return (
        link.state == "up"
        and not link.warning
        and all(one.state in {"ok", "unknown"} for one in link.devices)
    )


def _link(link: LinkStatus) -> Sequence[Row]:
    said = f"{link.peer}  {link.reason or link.warning}".rstrip()
    figures = (
        rate(link.requests_per_s),
        rate(link.points_per_s),
        f"{link.utilisation_percent:.0f} %",
        count(link.timeouts_total),
        count(link.errors_total),
    )
    level = "bad" if link.state != "up" else "warning" if link.warning else "good"
    rows = [Row((link.name, link.state, *figures, said), level)]
    for device in link.devices:
        level = "good" if device.state in {"ok", "unknown"} else "bad"
        failures = count(device.failures_total)
        rows.append(Row((f"  {device.name}", device.state, "", "", "", "", failures, device.reason), level))
    return rows
