"""Laws about commands: the reported outcome is accurate, and a write changes only its own tag."""

from __future__ import annotations

import asyncio
from typing import Final

from driver_conformance.adapter import LEVEL, NEIGHBOUR, SETPOINT, Adapter
from driver_conformance.expectations import expect_initial_values, expect_not_good, require
from driver_conformance.site import Site, running_site
from gateway.core.command import Outcome

SETTLE_S: Final = 10  # time allowed for a duplicate write to appear
_READS_BEFORE_WRITE_MAX: Final = 4  # such as of the tag's type
_TRANSIT_S: Final = 0.1  # time allowed for a request to reach the simulator


async def command_outcomes(adapter: Adapter) -> None:
    """Check that `sent` means confirmed, `rejected` means that nothing changed, and any doubt gives
    `unknown`.
    """
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        await _write(site, SETPOINT, 40)
        for value, fault in enumerate(adapter.write_faults(), 41):
            fault.arm()
            outcome, reason = await site.write(SETPOINT, value)
            adapter.resume()
            await asyncio.sleep(SETTLE_S)
            await expect_initial_values(site)
            count = adapter.writes.count((SETPOINT, value))
            summary = f"{fault.name}: found {outcome.value} ({reason}) and {count} writes in the device"
            require(outcome is fault.outcome, f"{summary}, expected {fault.outcome.value}")
            require(count <= (0 if outcome is Outcome.REJECTED else 1), summary)


async def isolated_write(adapter: Adapter) -> None:
    """Check that a write changes only its own tag, and is not repeated by a later write or
    after an outage.
    """
    adapter.set_value(NEIGHBOUR, 7)
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        await _write(site, SETPOINT, 40)
        await asyncio.sleep(SETTLE_S)
        require(set(adapter.writes) == {(SETPOINT, 40)}, f"a write of {SETPOINT} wrote {adapter.writes}")

        adapter.writes.clear()
        adapter.set_value(SETPOINT, 5)
        await asyncio.sleep(SETTLE_S)
        await _write(site, NEIGHBOUR, 41)
        await asyncio.sleep(SETTLE_S)
        require(set(adapter.writes) == {(NEIGHBOUR, 41)}, f"a write of {NEIGHBOUR} wrote {adapter.writes}")

        adapter.writes.clear()
        adapter.silence()
        await expect_not_good(site, LEVEL, within_s=adapter.stale_after_s)
        adapter.resume()
        await expect_initial_values(site)
        await asyncio.sleep(SETTLE_S)
        require(not adapter.writes, f"writes were repeated after an outage: {adapter.writes}")


async def inhibited_write(adapter: Adapter) -> None:
    """Check that a write which waits behind a read or another write is not sent once it is inhibited."""
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        for value, wait_s in enumerate((0.4, 0.8, 1.2, 2.2), 40):  # so that a read is sometimes in progress
            adapter.hold_responses()
            await asyncio.sleep(wait_s)
            await _inhibit_during_write(site, value)
        adapter.hold_responses()
        await asyncio.gather(site.write(NEIGHBOUR, 50), _inhibit_during_write(site, 51))
        await _write(site, SETPOINT, 52)


async def _inhibit_during_write(site: Site, value: int) -> None:
    adapter = site.adapter
    await asyncio.sleep(_TRANSIT_S)
    writing = asyncio.create_task(site.write(SETPOINT, value))
    await asyncio.sleep(_TRANSIT_S)
    await site.override("inhibit", SETPOINT)
    await asyncio.sleep(_TRANSIT_S)
    was_sent = (SETPOINT, value) in adapter.writes
    adapter.resume()
    outcome, reason = await writing
    await site.override("release", SETPOINT)
    await asyncio.sleep(SETTLE_S)
    summary = f"the write of {value} is {outcome.value} ({reason})"
    if was_sent:
        require(outcome not in {Outcome.REJECTED, Outcome.EXPIRED}, f"{summary}, but the device received it")
    else:
        require((SETPOINT, value) not in adapter.writes, f"{summary}, and was sent after the inhibit")
    await expect_initial_values(site)


async def late_write(adapter: Adapter) -> None:
    """Check that a write whose packets were lost arrives neither after it was given up, nor after a newer
    write.
    """
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        for value, newer in ((50, None), (60, 70)):
            for after in range(_READS_BEFORE_WRITE_MAX + 1):
                if await _lose_write(site, value + after, after=after, newer=newer):
                    break
            else:
                raise AssertionError("`losing_packets` lost no write that the driver attempted")


async def _lose_write(site: Site, value: int, *, after: int, newer: int | None) -> bool:
    """Lose packets until a command's final response, or until a `newer` write has had time to overtake it.

    Return whether the write itself was lost, and not a read before it.
    """
    adapter = site.adapter
    await _write(site, SETPOINT, value - 30)  # a driver may read more before a connection's first write
    async with adapter.losing_packets(after):
        outcome, reason = await site.write(SETPOINT, value)
        has_arrived = (SETPOINT, value) in adapter.writes
        adapter.writes.clear()
        if newer is not None:
            await asyncio.sleep(adapter.stale_after_s + SETTLE_S)
            await site.write(SETPOINT, newer)
    await asyncio.sleep(SETTLE_S)
    await expect_initial_values(site)
    summary = f"the write of {value} is {outcome.value} ({reason})"
    values = [written for tag, written in adapter.writes if tag == SETPOINT]
    if outcome is not Outcome.SENT:  # a protocol without confirmations has not given up
        require(value not in values, f"{summary}, and arrived after that")
    if newer is not None and newer in values:
        require(value not in values[values.index(newer) :], f"{summary}, and arrived after that of {newer}")
    return not has_arrived and outcome in {Outcome.SENT, Outcome.UNKNOWN}


async def _write(site: Site, tag: str, value: int) -> None:
    outcome, reason = await site.write(tag, value)
    require(outcome is Outcome.SENT, f"an ordinary write of {tag} is {outcome.value}: {reason}")
    await site.wait_until(
        lambda: (tag, value) in site.adapter.writes,
        1,
        f"{tag} is `sent`, but the device has received no write",
    )
