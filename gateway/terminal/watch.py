"""`gateway watch`: the live table of a running gateway, read from its HTTP service."""

from __future__ import annotations

import contextlib
import signal
import time
from collections.abc import Callable, Iterator
from http import HTTPStatus
from typing import Final, Protocol, TypeVar
from urllib.parse import quote, urlencode

import msgspec
from rich.console import Console as RichConsole
from rich.console import ConsoleOptions, RenderResult
from rich.live import Live

from gateway.aio.http.blocking import REQUEST_ERRORS, Reply, describe
from gateway.api.answers import Refusal
from gateway.api.lines import PATH as LINES_PATH
from gateway.core.errors import GatewayError, LinkError
from gateway.features.alarms.api import PATH as ALARMS_PATH
from gateway.features.alarms.api import AlarmList
from gateway.features.explain.api import PATH as EXPLAIN_PATH
from gateway.features.explain.api import Explanation, Question
from gateway.features.forecasts.api import PATH as ANALYZE_PATH
from gateway.features.forecasts.api import Advice
from gateway.pipeline.views.lines import LineList
from gateway.pipeline.views.source import Frames, Health, Points, Status
from gateway.terminal.console import Console
from gateway.terminal.default_url import DEFAULT_URL
from gateway.terminal.http_client import NotAGateway, open_connection
from gateway.terminal.options import PageName
from gateway.terminal.pages import PageView, alarms_page, cluster_page, links_page
from gateway.terminal.table import Glyphs, TableView, glyphs_for

ANSWER_TIMEOUT_S: Final = 2.0
LOOK_S: Final = 0.25
PAGE_LOOK_S: Final = 1.0
POINTS_PER_S_MAX: Final = 4000  # asked of the gateway: 10,000 points are looked at every 2.5 s
PLAIN_INTERVAL_S: Final = 5.0
PLAIN_LINES_MAX: Final = 40

T = TypeVar("T")


class Refused(NotAGateway):
    """It answers, and not what was asked for."""

    def __init__(self, what: str, code: int, reason: str) -> None:
        super().__init__(f"{what}: answered {code}, expected 200: {reason}")
        self.code: Final = code
        self.reason: Final = reason


class GatewayClient:
    """Reads the HTTP service of one gateway over one kept connection."""

    def __init__(self, url: str, *, timeout_s: float = ANSWER_TIMEOUT_S) -> None:
        """Raises `NotAGateway` when `url` is not an http address."""
        self._connection, self.url = open_connection(url, timeout_s=timeout_s)

    def points(self, *, since: int = 0) -> Points:
        """`/v1/points`; raises `LinkError`, `NotAGateway`."""
        return self._get(f"/v1/points?since={since}" if since else "/v1/points", Points)

    def status(self) -> Status:
        """`/v1/status`; raises `LinkError`, `NotAGateway`."""
        return self._get("/v1/status", Status)

    def uplinks(self) -> LineList:
        """`/v1/uplinks`; raises `LinkError`, `NotAGateway`."""
        return self._get(LINES_PATH, LineList)

    def alarms(self) -> AlarmList:
        """`/v1/alarms`, which is empty where nothing has any; raises `LinkError`, `NotAGateway`."""
        try:
            return self._get(ALARMS_PATH, AlarmList)
        except Refused as refused:
            if refused.code != HTTPStatus.NOT_FOUND:
                raise
            return AlarmList(alarms=())

    def health(self) -> Health:
        """`/healthz`, whatever its code; raises `LinkError`, `NotAGateway`."""
        return self._get("/healthz", Health)

    def frames(self, link: str, *, since: int) -> Frames:
        """`/v1/links/NAME/frames`; raises `LinkError`, `NotAGateway`."""
        return self._get(f"/v1/links/{quote(link, safe='')}/frames?since={since}", Frames)

    def watch_frames(self, link: str, *, for_s: float) -> Frames:
        """Have frames kept for so long; raises `LinkError`, `NotAGateway`."""
        path = f"/v1/links/{quote(link, safe='')}/frames?for={for_s:g}s"
        return self._get(path, Frames, method="PUT")

    def explain(self, question: Question) -> Explanation:
        """`/v1/explain`; raises `LinkError`, `NotAGateway`, `GatewayError` for what it cannot answer."""
        fields = {name: text for name, text in msgspec.structs.asdict(question).items() if text is not None}
        try:
            return self._get(f"{EXPLAIN_PATH}?{urlencode(fields)}", Explanation)
        except Refused as refused:
            raise GatewayError(refused.reason) from None

    def advice(self, tag: str, ahead: str) -> Advice:
        """`/v1/analyze`; raises as `explain`."""
        try:
            return self._get(f"{ANALYZE_PATH}?{urlencode({'tag': tag, 'ahead': ahead})}", Advice)
        except Refused as refused:
            raise GatewayError(refused.reason) from None

    def close(self) -> None:
        """Close the connection."""
        self._connection.close()

    def _get(self, path: str, kind: type[T], *, method: str = "GET") -> T:
        try:
            code, _, body = self._ask(path, method)
        except REQUEST_ERRORS as error:
            self._connection.close()
            reason = describe(error)
            raise LinkError(f"{self.url}{path}: {reason}") from error
        if code != 200 and kind is not Health:
            raise Refused(f"{self.url}{path}", code, _reason(body))
        try:
            return msgspec.json.decode(body, type=kind)
        except msgspec.DecodeError as error:
            raise NotAGateway(f"{self.url}{path}: the answer is not that of a gateway: {error}") from error

    def _ask(self, path: str, method: str) -> Reply:
        try:
            return self._connection.fetch(method, path)
        except (BrokenPipeError, ConnectionResetError):  # the gateway may have closed an idle connection
            self._connection.close()
            return self._connection.fetch(method, path)


def _reason(body: bytes) -> str:
    """What a gateway says in a refusal; else what came, shortened."""
    try:
        return msgspec.json.decode(body, type=Refusal).error
    except msgspec.DecodeError:
        return repr(body[:200])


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


def refresh_page(view: PageView, client: GatewayClient, page: PageName) -> None:
    """Read what is on that page."""
    try:
        status = client.status()
        if page == "links":
            view.update(links_page(status))
        elif page == "alarms":
            view.update(alarms_page(status, client.alarms()))
        else:
            view.update(cluster_page(status))
    except LinkError as error:
        view.lose(str(error))


def watch(
    url: str = DEFAULT_URL,
    *,
    page: PageName = "tags",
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


def _view_of(page: PageName, client: GatewayClient, glyphs: Glyphs) -> tuple[View, Callable[[], float]]:
    """And what fills it anew, and says when to do so again."""
    if page != "tags":
        view = PageView(glyphs=glyphs)

        def look_at_page() -> float:
            refresh_page(view, client, page)
            return PAGE_LOOK_S

        return view, look_at_page
    table = TableView(glyphs=glyphs)
    return table, lambda: max(LOOK_S, refresh(table, client) / POINTS_PER_S_MAX)
