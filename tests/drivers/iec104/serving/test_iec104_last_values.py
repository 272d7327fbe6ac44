"""A bad point keeps its last value for a control centre, and for nobody else."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.terms import Cause, TypeId
from tests.drivers.iec104.controlled import ControlledSite, Master
from tests.drivers.iec104.driver_rig import CON, TERM
from tests.drivers.iec104.station_site import StationSite
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

IV, LOST = 0x80, 0xC0


def received(master: Master, address: int) -> list[tuple[float, int]]:
    rows = [row for asdu in master.inbox for row in zip(asdu.addresses, *asdu.columns, strict=True)]
    return [row[1:3] for row in rows if row[0] == address]


async def interrogated(site: ControlledSite, *addresses: int) -> list[tuple[float, int]]:
    master = Master(site)
    await master.start()
    await master.rest(1)
    master.inbox.clear()
    master.interrogate()
    await master.wait_for_responses(TypeId.C_IC_NA_1, CON, TERM)
    return [reading for address in addresses for reading in received(master, address)]


async def send(site: StationSite, *readings: tuple[float, int], cause: Cause = Cause.SPONTANEOUS) -> None:
    await asyncio.sleep(1)
    columns = tuple(zip(*readings, strict=True))
    site.station.peer.send(Asdu(TypeId.M_ME_NC_1, cause, 3, (1,) * len(readings), columns))
    await asyncio.sleep(1)


def test_flagged_values_pass_with_their_conversions_but_only_to_the_centre(tmp_path: Path) -> None:
    async def main() -> None:
        site = StationSite(tmp_path)
        site.subscriber.is_keeping = True
        async with site.serving():
            master = Master(site)
            await master.start()
            for reading in (1.0, 0), (2.0, IV), (3.0, IV):
                await send(site, reading)
            assert received(master, 10) == [(10, 0), (20, IV), (30, IV)]
            assert received(master, 11) == [(11, 0), (21, IV), (31, IV)]
            assert await interrogated(site, 10, 11) == [(30, IV), (31, IV)]
        assert [row["v"]["volts"] for row in site.subscriber.rows if "volts" in row["v"]] == [10, None, None]

    run(main())


@pytest.mark.parametrize(("deadband", "events"), [(0, [20, 30, 40, 50]), (15, [20, 40])])
def test_changes_of_a_flagged_cyclic_value_pass_only_to_the_centre(
    tmp_path: Path, deadband: int, events: list[int]
) -> None:
    async def main() -> None:
        site = StationSite(tmp_path)
        site.subscriber.is_keeping = True
        site.edit("scale: 10}", f"scale: 10, deadband: {deadband}}}")
        async with site.serving():
            master = Master(site)
            await master.start()
            for reading in (1.0, 0), (2.0, IV), (3.0, IV), (3.0, IV), (4.0, IV), (5.0, IV):
                await send(site, reading, cause=Cause(1))
            assert received(master, 10) == [(10, 0), *((value, IV) for value in events)]
            assert await interrogated(site, 10, 11) == [(50, IV), (51, IV)]
        assert [row["v"]["volts"] for row in site.subscriber.rows if "volts" in row["v"]] == [10, None]

    run(main())


def test_queued_event_has_the_value_before_it_after_a_restart(tmp_path: Path) -> None:
    async def main() -> None:
        site, nan = StationSite(tmp_path), float("nan")
        async with site.serving():
            await send(site, (nan, 0), (1.0, 0), (nan, 0), (2.0, 0), (nan, 0), (3.0, 0))
            await site.lose_station()
        async with site.serving():
            master = Master(site)
            await master.start()
            await master.rest(1)
            assert received(master, 10)[:7] == [
                (0, IV),
                (10, 0),
                (10, IV),
                (20, 0),
                (20, IV),
                (30, 0),
                (30, LOST),
            ]

    run(main())


@pytest.mark.diagonal
@pytest.mark.parametrize("is_lost_first", [True, False])
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("scale: 10}", "scale: 10, description: Busbar}", [50, 51]),
        ("scale: 10}", "scale: 100}", [0, 0]),
        ("{at: 1, type: float", "{at: 9, type: float", [0, 0]),
        ("{at: 1, type: float", "{at: 1, type: normalized", [0, 0]),
        ("common_address: 3", "common_address: 4", [0, 0]),
        (":2405", ":2406", [0, 0]),
    ],
)
def test_value_is_forgotten_only_if_its_origin_changes(
    tmp_path: Path, old: str, new: str, expected: list[int], is_lost_first: bool
) -> None:
    async def main() -> None:
        site = StationSite(tmp_path)
        async with site.serving() as gateway:
            await send(site, (5.0, 0))
            if is_lost_first:
                await site.lose_station()
            site.edit(old, new)
            await gateway._reloader._reload_config()
            await site.lose_station()
            assert [(value, flags & IV) for value, flags in await interrogated(site, 10, 11)] == [
                (value, IV) for value in expected
            ]

    run(main())
