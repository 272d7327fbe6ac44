"""`gateway watch`: the live table of a running gateway, read from its HTTP service."""

from __future__ import annotations

import contextlib
import signal
import time
from collections.abc import Callable, Iterator
from typing import Final, Protocol

from rich.console import Console as RichConsole
from rich.console import ConsoleOptions, RenderResult
from rich.live import Live

from gateway.core.errors import LinkError
from gateway.terminal.console import Console
from gateway.terminal.default_url import DEFAULT_URL
from gateway.terminal.gateway_client import GatewayClient
from gateway.terminal.hooks import PageReader, watch_pages
from gateway.terminal.http_client import NotAGateway
from gateway.terminal.pages import PageView, links_page
from gateway.terminal.table import Glyphs, TableView, glyphs_for

LOOK_S: Final = 0.25
PAGE_LOOK_S: Final = 1.0
POINTS_PER_S_MAX: Final = 4000  # asked of the gateway: 10,000 points are looked at every 2.5 s
PLAIN_INTERVAL_S: Final = 5.0
PLAIN_LINES_MAX: Final = 40


class View(Protocol):
    """What rich can draw, and a log can take."""

    def plain_lines(self, *, limit: int) -> list[str]:
        """What is new since the last call."""
        ...

    def __rich_console__(self, console: RichConsole, options: ConsoleOptions) -> RenderResult: ...


class Screen(Protocol):
    """Where a view is shown."""

    def show(self, view: View) -> None:
        """Draw it now."""
        ...


class _LiveScreen:
    def __init__(self, live: Live) -> None:
        self._live = live

    def show(self, view: View) -> None:
        self._live.update(view, refresh=True)


class _PlainScreen:
    """For pipes and files: what changed, at intervals, one line each."""

    def __init__(self, console: Console) -> None:
        self._console = console
        self._next_ns = 0

    def show(self, view: View) -> None:
        now_ns = time.monotonic_ns()
        if now_ns < self._next_ns:
            return
        self._next_ns = now_ns + int(PLAIN_INTERVAL_S * 1e9)
        for line in view.plain_lines(limit=PLAIN_LINES_MAX):
            self._console.print(line, markup=False, highlight=False, soft_wrap=True)


@contextlib.contextmanager
def open_screen(console: Console) -> Iterator[Screen]:
    """The whole terminal for as long as the context lasts, or plain lines where there is no terminal."""
    if not console.is_terminal or console.is_dumb_terminal:
        yield _PlainScreen(console)
        return
    with Live(console=console, screen=True, auto_refresh=False, vertical_overflow="crop") as live:
        yield _LiveScreen(live)


@contextlib.contextmanager
def interrupted_by_sigterm() -> Iterator[None]:
    """SIGTERM and SIGHUP end the block as Ctrl-C does, so that everything is cleaned up behind it."""

    def interrupt(_number: int, _frame: object) -> None:
        raise KeyboardInterrupt

    before = {number: signal.signal(number, interrupt) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def refresh(view: TableView, client: GatewayClient) -> int:
    """Read everything once into `view`; how many points there are, 0 when the gateway did not answer."""
    try:
        points, status = client.points(), client.status()
    except LinkError as error:
        view.lose(str(error), now_ns=time.monotonic_ns())
        return 0
    view.update(points=points, status=status, now_ns=time.monotonic_ns())
    return len(points.points)


def refresh_page(view: PageView, client: GatewayClient, read: PageReader) -> None:
    """Read a page once into `view`."""
    try:
        view.update(read(client, client.status()))
    except LinkError as error:
        view.lose(str(error))


def watch(
    url: str = DEFAULT_URL,
    *,
    page: str = "tags",
    console: Console | None = None,
    for_s: float | None = None,
) -> int:
    """Show the gateway at `url` until Ctrl-C, SIGTERM, or for `for_s` seconds. Returns the exit code.

    Raises `LinkError` with what to do when nothing listens there, `NotAGateway` when something else does.
    """
    console = console or Console()
    client = GatewayClient(url)
    try:
        client.status()
    except LinkError as error:
        raise LinkError(
            f"no gateway answers: {error}. `gateway run DIR` starts one, listening where `http:` in its "
            "configuration says; `gateway watch --url http://HOST:PORT` looks there"
        ) from error
    except NotAGateway:
        client.close()
        raise
    view, look = _view_of(page, client, glyphs_for(console))
    ends_ns = None if for_s is None else time.monotonic_ns() + int(for_s * 1e9)
    try:
        with interrupted_by_sigterm(), open_screen(console) as screen:
            while ends_ns is None or time.monotonic_ns() < ends_ns:
                pause_s = look()
                screen.show(view)
                time.sleep(pause_s)
    except KeyboardInterrupt:
        pass
    finally:
        client.close()
    return 0


def _view_of(page: str, client: GatewayClient, glyphs: Glyphs) -> tuple[View, Callable[[], float]]:
    """And what fills it anew, and says when to do so again."""
    if page != "tags":
        view = PageView(glyphs=glyphs)
        read: PageReader = (lambda _, status: links_page(status)) if page == "links" else watch_pages()[page]

        def look_at_page() -> float:
            refresh_page(view, client, read)
            return PAGE_LOOK_S

        return view, look_at_page
    table = TableView(glyphs=glyphs)
    return table, lambda: max(LOOK_S, refresh(table, client) / POINTS_PER_S_MAX)
