"""Loads the Overview from the console on the module path, and prints the CPU seconds of a page by case."""

from __future__ import annotations

import asyncio
import tempfile
import time
from pathlib import Path
from typing import Final

import msgspec

from tests.console.console_in_memory import Gateway, console, send_request
from tests.console.sample_sites import site_status
from tests.console.status_samples import MACHINE

LINKS: Final = 300
CASES: Final = {"healthy": 0, "a tenth down": 30, "all down": LINKS}  # links that are down
PAGES: Final = 30


async def _page_time(folder: Path, down: int) -> float:
    status = msgspec.Raw(msgspec.json.encode(site_status(LINKS, down=down)))
    responses = {"/status": status, "/machine": MACHINE, "/notifications/warnings": {"warnings": []}}
    app = console(folder)
    Gateway(lambda request: (200, responses[request.path])).connect_console(app)
    times = []
    for _ in range(1 + PAGES):
        app.gateway.glances.clear()
        started = time.process_time()
        page = await send_request(app, "GET", "/", authorization="Bearer of-vera", accept_encoding="gzip")
        times.append(time.process_time() - started)
        if page.code != 200:
            raise SystemExit(f"the Overview has the status {page.code}")
    return sum(times[1:]) / PAGES  # the first page compiles the templates


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        for links_down in CASES.values():
            print(asyncio.run(_page_time(Path(name), links_down)))
