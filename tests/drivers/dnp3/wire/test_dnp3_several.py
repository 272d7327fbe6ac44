"""Several outstations behind one listener, each with its own points, events and counters."""

from __future__ import annotations

from pathlib import Path

from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.controls import crob
from drivers.dnp3.wire.events import Event, ResponseComplete
from drivers.dnp3.wire.master import MasterSession
from drivers.dnp3.wire.terms import Operation, Status
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.support.virtual_time import now_ns, run

EXPOSED = """\
expose:
  - link: scada
    points:
      d1/count: {at: "ctr:0", clear: accept, frozen_class: 1}
      d1/flag: {at: "bo:0", write: true, command_class: 1}
  - link: scada
    outstation: bay-2
    points:
      d1/count: {at: "ctr:0", clear: accept, frozen_class: 1}
      d1/flag: {at: "bo:5", command_class: 1}
"""


def token_of(event: Event) -> object:
    """Return the token of an `ResponseComplete` event, otherwise None."""
    return event.token if isinstance(event, ResponseComplete) else None


def site(folder: Path) -> OutstationSite:
    return OutstationSite(folder, exposed=EXPOSED, outstation=", outstations: {bay-2: 11}")


def test_outstations_have_separate_connections_points_and_events(tmp_path: Path) -> None:
    served = site(tmp_path)

    async def main() -> None:
        async with served.serving():
            first, second = ControlCentre(served), ControlCentre(served, remote=11)
            for master in (first, second):
                await master.start()
                await master.until(lambda one=master: len(one.events_of(22, 0)) > 20)  # type: ignore[misc]  # bound now
            assert not first.is_cut, "the other connection is that of the other outstation"
            assert not served.outstation.exceptions["two masters with one address"]
            assert await first.operate(crob(0, Operation.LATCH_ON)) == [Status.SUCCESS]
            assert await second.operate(crob(5, Operation.LATCH_ON)) == [Status.NOT_SUPPORTED]
            assert not (await first.request(requests.freeze(clear=True))).rejection
            await first.rest(5)
            await second.rest(5)
            assert first.events_of(13, 0) == [0x80]
            assert second.events_of(13, 5) == [0x80, 0x80 | Status.NOT_SUPPORTED]
            assert len(first.events_of(23, 0)) == 1
            assert not second.events_of(23, 0), "this master's counter was not frozen"
            assert first.events_of(22, 0)[-1] < 20 < second.events_of(22, 0)[-1]
            first.cut()
            await second.rest(3)
            await first.start()
            assert not second.is_cut

    run(main())


def test_one_connection_can_serve_all_outstations(tmp_path: Path) -> None:
    served = site(tmp_path)

    async def main() -> None:
        async with served.serving():
            centre, other = ControlCentre(served), MasterSession()
            centre.channel.join(other, local=1, remote=11, now_ns=now_ns())
            await centre.start()
            for _ in range(3):
                token = object()
                other.submit(requests.read(codec.all_points(10)), token=token)
                centre.flush()
                await centre.request(requests.read(codec.all_points(10)))
                await centre.until(lambda token=token: token in map(token_of, centre.events))  # type: ignore[misc]  # bound now
                centre.cut()
                assert centre.connect()
            assert {point.index for point in centre.received_values if point.group == 10} == {0, 5}

    run(main())
