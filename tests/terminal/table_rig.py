"""Draw the live table, and serve values to `gateway watch`."""

from __future__ import annotations

import asyncio
import contextlib
import io
import threading
from collections.abc import Iterator

from rich.console import Console

from gateway.pipeline.views.source import Points, PointView, Status
from gateway.terminal.table import TableView
from tests.api.fake_source import FakeSource, plant_points, plant_status
from tests.api.v1_rig import http_server
from tests.support.timeouts import scaled_timeout


def draw(view: TableView, *, width: int = 80, height: int = 24, has_colour: bool = False) -> str:
    console = Console(
        width=width,
        height=height,
        file=io.StringIO(),
        record=True,
        force_terminal=has_colour,
        color_system="truecolor" if has_colour else None,
        legacy_windows=False,
    )
    console.print(view)
    return console.export_text(styles=has_colour)


def populated_view(
    points: list[PointView] | None = None, status: Status | None = None, *, now_ns: int = 0
) -> TableView:
    view = TableView()
    feed(view, points, status, now_ns=now_ns)
    return view


def feed(
    view: TableView, points: list[PointView] | None = None, status: Status | None = None, *, now_ns: int
) -> None:
    points = plant_points() if points is None else points
    view.update(
        points=Points(epoch=3, counter=9, points=points), status=status or plant_status(), now_ns=now_ns
    )


@contextlib.contextmanager
def serve_http(source: FakeSource) -> Iterator[str]:
    """Run an HTTP service on a free port, and yield its URL."""
    ready, stop = threading.Event(), asyncio.Event()
    shared: dict[str, object] = {}

    async def main() -> None:
        server = http_server(source)
        await server.start()
        shared["url"], shared["loop"] = "http://{}:{}".format(*server.address), asyncio.get_running_loop()
        ready.set()
        await stop.wait()
        await server.close()

    thread = threading.Thread(target=lambda: asyncio.run(main()))
    thread.start()
    assert ready.wait(scaled_timeout(10))
    try:
        yield str(shared["url"])
    finally:
        shared["loop"].call_soon_threadsafe(stop.set)  # type: ignore[attr-defined]  # a loop
        thread.join(scaled_timeout(10))
