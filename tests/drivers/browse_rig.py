"""Runs a driver's `Browser`, and the driver itself, for the device `dev` of a small configuration."""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

from gateway.aio.clock import SystemClock
from gateway.api.management.browse.bodies import PageQuery, validated
from gateway.config.load import load
from gateway.config.site import Site
from gateway.core.contracts.browse import BrowsePage, Browser, BrowseTarget, Candidate
from gateway.core.driver import KeepsFiles
from gateway.core.errors import LinkError
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.plugins import driver_plugin
from tests.drivers.can.rig import Received
from tests.support.timeouts import scaled_timeout


def site_of(folder: Path, link: dict[str, Any], device: dict[str, Any], tags: Any = None) -> Site:
    devices = {"dev": {"link": "line", **device, "tags": tags or {}}}
    config = {"version": 1, "gateway": {"name": "g"}, "links": {"line": link}, "devices": devices}
    (folder / "gateway.yaml").write_text(json.dumps(config))
    return load(folder, kinds(state=folder))


@contextlib.asynccontextmanager
async def running_driver(site: Site) -> AsyncIterator[tuple[Any, Received]]:
    sink = Received()
    driver = compile_site(site).links["line"].make_driver(sink=sink, clock=SystemClock())
    if isinstance(driver, KeepsFiles):
        driver.set_state_dir(site.directory)
    task = asyncio.create_task(driver.run())
    try:
        yield driver, sink
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


@contextlib.asynccontextmanager
async def browsing(site: Site, live: Any = None, clock: Any = None) -> AsyncIterator[Browser]:
    device = site.devices["dev"]
    target = BrowseTarget(
        link=site.links["line"], device=device, live=live, clock=clock or SystemClock(), state=site.directory
    )
    browser = driver_plugin(device.driver).browse()(target)
    try:
        yield browser
    finally:
        await browser.close()


async def read_page(browser: Browser, **query: Any) -> BrowsePage:
    return await browser.page(validated(PageQuery(**query), browser.parameters))


async def page_when(browser: Browser, is_ready: Callable[[BrowsePage], object], **query: Any) -> BrowsePage:
    """Repeat the request, as the console does, until the page satisfies the condition."""
    last: object = None
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(scaled_timeout(15)):
            while True:
                try:
                    last = page = await read_page(browser, **query)
                    if is_ready(page):
                        return page
                except LinkError as error:  # the peer may not listen yet
                    last = error
                await asyncio.sleep(0.02)
    raise AssertionError(f"the page never became ready: {last}")


def by_label(page: BrowsePage) -> dict[str, Candidate]:
    """Return the first candidate of each node that has one."""
    return {node.label: node.candidates[0] for node in page.nodes if node.candidates}


async def read_as_tags(
    folder: Path, link: dict[str, Any], device: dict[str, Any], candidates: list[Candidate]
) -> list[Any]:
    """Configure the candidates as tags, run the driver, and return the first value of each."""
    tags = {f"t{number}": dict(candidate.keys) for number, candidate in enumerate(candidates)}
    async with running_driver(site_of(folder, link, device, tags)) as (_, sink):
        async with asyncio.timeout(scaled_timeout(15)):
            while True:
                values = {
                    point.tag: value
                    for batch in sink.batches
                    for point, value, _, _ in batch.rows()
                    if value is not None
                }
                if values.keys() == tags.keys():
                    return [values[name] for name in tags]
                await asyncio.sleep(0.02)
