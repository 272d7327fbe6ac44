"""Laws about unresponsive devices and recovery: good quality means that the device still
delivers the value.
"""

from __future__ import annotations

import asyncio
from typing import Final

from driver_conformance.adapter import FLOW, LEVEL, Adapter
from driver_conformance.expectations import (
    INITIAL_VALUES,
    MARGIN_S,
    expect_good,
    expect_initial_values,
    expect_not_good,
    require,
)
from driver_conformance.site import HEARTBEAT_S, Site, running_site

STEADY_S: Final = 10  # normal operation before a fault, so that a driver can learn a message's period
COST_PERIOD_S: Final = 20
COST_TOLERANCE: Final = 1.15  # a period can contain one scan more or less


async def silent_device(adapter: Adapter) -> None:
    """Check that the tags of an unresponsive device stop being good within the stated time and get no new
    timestamp.
    """
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        await asyncio.sleep(STEADY_S)
        adapter.silence()
        silenced_ms = site.now_ms()
        await asyncio.sleep(adapter.stale_after_s)
        for tag in INITIAL_VALUES:
            await expect_not_good(site, tag, within_s=0)
        await asyncio.sleep(2 * HEARTBEAT_S)
        for tag in INITIAL_VALUES:
            _require_no_new_timestamp(site, tag, silenced_ms)


async def silent_part(adapter: Adapter) -> None:
    """Check that a tag stops being good when only its message, node or block stops, while the rest of the
    device works.
    """
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        await asyncio.sleep(STEADY_S)
        adapter.silence_part()
        silenced_ms = site.now_ms()
        for second in range(round(adapter.stale_after_s)):
            adapter.set_value(LEVEL, 30 + second % 50)
            await asyncio.sleep(1)
        await expect_not_good(site, FLOW, within_s=0)
        adapter.set_value(LEVEL, 99)
        if adapter.timeout_fails_device:
            await asyncio.sleep(adapter.stale_after_s)
            outdated = [
                seen for seen in (await site.observe(LEVEL)).values() if seen.is_good and seen.value != 99
            ]
            require(not outdated, f"{LEVEL} is 99, but is good with an earlier value: {outdated}")
        else:
            await expect_good(site, LEVEL, 99)
        _require_no_new_timestamp(site, FLOW, silenced_ms)
        adapter.resume()
        await expect_good(site, FLOW, INITIAL_VALUES[FLOW])


async def recovery(adapter: Adapter) -> None:
    """Check that after an outage a tag is good again everywhere, even if its value has not changed."""
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        for begin_outage in (*adapter.outages(), *adapter.freezes()):
            await asyncio.sleep(STEADY_S)
            begin_outage()
            await expect_not_good(site, LEVEL, within_s=adapter.stale_after_s)
            await asyncio.sleep(MARGIN_S)
            adapter.resume()
            await expect_initial_values(site)


async def late_point(adapter: Adapter) -> None:
    """Check that a point that is missing at connect time is read once it exists, without a restart."""
    adapter.remove_point()
    async with running_site(adapter) as site:
        await expect_good(site, LEVEL, INITIAL_VALUES[LEVEL])
        await asyncio.sleep(STEADY_S)
        await expect_not_good(site, FLOW, within_s=0)
        adapter.resume()
        await expect_good(site, FLOW, INITIAL_VALUES[FLOW])


async def returning_point(adapter: Adapter) -> None:
    """Check that a point that disappears and returns is read again, with no more requests than before."""
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        original_cost = await _count_requests(adapter)
        adapter.remove_point()
        await expect_not_good(site, FLOW, within_s=adapter.recovers_within_s)
        await expect_good(site, LEVEL, INITIAL_VALUES[LEVEL])
        adapter.resume()
        await expect_initial_values(site)
        await asyncio.sleep(STEADY_S)
        cost = await _count_requests(adapter)
        require(
            cost <= original_cost * COST_TOLERANCE + 1,
            f"found {cost} requests in {COST_PERIOD_S} s, expected {original_cost} as before",
        )


async def link_state(adapter: Adapter) -> None:
    """Check that a link is up only while values can flow, and otherwise reports a reason."""
    adapter.withhold_values()
    async with running_site(adapter) as site:
        await _expect_link_not_up(site, "the device has never delivered a value")
        adapter.resume()
        await expect_initial_values(site)
        await asyncio.sleep(STEADY_S)
        status = await site.link_status()
        require(status["state"] == "up", f"values flow, but the link is not up: {status}")
        for begin_outage in adapter.outages():
            adapter.resume()
            await expect_initial_values(site)
            await asyncio.sleep(STEADY_S)
            begin_outage()
            await _expect_link_not_up(site, "the device is unavailable")


async def _expect_link_not_up(site: Site, situation: str) -> None:
    await asyncio.sleep(site.adapter.stale_after_s + STEADY_S)
    for _ in range(20):  # a link that reconnects must not be up between its timeouts
        status = await site.link_status()
        require(status["state"] != "up", f"{situation}, but the link is up: {status}")
        require(status["reason"], f"{situation}, and the link gives no reason: {status}")
        await asyncio.sleep(0.7)


async def _count_requests(adapter: Adapter) -> int:
    before = adapter.request_count()
    await asyncio.sleep(COST_PERIOD_S)
    return adapter.request_count() - before


def _require_no_new_timestamp(site: Site, tag: str, silenced_ms: int) -> None:
    latest_ms = silenced_ms + 1000  # a response may have been in flight
    for message in (*site.messages(tag), *site.heartbeats(tag)):
        require(
            message["q"] != "good" or message["t"] <= latest_ms,
            f"{tag} was not read after {silenced_ms}, but was published as {message}",
        )
