"""The law about a driver in a redundant pair."""

from __future__ import annotations

import asyncio
from typing import Final

from driver_conformance.adapter import LEVEL, NEIGHBOUR, SETPOINT, Adapter
from driver_conformance.expectations import expect_initial_values, require
from driver_conformance.site import POLL_S, Site, running_site
from gateway.core.command import Outcome
from gateway.core.pair.duty import Duty

_SETTLE_S: Final = 5
_TRANSIT_S: Final = 0.1


async def standby(adapter: Adapter) -> None:
    """Check that a standby reads only a shared link, and that a waiting write ends with the lease."""
    async with running_site(adapter, duty=Duty.ACTIVE) as site:
        await expect_initial_values(site)
        is_writable = SETPOINT in adapter.device()["tags"]
        if is_writable:
            await _lose_lease_during_write(site)
        adapter.writes.clear()
        site.gate.set_duty(Duty.STANDBY)
        await asyncio.sleep(_SETTLE_S)
        if site.is_link_shared:
            await _expect_reading(site, 61)
        else:
            adapter.set_value(LEVEL, 61)
            await asyncio.sleep(_SETTLE_S)
            seen = await site.observe(LEVEL)
            del seen["broker"]  # a standby does not publish
            require(not any(item.is_good for item in seen.values()), f"the link is closed, but found {seen}")
        site.gate.set_duty(Duty.ACTIVE)
        await _expect_reading(site, 62)
        require(not adapter.writes, f"found writes without a command: {adapter.writes}")
        if is_writable:
            await asyncio.sleep(_SETTLE_S)
            outcome, reason = await site.command(SETPOINT, 52)
            require(outcome is Outcome.SENT, f"a write after the takeover is {outcome.value}: {reason}")


async def _lose_lease_during_write(site: Site) -> None:
    """Let the lease end by the clock alone, as after a pause of the process."""
    adapter = site.adapter
    adapter.hold_responses()
    first = asyncio.create_task(site.command(NEIGHBOUR, 50))
    await asyncio.sleep(_TRANSIT_S)
    second = asyncio.create_task(site.command(SETPOINT, 51))
    await asyncio.sleep(_TRANSIT_S)
    site.gate.set_duty(Duty.ACTIVE, until_ns=adapter.clock.monotonic_ns())
    await asyncio.sleep(_TRANSIT_S)
    sent = list(adapter.writes)
    adapter.resume()
    await asyncio.gather(first, second)
    await asyncio.sleep(_SETTLE_S)
    require(adapter.writes == sent, f"found writes after the end of the lease: {adapter.writes[len(sent) :]}")


async def _expect_reading(site: Site, value: int) -> None:
    adapter = site.adapter
    deadline_ns = adapter.clock.monotonic_ns() + round(adapter.recovers_within_s * 1e9)
    while (seen := await site.at_console(LEVEL)) != (True, value):
        require(adapter.clock.monotonic_ns() < deadline_ns, f"found {seen}, expected {value}")
        adapter.set_value(LEVEL, value)
        await asyncio.sleep(4 * POLL_S)
