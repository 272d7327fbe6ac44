"""Events that the outstation generates itself: commands from any source, and frozen counters."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.controls import analog_output, crob
from drivers.dnp3.wire.fragment import Fragment
from drivers.dnp3.wire.terms import Function, Indications, Operation, Status, TripClose
from gateway.core.command import Outcome
from tests.drivers.dnp3.outstation_rig import frame
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.support.virtual_time import run

EXPOSED = """\
expose:
  - link: scada
    points:
      d1/flag: {at: "bo:1", write: true, command_class: 1, event_class: 0}
      d1/relay: {at: "ao:2", write: true, select: true, command_class: 2, event_class: 0}
      d1/level: {at: "ao:3", write: true, scale: 0.5, command_class: 2, event_class: 0}
      d1/count: {at: "ctr:0", frozen_class: 3, event_class: 0}
"""


def commands(centre: ControlCentre, group: int) -> list[tuple[int, Any]]:
    """Return the index and status of each command event, with its state or value."""
    events = [event for event in centre.received_values if event.group == group]
    assert all(event.time_ms for event in events)
    return [(event.index, event.fields[0] if group == 13 else event.fields[:2]) for event in events]


def test_every_control_produces_a_command_event_with_its_status(tmp_path: Path) -> None:
    site = OutstationSite(tmp_path, exposed=EXPOSED, outstation=", masters: {main: 1, backup: 2}")

    async def main() -> None:
        async with site.serving() as gateway:
            centre, other = ControlCentre(site), ControlCentre(site, "10.0.0.6", local=2)
            await centre.start()
            await other.start()
            await centre.until(lambda: gateway.hub.image.find("d1", "flag").value is not None)  # type: ignore[union-attr]  # it is there
            await centre.operate(crob(1, Operation.LATCH_ON))
            await centre.operate(crob(1, Operation.PULSE_ON, trip_close=TripClose.TRIP), select=True)
            await centre.operate(crob(1, Operation.PULSE_OFF))
            await centre.operate(crob(7, Operation.LATCH_ON))
            operate = Fragment(Function.OPERATE, 9, codec.encode([crob(1, Operation.LATCH_ON)]))
            centre.send_raw(frame(operate))
            await centre.operate(analog_output(2, 1))
            await centre.operate(analog_output(3, 1000), analog_output(3, 25))
            by_others = [
                await gateway.dispatcher.command("d1", tag, value, issuer="api:10.0.0.9")
                for tag, value in (("flag", True), ("level", 7.5), ("level", 1e9), ("relay", 1))
            ]
            assert [result.outcome for result in by_others][2] is Outcome.REJECTED
            for master in (centre, other):
                await master.until(lambda one=master: len(commands(one, 43)) == 6)  # type: ignore[misc]  # bound now
                assert commands(master, 13) == [
                    (1, 0x80 | Status.SUCCESS),
                    (1, Status.SUCCESS),
                    (1, Status.NOT_SUPPORTED),
                    (1, 0x80 | Status.NO_SELECT),
                    (1, 0x80 | Status.SUCCESS),
                ]
                assert commands(master, 43) == [
                    (2, (Status.NO_SELECT, 1)),
                    (3, (Status.OUT_OF_RANGE, 1000)),
                    (3, (Status.SUCCESS, 25)),
                    (3, (Status.SUCCESS, 15)),
                    (3, (Status.OUT_OF_RANGE, 2e9)),
                    (2, (Status.SUCCESS, 1)),
                ]

    run(main())


def test_generated_events_survive_a_restart(tmp_path: Path) -> None:
    site = OutstationSite(tmp_path, exposed=EXPOSED)

    async def before() -> int:
        async with site.serving() as gateway:
            centre = ControlCentre(site)
            await centre.start()
            await centre.until(lambda: gateway.hub.image.find("d1", "count").value)  # type: ignore[union-attr]  # it is there
            await centre.request(requests.disable_unsolicited())
            await centre.request(requests.freeze())
            await centre.request(requests.read(codec.all_points(21)))
            await centre.operate(crob(1, Operation.LATCH_ON))
            centre.cut()
            await asyncio.sleep(1)
            (frozen,) = centre.events_of(21, 0)
            return int(frozen)

    async def after() -> tuple[ControlCentre, Indications]:
        async with site.serving():
            centre = ControlCentre(site)
            assert centre.connect()
            await centre.request(requests.disable_unsolicited())
            await centre.rest(1)
            indications = (await centre.request(requests.events())).indications
            return centre, indications

    frozen = run(before())
    centre, indications = run(after())
    assert centre.events_of(23, 0) == [frozen]
    assert commands(centre, 13) == [(1, 0x80)]
    assert not indications & Indications.EVENTS_LOST
