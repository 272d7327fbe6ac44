"""The whole gateway between an outstation in a bay and a master."""

from __future__ import annotations

import asyncio

import pytest

from drivers.dnp3.wire import controls, requests
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire.events import Received
from drivers.dnp3.wire.terms import Flag, Indications, Operation, Status, TripClose
from gateway.api.ports import Devices
from gateway.config.load import ConfigErrors, load
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.plan.kinds import kinds
from tests.drivers.dnp3.outstation_site import ControlCentre, OutstationSite
from tests.drivers.dnp3.plant import ONLINE, point_event
from tests.drivers.dnp3.remote_end import RemoteEnd
from tests.support.virtual_time import now_ns, run

PORT = 20_001
BREAKER = 'write: {at: "bo:0", off_at: "bo:1"}'
DEVICE = f"""\
  rtu:
    link: bay
    remote: 10
    tags:
      breaker: {{at: "dbi:0", {BREAKER}}}
      door: {{at: "bi:0"}}
      horn: {{at: "bo:2", write: {{on: {{op: pulse_on}}}}}}
      energy: {{at: "ctr:0", event_class: 0}}
      volts: {{at: "ai:0"}}
"""
EXPOSED = """\
expose:
  - link: scada
    points:
      rtu/breaker: {at: "bo:5", write: true}
      rtu/energy: {at: "ctr:0"}
      rtu/volts: {at: "ai:0"}
"""


class Bay(OutstationSite):
    def __init__(self, folder, breaker=BREAKER):
        super().__init__(folder, exposed=EXPOSED)
        self.remote = RemoteEnd()
        self.station, self.networks[PORT] = self.remote.first_station, self.remote.network
        path = self.config / "gateway.yaml"
        link = f'links:\n  bay: {{driver: dnp3, host: "127.0.0.1:{PORT}", integrity: 1m}}\n'
        text = path.read_text().replace("links:\n", link, 1)
        path.write_text(text.replace("devices:\n", f"devices:\n{DEVICE.replace(BREAKER, breaker)}", 1))

    def play(self, story):
        async def main():
            async with self.serving():
                centre = ControlCentre(self)
                await centre.start()
                await centre.rest(2)
                self.station.asked.clear()
                await story(centre)

        run(main())

    def report(self):
        return self.gateway._ports.host(Devices).driver_of("rtu").report(now_ns())

    def controls(self):
        return [
            (request.objects[0].indexes[0], request.objects[0].columns[0][0])
            for request in self.station.asked
        ]


def test_open_and_close_go_to_their_own_outputs(tmp_path):
    bay = Bay(tmp_path)

    async def story(centre):
        for code in TripClose.CLOSE, TripClose.TRIP:
            assert await centre.operate(controls.crob(5, Operation.PULSE_ON, trip_close=code)) == [
                Status.SUCCESS
            ]
        commands = bay.gateway._ports.host(CommandDispatcher)
        for value in 0, 3, True:
            assert (await commands.command("rtu", "breaker", value, issuer="test")).outcome.is_unexecuted
        assert bay.controls() == [(0, Operation.PULSE_ON), (1, Operation.PULSE_ON)]

    bay.play(story)


def test_the_position_verifies_open(tmp_path):
    bay = Bay(tmp_path, BREAKER.replace("}", ", verify: readback}"))

    async def story(_centre):
        commands = bay.gateway._ports.host(CommandDispatcher)
        bay.station.plant.points[3][0][0] = ONLINE | 1 << 6  # off
        results = [await commands.command("rtu", "breaker", value, issuer="test") for value in (1, 2)]
        assert [result.outcome.is_confirmed for result in results] == [True, False]

    bay.play(story)


@pytest.mark.parametrize(
    "keys",
    [
        "write: {}",
        'write: {off_at: "bo:1"}',
        'write: {at: "bo:1", off_at: "bo:1"}',
        'write: {at: "ao:1"}',
        'write: {at: "bo:0", off_at: "bo:1", on: {op: latch_on}}',
    ],
)
def test_an_unclear_breaker_is_rejected(tmp_path, keys):
    with pytest.raises(ConfigErrors, match=r"gateway\.yaml:25:"):
        load(Bay(tmp_path, keys).config, kinds())


def test_an_overflow_reaches_health_and_the_master(tmp_path):
    bay = Bay(tmp_path)

    def has_overflow(events):
        return any(
            isinstance(item, Received) and item.indications & Indications.EVENTS_LOST for item in events
        )

    async def story(centre):
        assert not has_overflow(centre.events)
        for number in range(1101):
            bay.station.event(number)
        await centre.rest(10)
        assert has_overflow(centre.events)
        assert "rtu: the outstation's buffer has overflowed" in bay.report().warning
        await centre.request(requests.integrity())
        centre.events.clear()
        await centre.request(requests.integrity())
        assert not has_overflow(centre.events)

    bay.play(story)


def test_the_status_names_an_input_that_changes_without_an_event(tmp_path):
    bay = Bay(tmp_path)

    async def story(centre):
        await centre.rest(60)
        assert not bay.report().warning
        bay.station.plant.points[1][0][0] |= 0x80
        await centre.rest(60)
        assert "only the integrity poll updates rtu/door," in bay.report().warning
        bay.station.buffer.add(1, [point_event(2, 1, 0, ONLINE)], now_ns())
        await centre.rest(6)
        assert not bay.report().warning

    bay.play(story)


@pytest.mark.parametrize("responds", [True, False])
def test_a_freeze_reads_a_counter_without_events_first_or_marks_it(tmp_path, responds):
    bay = Bay(tmp_path)

    async def story(centre):
        await centre.rest(15)
        bay.station.plant.points[20][1][0], bay.remote.is_unresponsive = 77, not responds
        await centre.request(requests.freeze())
        await centre.request(requests.read(codec.all_points(21)))
        flags, value = centre.received_values[-1].fields[:2]
        assert (value, flags == Flag.ONLINE) == ((77, True) if responds else (0, False))

    bay.play(story)


def test_the_unchanged_status_of_a_pulsed_output_is_not_published_again(tmp_path):
    bay = Bay(tmp_path)
    bay.subscriber.is_keeping = True

    async def story(_centre):
        bay.subscriber.rows.clear()
        reads = bay.station.plant.reads
        await bay.gateway._ports.host(CommandDispatcher).command("rtu", "horn", True, issuer="test")
        await asyncio.sleep(4)
        assert bay.station.plant.reads > reads + 1
        assert not [row for row in bay.subscriber.rows if "horn" in row["v"]]

    bay.play(story)
