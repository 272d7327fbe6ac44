"""A site and a scripted station for IEC 104 commands."""

from __future__ import annotations

from collections.abc import Callable

from drivers.iec104.wire.asdu import Asdu
from tests.aio.memory import until
from tests.drivers.iec104.plant import Rig, Station

SITE = """
links: {line: {driver: iec104, host: 10.0.0.5, originator: 7}}
devices:
  rtu:
    link: line
    common_address: 3
    interrogation: {at_start: false}
    %s
    tags:
      breaker: {at: 1, type: double, write: {at: 5001, pulse: short}}
      isolator: {at: 2, type: single, write: {mode: select, termination: wait, timeout: 5s}}
      tap: {at: 3, type: step, write: {type: C_RC_TA_1}}
      level: {at: 4, type: float, write: {min: 0, max: 100, verify: readback, qualifier: 3}}
      bits: {at: 5, type: bitstring, write: {}}
      share: {at: 6, type: normalized, write: {mode: select}}
      trip: {at: 7, type: C_SC_NA_1, write: {}}
      seen: {at: 8, type: single}
"""


async def wait_until_started(rig: Rig) -> None:
    await until(lambda: not rig.driver.offline_reason("rtu"))


def station_factory(respond: Callable[[Asdu], list[Asdu]]) -> Callable[[], Station]:
    def make() -> Station:
        station = Station()
        station.answers = respond
        return station

    return make
