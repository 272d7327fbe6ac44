"""Sites, values and a traced file transfer for the IEC 104 controlling station."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.settings import Settings
from drivers.iec104.wire.terms import Cause, TypeId
from tests.aio.memory import until
from tests.drivers.iec104.controlled import EXPOSED, ControlledSite, Master
from tests.drivers.iec104.plant import Rig, Station
from tests.support.virtual_time import run

SITE = """
links: {line: {driver: iec104, host: 10.0.0.5%s}}
devices:
  rtu:
    link: line
    common_address: 3
    %s
    tags:
      breaker: {at: 1, type: single}
      voltage: {at: 1301, type: float, range: [0, 500]}
      energy: {at: 4001, type: counter}
"""


def site(link: str = "", device: str = "") -> str:
    return SITE % (f", {link}" if link else "", device)


def voltage(value: float, *, cause: int = Cause.SPONTANEOUS, qds: int = 0, ca: int = 3) -> Asdu:
    return Asdu(TypeId.M_ME_NC_1, cause, ca, (1301,), ((value,), (qds,)))


def breaker(*, on: bool, cause: int = Cause.SPONTANEOUS) -> Asdu:
    return Asdu(TypeId.M_SP_NA_1, cause, 3, (1,), ((int(on),),))


async def wait_until_started(rig: Rig) -> None:
    """Wait until data transfer has started and the first interrogation is complete."""
    await until(lambda: bool(rig.station.asked))
    await asyncio.sleep(0.1)


def with_values() -> Station:
    station = Station()
    by = Cause.INTERROGATED_BY_STATION
    station.values = [breaker(on=True, cause=by), voltage(230.5, cause=by)]
    return station


TRACE = """
T 68 11 08 00 18 00 7a 01 0d 00 01 00 00 00 00 01 00 00 01
R 68 13 18 00 0a 00 78 01 0d 00 01 00 00 00 00 01 00 06 00 00 00
T 68 11 0a 00 1a 00 7a 01 0d 00 01 00 00 00 00 01 00 01 02
R 68 14 1a 00 0c 00 79 01 0d 00 01 00 00 00 00 01 00 01 06 00 00 00
T 68 11 0c 00 1c 00 7a 01 0d 00 01 00 00 00 00 01 00 01 06
R 68 17 1c 00 0e 00 7d 01 0d 00 01 00 00 00 00 01 00 01 06 31 32 33 34 35 36
R 68 12 1e 00 0e 00 7b 01 0d 00 01 00 00 00 00 01 00 01 03 35
T 68 11 0e 00 20 00 7c 01 0d 00 01 00 00 00 00 01 00 01 03
R 68 12 20 00 10 00 7b 01 0d 00 01 00 00 00 00 01 00 01 01 35
T 68 11 10 00 22 00 7c 01 0d 00 01 00 00 00 00 01 00 01 01
"""

CON, TERM = Cause.ACTIVATION_CONFIRMATION, Cause.ACTIVATION_TERMINATION


def run_with_server(
    tmp_path: Path,
    work: Callable[[ControlledSite, Master], Awaitable[None]],
    server: str = "",
    settings: Settings | None = None,
    exposed: str = EXPOSED,
    unsynchronised: str = "mark",
) -> None:
    """Run `work` once the gateway has read all points and a control centre has started."""
    site = ControlledSite(
        tmp_path, server=server and f", {server}", exposed=exposed, unsynchronised=unsynchronised
    )

    async def main() -> None:
        async with site.serving():
            master = Master(site, settings=settings)
            await master.start()
            await master.until(lambda: any(200 in asdu.addresses for asdu in master.inbox))
            master.inbox.clear()
            await work(site, master)

    run(main())


def spontaneous(master: Master) -> list[Asdu]:
    return [asdu for asdu in master.inbox if asdu.cause == Cause.SPONTANEOUS]
