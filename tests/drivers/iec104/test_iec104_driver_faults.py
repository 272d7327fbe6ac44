"""The controlling station as a driver: lost links, redundancy, and stations that misbehave."""

from __future__ import annotations

import asyncio

import pytest

from drivers.iec104.wire.apci import i_frame, u_frame
from drivers.iec104.wire.asdu import Codec
from drivers.iec104.wire.session import State
from drivers.iec104.wire.settings import Settings
from drivers.iec104.wire.terms import Function
from tests.aio.memory import Wire, until
from tests.drivers.iec104.driver_rig import site, voltage, wait_until_started, with_values
from tests.drivers.iec104.plant import Rig, Station, driven

# --- loss and redundancy -------------------------------------------------------------------------------


def test_values_are_bad_while_link_is_down_and_recover() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.network.is_listening = False
        rig.station.network.wire.reset()
        await asyncio.sleep(1)
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}
        assert "connection" in rig.driver.offline_reason("rtu")
        rig.station.network.is_listening = True
        await asyncio.sleep(60)
        assert rig.shown.points["rtu/voltage"] == (230.5, "good")

    driven(site(), script, station=with_values)


def test_unreachable_station_has_bad_values() -> None:
    async def script(rig: Rig) -> None:
        rig.station.network.is_listening = False
        await asyncio.sleep(10)
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}
        assert len(rig.shown.batches) == 1

    driven(site(), script)


def test_unresponsive_station_is_dropped_after_t1() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.network.wire.is_stalled = True  # nothing reaches it
        await asyncio.sleep(36)  # t3 and t1
        assert rig.station.network.wires[0].closed_by == "abort"

    driven(site(), script)


def test_silent_switchover_to_another_master_is_detected() -> None:
    """Like lib60870: no notification, test frames are confirmed, and an S frame ends the connection."""

    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.peer.session.state = State.STOPPED
        await asyncio.sleep(25)  # t3
        assert len(rig.station.network.wires) == 2
        assert rig.station.names() == ["C_IC_NA_1"] * 2

    driven(site(), script, station=with_values)


def test_another_connection_takes_over_without_a_bad_value() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        await asyncio.sleep(50)  # test frames on the standby connection
        first, second = rig.station.network.wires
        assert [rig.station.peers[wire].session.state.value for wire in (first, second)] == [
            "started",
            "stopped",
        ]
        first.reset()
        await asyncio.sleep(0.5)
        assert rig.station.peers[second].session.state.value == "started"
        rig.station.peers[second].send(voltage(7.0))
        await asyncio.sleep(50)
        assert rig.shown.for_tag("voltage") == [(230.5, "good"), (230.5, "good"), (7.0, "good")]
        assert len(rig.station.network.wires) == 3  # the first has reconnected as standby
        third = rig.station.peers[rig.station.network.wires[2]]
        assert third.session.state.value == "stopped"

    driven(site(link="standby: [10.0.0.6]"), script, station=with_values)


def test_values_are_bad_if_failover_times_out() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        await asyncio.sleep(1)
        rig.station.network.is_listening = False
        for wire in rig.station.network.wires:
            wire.reset()
        await asyncio.sleep(3)
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}

    driven(site(link="standby: [10.0.0.6]"), script, station=with_values)


def test_protocol_error_drops_connection_but_keeps_earlier_values() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        peer = rig.station.peer
        peer.session.send(voltage(9.0), token=0)
        rig.station.network.wire.feed(b"".join(peer.session.to_send(0)) + b"\x16garbage")
        await asyncio.sleep(0.5)
        assert rig.shown.for_tag("voltage") == [(9.0, "good"), (None, "bad/comm-lost")]
        assert "expected it to start with 68" in rig.driver.offline_reason("rtu")

    driven(site(), script)


def test_small_station_window_does_not_stall() -> None:
    station = Station()
    station.settings = Settings(k=3)  # the driver normally acknowledges 8 frames at a time

    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.peer.send(*[voltage(float(number)) for number in range(30)])
        await asyncio.sleep(1.5)
        assert rig.shown.for_tag("voltage") == [(float(number), "good") for number in range(30)]

    driven(site(), script, station=lambda: station)


def test_frames_can_be_inspected() -> None:
    async def script(rig: Rig) -> None:
        rig.driver.frames.watch(rig.clock.monotonic_ns(), 60 * 10**9)
        await wait_until_started(rig)
        frames, _ = rig.driver.frames.read(0)
        assert [frame.text for frame in frames][:3] == [
            "STARTDT act",
            "STARTDT con",
            "I 0, acknowledges 0: C_IC_NA_1 activation, station 3: 0 station",
        ]

    driven(site(), script)


# --- other station misbehaviour ---


def test_backs_off_from_station_that_closes_each_connection(
    caplog: pytest.LogCaptureFixture,
) -> None:
    station = Station()
    station.delay_s = 1.0  # STARTDT con never arrives

    async def script(rig: Rig) -> None:
        network = rig.station.network
        loop = asyncio.get_running_loop()
        until_s = loop.time() + 600
        while loop.time() < until_s:
            for wire in network.wires:
                if wire.is_open:
                    wire.close_by_peer()
            await asyncio.sleep(0.05)
        assert 120 <= len(network.wires) <= 245  # 1 s, doubling up to 5 s, each shortened by up to half
        assert set(rig.shown.points.values()) == {(None, "bad/comm-lost")}

    driven(site(), script, station=lambda: station)
    assert len([record for record in caplog.records if "link is down" in record.message]) == 1


def test_a_flood_ends_the_connection_before_it_fills_the_memory() -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.shown.blocked = True
        wire = rig.station.network.wire
        asdu = Codec().encode(voltage(1.0))
        first = rig.station.peer.session.counters.i_sent
        for offset in range(0, 40_000, 1000):  # the station ignores acknowledgements
            numbers = range(first + offset, first + offset + 1000)
            wire.feed(b"".join([i_frame(number % 32_768, 1, asdu) for number in numbers]))
            await asyncio.sleep(0)
            if not wire.is_open:
                break
        await asyncio.sleep(0.1)
        assert offset < 33_000
        assert "32767 frames are already unacknowledged" in rig.driver.endpoint.last_error
        (queue,) = [level for level in rig.driver.levels() if level.bound.noun == "iec104_held"]
        assert queue.depth == 0
        rig.shown.blocked = False

    driven(site(), script)


@pytest.mark.parametrize(
    ("octets", "reason"),
    [
        (b"\x16\x00", "expected it to start with 68"),
        (b"\x68\x03\x01\x00\x00", "found length 3, expected at least 4"),
        (i_frame(9, 0, b"\x01\x00\x03\x00\x03\x00"), "N(S): found 9, expected 2"),
        (i_frame(2, 9, b"\x01\x00\x03\x00\x03\x00"), "N(R): found 9"),
        (b"\x68\x04\x07\x00\x00\x00", "found STARTDT_ACT from the controlled station"),
    ],
)  # fmt: skip
def test_protocol_error_ends_connection_with_its_reason(octets: bytes, reason: str) -> None:
    async def script(rig: Rig) -> None:
        await wait_until_started(rig)
        rig.station.network.wire.feed(octets)
        await asyncio.sleep(0.1)
        assert reason in rig.driver.offline_reason("rtu")
        await asyncio.sleep(5)
        assert rig.driver.offline_reason("rtu") == ""
        assert rig.driver.counts(0).errors == 1

    driven(site(), script)


class Misnumbering(Station):
    """Confirms STARTDT and sends a frame with a wrong sequence number in the same segment."""

    def _on_data(self, wire: Wire, data: bytes) -> None:
        if data == u_frame(Function.STARTDT_ACT):
            wire.feed(u_frame(Function.STARTDT_CON) + i_frame(5, 0, Codec().encode(voltage(7.0))))


def test_link_that_fails_at_start_reports_the_reason(caplog: pytest.LogCaptureFixture) -> None:
    reason = "N(S): found 5, expected 0"

    async def script(rig: Rig) -> None:
        await until(lambda: bool(rig.driver.offline_reason("rtu").startswith(reason)))
        assert rig.driver.request(voltage(1.0)).startswith(f"link line is down: {reason}")
        await asyncio.sleep(60)
        messages = {record.message for record in caplog.records if record.levelname == "WARNING"}
        assert messages == {"link is down, reconnecting"}, "and nothing of the station"

    driven(site(), script, station=Misnumbering)


def test_connection_without_data_transfer_reports_missing_startdt() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(5)
        assert "STARTDT" in rig.driver.offline_reason("rtu")

    class Silent(Station):
        def _on_data(self, wire: Wire, data: bytes) -> None:
            """Accept the connection and send nothing."""

    driven(site(), script, station=Silent)
