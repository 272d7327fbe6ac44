"""A console user, who makes the requests of a browser without rendering the pages."""

from __future__ import annotations

import asyncio
import itertools
import json
import urllib.request
from collections import Counter
from typing import Final

from websockets.asyncio.client import connect

from bench.operation.console import log_in

NAME: Final = "erik"
ROUNDS_PER_LOGIN: Final = 10  # a session without keyboard or mouse input expires
TIMEOUT_S: Final = 120
TREND: Final = "tag=campus/power&tag=water-tank/level&tag=boiler-1/flow_temp"
PATHS: Final = (
    "",
    "tags",
    "tags/boiler-1/flow_temp",
    "dashboards/Hospital",
    "alarms",
    "documents",
    "configuration",
    "system",
    f"trends?{TREND}",
    f"api/v1/history?{TREND}&from=-1h&points=1000",
    f"api/v1/history.csv?{TREND}&from=-5m",
)


async def visit_console(url: str, counts: Counter[str], *, round_s: float) -> None:
    """Open all pages every `round_s` while receiving live values, until cancelled or a request fails."""
    headers = {"Origin": url}

    def fetch(path: str) -> str:
        request = urllib.request.Request(f"{url}/{path}", headers=headers)
        with urllib.request.urlopen(request, timeout=TIMEOUT_S) as reply:
            if reply.url != request.full_url:
                raise OSError(f"{request.full_url} was redirected to {reply.url}")
            return str(reply.read().decode())

    async def receive_values(catalogue: int) -> None:
        address = url.replace("http", "ws", 1) + "/live"
        async with connect(
            address, additional_headers=headers, open_timeout=TIMEOUT_S, ping_timeout=None
        ) as tab:
            await tab.send(json.dumps({"catalogue": catalogue, "confirms": True}))
            async for text in tab:
                if values := json.loads(text).get("v"):
                    counts["live values"] += len(values) // 2
                await tab.send('"seen"')

    for number in itertools.count():
        if number % ROUNDS_PER_LOGIN == 0:
            headers["Cookie"] = await asyncio.to_thread(log_in, url, NAME)
        overview = await asyncio.to_thread(fetch, "")
        catalogue = int(overview.partition('data-catalogue="')[2].partition('"')[0])
        async with asyncio.TaskGroup() as group:
            stream = group.create_task(receive_values(catalogue))
            for path in PATHS:
                await asyncio.to_thread(fetch, path)
                counts["pages"] += 1
                await asyncio.sleep(round_s / len(PATHS))
            stream.cancel()
