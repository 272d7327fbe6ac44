"""A control centre's log, sorted by time, ends with a valid state when a station has returned."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

import pytest

from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.terms import Cause, TypeId
from drivers.iec104.wire.timetag import cp56_of_civil_ms, decode_cp56, encode_cp56
from tests.drivers.iec104.controlled import Master
from tests.drivers.iec104.station_site import PORT, StationSite
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

IV = 0x80


def state(value: float) -> Asdu:
    return Asdu(TypeId.M_ME_NC_1, Cause(20), 3, (1,), ((value,), (0,)))


def event_now(site: StationSite, value: float) -> Asdu:
    time = encode_cp56(cp56_of_civil_ms(site.clock.wall_ns() // 1_000_000))
    return Asdu(TypeId.M_ME_TF_1, Cause.SPONTANEOUS, 3, (1,), ((value,), (0,), (time,)))


def replay(site: StationSite, event: Asdu) -> None:
    """Let the station send a buffered event before its next response."""
    station, buffered = site.station, [event]
    station.values = [state(event.columns[0][0])]
    station.answers = lambda asdu: [*(buffered.pop() for _ in buffered[:]), *station.confirm(asdu)]
    site.networks[PORT] = station.network


async def events(site: StationSite, address: int) -> list[tuple[int | None, float, bool]]:
    """Connect a centre, and return the time, value and validity of a point's events."""
    master = Master(site)
    await master.start()
    await master.rest(10)
    rows = [row for asdu in master.inbox for row in zip(asdu.addresses, *asdu.columns, strict=True)]
    return [(decode_cp56(row[3]).civil_ms(), row[1], not row[2] & IV) for row in rows if row[0] == address]


@pytest.mark.parametrize("address", [10, 11], ids=["read", "calculated"])
@pytest.mark.parametrize(("is_timed_before", "crashes"), [(True, False), (False, False), (True, True)])
def test_the_newest_event_is_valid_after_an_outage_with_a_restart(
    tmp_path: Path, address: int, is_timed_before: bool, crashes: bool
) -> None:
    async def main() -> None:
        site = StationSite(tmp_path)
        site.station.values = [state(1.0)]
        async with site.serving():
            await asyncio.sleep(5)
            if is_timed_before:
                site.station.peer.send(event_now(site, 1.0))
            await asyncio.sleep(5)
            unsent = event_now(site, 2.0)
            await asyncio.sleep(5)
            await site.lose_station()
            log = await events(site, address)
            crashed = shutil.copytree(site.state, tmp_path / "crashed")
        site.state = crashed if crashes else site.state
        replay(site, unsent)
        async with site.serving():
            log += await events(site, address)
        assert [entry[1:] for entry in log[-2:]] == [(10 + address, True)] * 2
        assert [entry[2] for entry in sorted(set(log))[-3:]] == [True, False, True]

    run(main())


def test_the_newest_event_is_valid_after_an_outage_with_a_restart_of_the_server(tmp_path: Path) -> None:
    async def main() -> None:
        site = StationSite(tmp_path)
        site.station.values = [state(1.0)]
        async with site.serving() as gateway:
            await asyncio.sleep(5)
            unsent, server = event_now(site, 2.0), site.server
            await asyncio.sleep(5)
            await site.lose_station()
            log = await events(site, 10)
            site.edit("listen: 127.0.0.1", "listen: 127.0.0.2")
            await gateway._reloader._reload_config()
            assert site.server is not server
            replay(site, unsent)
            await asyncio.sleep(60)
            log += await events(site, 10)
        assert [entry[2] for entry in sorted(set(log))[-3:]] == [True, False, True]

    run(main())


def test_no_state_follows_a_buffered_event_after_a_restart_without_an_outage(tmp_path: Path) -> None:
    async def main() -> None:
        site = StationSite(tmp_path)
        site.station.values = [state(1.0)]
        async with site.serving():
            unsent = event_now(site, 2.0)
            await events(site, 10)
        replay(site, unsent)
        async with site.serving():
            assert [entry[1:] for entry in await events(site, 10)] == [(20, True)]

    run(main())


@pytest.mark.parametrize("address", [10, 11])
def test_the_newest_event_is_valid_after_an_outage(tmp_path: Path, address: int) -> None:
    async def main() -> None:
        site = StationSite(tmp_path)
        site.station.values = [state(1.0)]
        async with site.serving():
            await asyncio.sleep(5)
            unsent = event_now(site, 2.0)
            await asyncio.sleep(5)
            await site.lose_station()
            replay(site, unsent)
            await asyncio.sleep(60)
            log = await events(site, address)
        assert [entry[2] for entry in sorted(log)[-3:]] == [True, False, True]

    run(main())
