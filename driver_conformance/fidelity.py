"""Laws about data fidelity: exact values, timestamps, event order, and limits that a peer imposes."""

from __future__ import annotations

import asyncio
from typing import Final

from driver_conformance.adapter import FLOW, LEVEL, Adapter
from driver_conformance.expectations import MARGIN_S, expect_good, expect_initial_values, require
from driver_conformance.site import Site, running_site

CLOCK_OFFSETS_S: Final = (-14 * 365 * 86_400, 86_400)
CLOCK_REPORTED_WITHIN_S: Final = 60


async def extreme_values(adapter: Adapter) -> None:
    """Check that an extreme value affects only its own tag, and is either exact or not good."""
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        first_message = len(site.messages(LEVEL))
        extremes = adapter.extremes()
        require(extremes, "the adapter has no extreme values")
        for number, extreme in enumerate(extremes):
            await _wait_for_message(site, extreme.tag, after=0)
            count = len(site.messages(extreme.tag))
            extreme.send()
            await _wait_for_message(site, extreme.tag, after=count)
            adapter.set_value(LEVEL, 30 + number)
            await expect_good(site, LEVEL, 30 + number)
            stored = (await site.stored_values(extreme.tag, last_s=3600))[-1]
            points = (await site.get("/v1/points"))["points"]
            (point,) = [point for point in points if point["name"].endswith(f"/{extreme.tag}")]
            served = (await site.observe(extreme.tag))["server"]
            for output, (is_good, value) in {
                # The server has its own types for dates and arrays, so only its numbers are compared.
                "server": (served.is_good and not isinstance(extreme.exact, str | list), served.value),
                "broker": site.at_broker(extreme.tag),
                "history": (stored["quality"] == "good", stored.get("value")),
                "console": (point["quality"] == "good", point.get("value")),
            }.items():
                require(
                    not is_good or (extreme.exact is not None and value == extreme.exact),
                    f"{output}: {extreme.tag} is good with {value!r}, expected {extreme.exact!r} or not good",
                )
        disturbed = [message for message in site.messages(LEVEL)[first_message:] if message["q"] != "good"]
        require(not disturbed, f"an extreme value of another tag affected {LEVEL}: {disturbed}")


async def device_clock(adapter: Adapter) -> None:
    """Check that a large device clock offset is reported, and that the warning ends when the clock is
    corrected.
    """
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        for offset_s in (*CLOCK_OFFSETS_S, 0):
            adapter.shift_clock(offset_s)
            for second in range(CLOCK_REPORTED_WITHIN_S):
                adapter.set_value(LEVEL, 30 + second)
                await asyncio.sleep(1)
            warning = (await site.link_status())["warning"]
            require(
                ("clock" in warning) == bool(offset_s),
                f"the device's clock is off by {offset_s} s, and the link's warning is {warning!r}",
            )
        adapter.set_value(LEVEL, 99)
        await expect_good(site, LEVEL, 99)


async def gateway_time(adapter: Adapter) -> None:
    """Check that with `timestamps: gateway`, a device with a wrong clock gives good values with the gateway's
    time.
    """
    adapter.shift_clock(CLOCK_OFFSETS_S[0])
    async with running_site(adapter, timestamps="gateway") as site:
        await expect_initial_values(site)
        changed_ms = site.now_ms()
        adapter.set_value(LEVEL, 99)
        await expect_good(site, LEVEL, 99)
        message = site.messages(LEVEL)[-1]
        require(
            message["ts"] == "gateway" and changed_ms <= message["t"] <= site.now_ms(),
            f"expected the gateway's time, not before {changed_ms}, found {message}",
        )


async def event_order(adapter: Adapter) -> None:
    """Check that an older event is stored but never replaces a newer current value."""
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        adapter.set_value(LEVEL, 50)
        await expect_good(site, LEVEL, 50)
        adapter.send_old_event(LEVEL, 40, age_s=120)
        await site.wait_until(
            lambda: any(message["v"] == 40 for message in site.messages(LEVEL)),
            adapter.recovers_within_s,
            "the older event has not reached the broker",
        )
        await asyncio.sleep(MARGIN_S)
        seen = await site.observe(LEVEL)
        newest = max(site.messages(LEVEL), key=lambda message: message["t"])  # receivers order events by `t`
        mismatches = {
            output: seen[output] for output in seen.keys() - {"broker"} if seen[output] != (True, 50)
        }
        require(
            not mismatches and newest["v"] == 50,
            f"an older event replaced the value 50: {mismatches or newest}",
        )
        stored = [row.get("value") for row in await site.stored_values(LEVEL, last_s=3600)]
        require(40 in stored, f"the older event is not in the history: {stored}")


async def reduced_grant(adapter: Adapter) -> None:
    """Check that the link's status reports it when the peer grants less than the driver requested."""
    expected = adapter.grant_less()
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        status = await site.link_status()
        require(
            expected in status["warning"] + status["device_reason"],
            f"expected {expected!r} in the status, found {status}",
        )


async def reload(adapter: Adapter) -> None:
    """Check that removing or adding a tag loses no value that the device has queued for another."""
    tags = adapter.device()["tags"]
    async with running_site(adapter) as site:
        await expect_initial_values(site)
        for first, new_tags in ((30, {name: tags[name] for name in tags if name != FLOW}), (40, tags)):
            queued = list(adapter.queue_values(LEVEL, range(first, first + 5)))
            await site.reload(new_tags)
            await expect_good(site, LEVEL, queued[-1])
            for output, values in {
                "broker": [message["v"] for message in site.messages(LEVEL)],
                "history": [row.get("value") for row in await site.stored_values(LEVEL, last_s=3600)],
            }.items():
                lost = [value for value in queued if value not in values]
                require(not lost, f"{output}: the reload lost {lost} of the queued values {queued}")


async def _wait_for_message(site: Site, tag: str, *, after: int) -> None:
    await site.wait_until(
        lambda: len(site.messages(tag)) > after, site.adapter.recovers_within_s, f"no new message for {tag}"
    )
