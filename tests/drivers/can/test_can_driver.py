"""The driver between a bus and the gateway: values, events, losses, commands."""

from __future__ import annotations

import asyncio
import struct
import time
from collections.abc import Awaitable, Callable

import can
import msgspec
import pytest

from drivers.can.bus import network_interface, socketcan
from drivers.can.bus.network_interface import InterfaceState
from drivers.can.database.dbc import read_dbc
from drivers.can.driver import CanDriver
from drivers.can.frame_words import FrameWords
from drivers.can.wire.frame import EXTENDED
from gateway.core import quality as q
from gateway.core.batch import Kind
from tests.drivers.can.driver_rig import SITE, running
from tests.drivers.can.rig import Received, command, make, until
from tests.drivers.can.scripted_protocol import ScriptedProtocol
from tests.drivers.can.udp_as_can import CAN0, UdpWire


class Interface:
    """`can0` of this test: each time it is opened it has a new wire."""

    def __init__(self) -> None:
        self.state: InterfaceState = CAN0
        self.wires: list[UdpWire] = []
        self.filters: object = None

    def make_socket(self, interface: str, *, is_fd: bool, filters: object) -> object:
        assert (interface, is_fd) == ("can0", False)
        self.filters = filters
        self.wires.append(UdpWire())
        return self.wires[-1].near


Scenario = Callable[[CanDriver, ScriptedProtocol, Interface, Received], Awaitable[None]]


@pytest.fixture
def on_can0(monkeypatch: pytest.MonkeyPatch) -> Callable[[Scenario], Received]:
    """Run it with a driver on a network interface."""
    interface = Interface()
    monkeypatch.setattr(network_interface, "read_interface", lambda _name: interface.state)
    monkeypatch.setattr(socketcan, "make_socket", interface.make_socket)

    def run(scenario: Scenario) -> Received:
        sink = Received()
        driver, protocol = make(SITE.format(link="channel: can0"), sink)

        async def main() -> None:
            async with running(driver):
                await scenario(driver, protocol, interface, sink)

        try:
            asyncio.run(main())
        finally:
            for wire in interface.wires:
                wire.close()
        return sink

    return run


def test_values_come_from_an_adapter_and_commands_go_to_it() -> None:
    async def main() -> None:
        sink = Received()
        driver, _ = make(SITE.format(link="interface: virtual, channel: both"), sink)
        with can.Bus(interface="virtual", channel="both") as peer:
            async with running(driver):
                await until(lambda: driver.report(0).is_up)
                peer.send(can.Message(arbitration_id=0x123, is_extended_id=False, data=[42, 0]))
                peer.send(can.Message(arbitration_id=0x124, is_extended_id=False, data=[0, 1]))
                await until(lambda: (sink.last("speed"), sink.last("run")) == ((42, "good"), (True, "good")))
                result = await driver.execute(command("pump", "speed", 77), lambda: None)
                assert result.outcome.value == "sent"
                sent = await asyncio.to_thread(peer.recv, 5)
                assert sent is not None
                assert (sent.arbitration_id, bytes(sent.data), sent.is_extended_id) == (0x123, b"\x4d", False)
        assert sink.history("speed")[0] == (42, "good")

    asyncio.run(main())


def test_identifiers_of_11_and_29_bits_are_two_messages(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(driver: CanDriver, _p: ScriptedProtocol, can0: Interface, sink: Received) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        can0.wires[0].say(0x123 | EXTENDED, b"\x07")
        can0.wires[0].say(0x123, b"\x01\x02")
        await until(lambda: sink.last("speed") and sink.last("level") and sink.last("speed-2"))

    sink = on_can0(scenario)
    assert [sink.last(tag) for tag in ("speed", "level", "speed-2")] == [
        (1, "good"),
        (7, "good"),
        (2, "good"),
    ]


def test_a_bus_that_is_lost_makes_everything_bad_at_once_and_is_opened_again_when_up(
    on_can0: Callable[[Scenario], Received], caplog: pytest.LogCaptureFixture
) -> None:
    """hardbyte/python-can#86."""

    async def scenario(
        driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, sink: Received
    ) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        can0.wires[0].say(0x123, b"\x01\x02")
        await until(lambda: sink.last("speed-2") == (2, "good"))
        can0.state = msgspec.structs.replace(CAN0, is_up=False)
        can0.wires[0].say(0x2000_0040, bytes(8))
        await until(lambda: sink.last("speed-2") == (None, "bad/comm-lost"))
        await until(lambda: "can0 is down" in driver.report(0).reason)
        assert "ip link set can0 up" in driver.offline_reason("fan")
        refused = await driver.execute(command("pump", "speed", 1), lambda: None)
        assert refused.outcome.value == "rejected"
        can0.state = CAN0
        await until(lambda: len(can0.wires) == 2 and driver.report(0).is_up)
        await until(lambda: [one.state for one in driver.report(0).devices] == ["unknown", "unknown"])
        assert driver.offline_reason("pump") == ""  # it may be one that only listens
        assert (await driver.execute(command("pump", "speed", 1), lambda: None)).outcome.value == "sent"
        quiet = driver.report(time.monotonic_ns() + 10_000_000_000).devices
        assert [one.reason for one in quiet] == ["no message of it came yet"] * 2
        can0.wires[1].say(0x123, b"\x01\x03")
        await until(lambda: sink.last("speed-2") == (3, "good"))
        assert [one.state for one in driver.report(0).devices] == ["ok", "ok"]
        assert protocol.said == ["opened", "lost", "opened"]

    sink = on_can0(scenario)
    assert sink.history("speed-2") == [(2, "good"), (None, "bad/comm-lost"), (3, "good")]
    assert [record.message for record in caplog.records if record.levelname == "WARNING"] == [
        "link is down, trying again until it is back"
    ]


def test_no_command_counts_as_sent_on_an_interface_that_only_listens(
    on_can0: Callable[[Scenario], Received],
) -> None:
    async def scenario(driver: CanDriver, _p: ScriptedProtocol, can0: Interface, _s: Received) -> None:
        can0.state = msgspec.structs.replace(CAN0, is_listen_only=True)
        await until(lambda: can0.wires and driver.report(0).is_up)
        result = await driver.execute(command("pump", "speed", 1), lambda: None)
        assert (result.outcome.value, "only listens" in result.reason) == ("rejected", True)

    on_can0(scenario)


def test_only_wanted_frames_are_asked_of_the_kernel(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(_d: CanDriver, _p: ScriptedProtocol, can0: Interface, _s: Received) -> None:
        await until(lambda: can0.wires)
        assert can0.filters is not None
        assert {identifier for identifier, _ in can0.filters} == {0x123, 0x124, 0x123 | EXTENDED}

    on_can0(scenario)


def test_a_scan_class_samples_and_continuous_tags_come_at_once(
    on_can0: Callable[[Scenario], Received],
) -> None:
    async def scenario(driver: CanDriver, _p: ScriptedProtocol, can0: Interface, sink: Received) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        for number in range(200):
            can0.wires[0].say(0x123, bytes([number, number]))
            can0.wires[0].say(0x124, bytes([0, 1]))
            await asyncio.sleep(0.001)
        await until(lambda: sink.last("speed") == (199, "good"))

    sink = on_can0(scenario)
    sampled, at_once = sink.history("speed"), sink.history("speed-2")
    assert at_once[-1] == (199, "good")
    assert len(sampled) < len(at_once) <= 200


def test_events_keep_their_order_and_their_times_while_storage_is_full(
    on_can0: Callable[[Scenario], Received],
) -> None:
    async def scenario(
        driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, sink: Received
    ) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        readings = protocol.host.readings["fan"]
        readings.event((0,), (1,), 0, 1000)
        sink.is_full = True
        readings.event((0,), (2,), 0, 2000)
        readings.take((0,), (9,), 0, 2500)
        await asyncio.sleep(0.3)
        sink.is_full = False
        readings.event((0,), (3,), 0, 3000)
        await until(lambda: len([one for one in sink.batches if one.kind is Kind.EVENT]) == 3)

    sink = on_can0(scenario)
    events = [one for one in sink.batches if one.kind is Kind.EVENT]
    assert [(one.values, one.received_ns) for one in events] == [((1,), 1000), ((2,), 2000), ((3,), 3000)]


def test_what_a_protocol_marks_is_shown_soon(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(
        driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, sink: Received
    ) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        can0.wires[0].say(0x123, b"\x05\x06")
        await until(lambda: sink.last("speed-2") == (6, "good"))
        readings = protocol.host.readings["fan"]
        readings.mark((0,), q.UNCERTAIN | q.STALE)
        await until(lambda: sink.last("speed-2") == (6, "uncertain/stale"))
        readings.mark((0,), q.BAD | q.COMM_LOST)
        await until(lambda: sink.last("speed-2") == (None, "bad/comm-lost"))

    on_can0(scenario)


def test_what_is_wrong_with_the_controller_is_in_the_status(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(driver: CanDriver, _p: ScriptedProtocol, can0: Interface, _s: Received) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        can0.state = msgspec.structs.replace(
            CAN0, state="error passive", transmit_errors=128, frames=1000, bytes=8000
        )
        report = driver.report(0)
        assert report.warning == "the controller is error passive: 128 transmit and 0 receive errors"
        assert report.counters["transmit errors"] == 128
        assert report.wire.busy_ns == pytest.approx(1.1 * 1000 * (47 + 64) / 500_000 * 1e9)

    on_can0(scenario)


def test_a_random_bus_costs_no_memory(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, _s: Received) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        frames = [struct.pack("=IB3x8s", number * 7 | EXTENDED, 8, bytes(8)) for number in range(20_000)]
        for number, frame in enumerate(frames):
            can0.wires[0].far.send(frame)
            if number % 100 == 0:
                await asyncio.sleep(0)
        await until(lambda: len(protocol.asked) > 8192)
        assert len(driver._router._receivers) <= 8192

    on_can0(scenario)


def test_frames_are_shown_in_words() -> None:
    database = read_dbc(
        "BU_: Pump\n"
        "BO_ 291 Pump: 8 Pump\n"
        ' SG_ Speed : 0|16@1+ (0.5,0) [0|0] "rpm" Vector__XXX\n'
        ' SG_ Mode : 16|8@1+ (1,0) [0|0] "" Vector__XXX\n',
        "pump.dbc",
    )
    words = FrameWords(lambda: database)
    assert words("received", 0x123, b"\x64\x00\x03") == ("640003", "0x123  Pump: Speed 50 rpm, Mode 3")
    assert words("received", 0x124 | EXTENDED, b"\x01\x02") == ("0102", "0x00000124x  01 02")


def test_frames_are_kept_while_somebody_looks(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, _s: Received) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        driver.frames.watch(time.monotonic_ns(), 60_000_000_000)
        can0.wires[0].say(0x123, b"\x01\x02")
        await until(lambda: protocol.seen)
        await driver.execute(command("pump", "speed", 7), lambda: None)
        shown, missed = driver.frames.read(0)
        assert [(one.way, one.text) for one in shown] == [("received", "0x123  01 02"), ("sent", "0x123  07")]
        assert missed == 0

    on_can0(scenario)


def test_a_row_of_good_values_does_not_hide_a_bad_one(on_can0: Callable[[Scenario], Received]) -> None:
    """Good values of one message are taken over as a whole."""

    async def scenario(
        driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, sink: Received
    ) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        readings, both = protocol.host.readings["pump"], (0, 1)
        for value in range(3):
            readings.take(both, (value, 1), 0, 1000)
        readings.take((1,), (None,), q.BAD | q.INVALID, 1000)
        await until(lambda: sink.last("run") == (None, "bad/invalid"))
        readings.take(both, (7, 0), 0, 1000)
        await until(lambda: (sink.last("speed"), sink.last("run")) == ((7, "good"), (False, "good")))
        readings.take(both, (8, None), (0, q.BAD | q.NOT_YET_READ), 1000)  # it is not in this frame
        await until(lambda: sink.last("speed") == (8, "good"))
        assert sink.last("run") == (False, "good")
        readings.take(both, (9, 1), 0, 1000)
        await until(lambda: (sink.last("speed"), sink.last("run")) == ((9, "good"), (True, "good")))

    on_can0(scenario)


def test_a_loss_that_storage_did_not_take_is_told_later(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(driver: CanDriver, _p: ScriptedProtocol, can0: Interface, sink: Received) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        for identifier, data in ((0x123, b"\x01\x02"), (0x124, b"\0\1"), (0x123 | EXTENDED, b"\x05")):
            can0.wires[0].say(identifier, data)
        await until(lambda: sink.last("level") == (5, "good") and sink.last("speed") == (1, "good"))
        sink.is_full = True
        can0.wires[0].say(0x2000_0040, bytes(8))
        await until(lambda: len(can0.wires) == 2 and driver.report(0).is_up)
        can0.wires[1].say(0x123, b"\x03\x04")
        await until(lambda: driver.report(0).devices and next(iter(driver.report(0).devices)).state == "ok")
        sink.is_full = False
        await until(lambda: sink.last("speed") == (3, "good"))
        await until(
            lambda: sink.last("level") == (None, "bad/comm-lost")
        )  # of another class; nothing came of it

    on_can0(scenario)


def test_a_command_is_verified_by_the_tag_that_answers() -> None:
    site = """
links: {bus: {driver: can, interface: virtual, channel: answers}}
scan: {fast: 50ms}
devices:
  pump:
    link: bus
    defaults: {scan: fast}
    tags:
      wanted: {at: "0x200:0|8@1+", write: {verify: readback, within: 10s, answer: speed}}
      speed: {at: "0x123:0|8@1+"}
"""

    async def main() -> None:
        driver, _ = make(site, Received())
        with can.Bus(interface="virtual", channel="answers") as peer:
            async with running(driver):
                await until(lambda: driver.report(0).is_up)
                sent: list[None] = []
                wanted = command("pump", "wanted", 90.4)  # its message has whole numbers
                doing = asyncio.create_task(driver.execute(wanted, lambda: sent.append(None)))
                await until(lambda: sent)
                for value in (10, 89, 91, 90):
                    assert not doing.done()
                    peer.send(can.Message(arbitration_id=0x123, is_extended_id=False, data=[value]))
                    await asyncio.sleep(0.02)
                result = await doing
        assert (result.outcome.value, result.value) == ("verified", 90)

    asyncio.run(main())


def test_what_comes_after_somebody_asked_is_shown_at_once() -> None:
    async def main() -> None:
        sink = Received()
        site = SITE.replace("fast: 50ms", "fast: 1h")
        driver, _ = make(site.format(link="interface: virtual, channel: now"), sink)
        with can.Bus(interface="virtual", channel="now") as peer:

            def say(value: int) -> None:
                peer.send(can.Message(arbitration_id=0x123, is_extended_id=False, data=[value, value]))

            async with running(driver):
                await until(lambda: driver.report(0).is_up)
                peer.send(can.Message(arbitration_id=0x124, is_extended_id=False, data=[0, 1]))
                say(1)
                await until(lambda: sink.last("speed") == (1, "good"))
                say(2)
                await until(lambda: sink.last("speed-2") == (2, "good"))
                driver.read_now("pump")
                assert sink.last("speed") == (1, "good"), "nothing was heard since"
                say(3)
                await until(lambda: sink.last("speed") == (3, "good"))

    asyncio.run(main())
