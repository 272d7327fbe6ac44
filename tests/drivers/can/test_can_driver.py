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
from drivers.can.frame_formatter import FrameFormatter
from drivers.can.wire.frame import EXTENDED
from gateway.core import quality as q
from gateway.core.batch import BatchKind
from tests.drivers.can.driver_rig import SITE, running
from tests.drivers.can.rig import Received, command, make, until
from tests.drivers.can.scripted_protocol import ScriptedProtocol
from tests.drivers.can.udp_as_can import CAN0, UdpWire

pytestmark = pytest.mark.slow


class Interface:
    """A fake `can0` interface that creates a new wire each time it is opened."""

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
    """A function that runs a scenario with a driver on the fake network interface."""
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
        can0.wires[0].send_frame(0x123 | EXTENDED, b"\x07")
        can0.wires[0].send_frame(0x123, b"\x01\x02")
        await until(lambda: sink.last("speed") and sink.last("level") and sink.last("speed-2"))

    sink = on_can0(scenario)
    assert [sink.last(tag) for tag in ("speed", "level", "speed-2")] == [
        (1, "good"),
        (7, "good"),
        (2, "good"),
    ]


def test_lost_bus_marks_all_tags_bad_and_is_reopened_when_up(
    on_can0: Callable[[Scenario], Received], caplog: pytest.LogCaptureFixture
) -> None:
    """hardbyte/python-can#86."""

    async def scenario(
        driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, sink: Received
    ) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        can0.wires[0].send_frame(0x123, b"\x01\x02")
        await until(lambda: sink.last("speed-2") == (2, "good"))
        can0.state = msgspec.structs.replace(CAN0, is_up=False)
        can0.wires[0].send_frame(0x2000_0040, bytes(8))
        await until(lambda: sink.last("speed-2") == (None, "bad/comm-lost"))
        await until(lambda: "can0 is down" in driver.report(0).reason)
        assert "ip link set can0 up" in driver.offline_reason("fan")
        rejected = await driver.execute(command("pump", "speed", 1), lambda: None)
        assert rejected.outcome.value == "rejected"
        can0.state = CAN0
        await until(lambda: len(can0.wires) == 2 and driver.report(0).is_up)
        await until(lambda: [device.state for device in driver.report(0).devices] == ["unknown", "unknown"])
        assert driver.offline_reason("pump") == ""  # it may be a device that only listens
        assert (await driver.execute(command("pump", "speed", 1), lambda: None)).outcome.value == "sent"
        quiet = driver.report(time.monotonic_ns() + 10_000_000_000).devices
        assert [device.reason for device in quiet] == ["no message received from it yet"] * 2
        can0.wires[1].send_frame(0x123, b"\x01\x03")
        await until(lambda: sink.last("speed-2") == (3, "good"))
        assert [device.state for device in driver.report(0).devices] == ["ok", "ok"]
        assert protocol.calls == ["opened", "lost", "opened"]

    sink = on_can0(scenario)
    assert sink.history("speed-2") == [(2, "good"), (None, "bad/comm-lost"), (3, "good")]
    assert [record.message for record in caplog.records if record.levelname == "WARNING"] == [
        "link is down, reconnecting"
    ]


def test_command_is_rejected_on_listen_only_interface(
    on_can0: Callable[[Scenario], Received],
) -> None:
    async def scenario(driver: CanDriver, _p: ScriptedProtocol, can0: Interface, _s: Received) -> None:
        can0.state = msgspec.structs.replace(CAN0, is_listen_only=True)
        await until(lambda: can0.wires and driver.report(0).is_up)
        result = await driver.execute(command("pump", "speed", 1), lambda: None)
        assert (result.outcome.value, "is listen-only" in result.reason) == ("rejected", True)

    on_can0(scenario)


def test_kernel_filters_select_only_configured_frames(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(_d: CanDriver, _p: ScriptedProtocol, can0: Interface, _s: Received) -> None:
        await until(lambda: can0.wires)
        assert can0.filters is not None
        assert {identifier for identifier, _ in can0.filters} == {0x123, 0x124, 0x123 | EXTENDED}

    on_can0(scenario)


def test_scan_class_is_sampled_and_continuous_tags_update_immediately(
    on_can0: Callable[[Scenario], Received],
) -> None:
    async def scenario(driver: CanDriver, _p: ScriptedProtocol, can0: Interface, sink: Received) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        for number in range(200):
            can0.wires[0].send_frame(0x123, bytes([number, number]))
            can0.wires[0].send_frame(0x124, bytes([0, 1]))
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
        readings.accept((0,), (9,), 0, 2500)
        await asyncio.sleep(0.3)
        sink.is_full = False
        readings.event((0,), (3,), 0, 3000)
        await until(lambda: len([batch for batch in sink.batches if batch.kind is BatchKind.EVENT]) == 3)

    sink = on_can0(scenario)
    events = [batch for batch in sink.batches if batch.kind is BatchKind.EVENT]
    assert [(batch.values, batch.received_ns) for batch in events] == [
        ((1,), 1000),
        ((2,), 2000),
        ((3,), 3000),
    ]


def test_quality_marked_by_protocol_is_reported_promptly(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(
        driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, sink: Received
    ) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        can0.wires[0].send_frame(0x123, b"\x05\x06")
        await until(lambda: sink.last("speed-2") == (6, "good"))
        readings = protocol.host.readings["fan"]
        readings.mark((0,), q.UNCERTAIN | q.STALE)
        await until(lambda: sink.last("speed-2") == (6, "uncertain/stale"))
        readings.mark((0,), q.BAD | q.COMM_LOST)
        await until(lambda: sink.last("speed-2") == (None, "bad/comm-lost"))

    on_can0(scenario)


def test_controller_errors_appear_in_status(on_can0: Callable[[Scenario], Received]) -> None:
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


def test_random_identifiers_use_bounded_memory(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, _s: Received) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        frames = [struct.pack("=IB3x8s", number * 7 | EXTENDED, 8, bytes(8)) for number in range(20_000)]
        for number, frame in enumerate(frames):
            can0.wires[0].far.send(frame)
            if number % 100 == 0:
                await asyncio.sleep(0)
        await until(lambda: len(protocol.requested_identifiers) > 8192)
        assert len(driver._router._receivers) <= 8192

    on_can0(scenario)


def test_frames_are_described_as_text() -> None:
    database = read_dbc(
        "BU_: Pump\n"
        "BO_ 291 Pump: 8 Pump\n"
        ' SG_ Speed : 0|16@1+ (0.5,0) [0|0] "rpm" Vector__XXX\n'
        ' SG_ Mode : 16|8@1+ (1,0) [0|0] "" Vector__XXX\n',
        "pump.dbc",
    )
    describe_frame = FrameFormatter(lambda: database)
    assert describe_frame("received", 0x123, b"\x64\x00\x03") == (
        "640003",
        "0x123  Pump: Speed 50 rpm, Mode 3",
    )
    assert describe_frame("received", 0x124 | EXTENDED, b"\x01\x02") == ("0102", "0x00000124x  01 02")


def test_frames_are_captured_while_watched(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, _s: Received) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        driver.frames.watch(time.monotonic_ns(), 60_000_000_000)
        can0.wires[0].send_frame(0x123, b"\x01\x02")
        await until(lambda: protocol.seen)
        await driver.execute(command("pump", "speed", 7), lambda: None)
        captured, missed = driver.frames.read(0)
        assert [(frame.way, frame.text) for frame in captured] == [
            ("received", "0x123  01 02"),
            ("sent", "0x123  07"),
        ]
        assert missed == 0

    on_can0(scenario)


def test_a_row_of_good_values_does_not_hide_a_bad_one(on_can0: Callable[[Scenario], Received]) -> None:
    """The good values of one message are stored together."""

    async def scenario(
        driver: CanDriver, protocol: ScriptedProtocol, can0: Interface, sink: Received
    ) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        readings, columns = protocol.host.readings["pump"], (0, 1)
        for value in range(3):
            readings.accept(columns, (value, 1), 0, 1000)
        readings.accept((1,), (None,), q.BAD | q.INVALID, 1000)
        await until(lambda: sink.last("run") == (None, "bad/invalid"))
        readings.accept(columns, (7, 0), 0, 1000)
        await until(lambda: (sink.last("speed"), sink.last("run")) == ((7, "good"), (False, "good")))
        # the second signal is not in this frame
        readings.accept(columns, (8, None), (0, q.BAD | q.NOT_YET_READ), 1000)
        await until(lambda: sink.last("speed") == (8, "good"))
        assert sink.last("run") == (False, "good")
        readings.accept(columns, (9, 1), 0, 1000)
        await until(lambda: (sink.last("speed"), sink.last("run")) == ((9, "good"), (True, "good")))

    on_can0(scenario)


def test_loss_is_reported_later_if_storage_was_full(on_can0: Callable[[Scenario], Received]) -> None:
    async def scenario(driver: CanDriver, _p: ScriptedProtocol, can0: Interface, sink: Received) -> None:
        await until(lambda: can0.wires and driver.report(0).is_up)
        for identifier, data in ((0x123, b"\x01\x02"), (0x124, b"\0\1"), (0x123 | EXTENDED, b"\x05")):
            can0.wires[0].send_frame(identifier, data)
        await until(lambda: sink.last("level") == (5, "good") and sink.last("speed") == (1, "good"))
        sink.is_full = True
        can0.wires[0].send_frame(0x2000_0040, bytes(8))
        await until(lambda: len(can0.wires) == 2 and driver.report(0).is_up)
        can0.wires[1].send_frame(0x123, b"\x03\x04")
        await until(lambda: driver.report(0).devices and next(iter(driver.report(0).devices)).state == "ok")
        sink.is_full = False
        await until(lambda: sink.last("speed") == (3, "good"))
        await until(
            lambda: sink.last("level") == (None, "bad/comm-lost")
        )  # in another scan class, with no frame received since

    on_can0(scenario)


def test_command_is_verified_by_feedback_tag() -> None:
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
                write_command = command("pump", "wanted", 90.4)  # the signal holds integers
                doing = asyncio.create_task(driver.execute(write_command, lambda: sent.append(None)))
                await until(lambda: sent)
                for value in (10, 89, 91, 90):
                    assert not doing.done()
                    peer.send(can.Message(arbitration_id=0x123, is_extended_id=False, data=[value]))
                    await asyncio.sleep(0.02)
                result = await doing
        assert (result.outcome.value, result.value) == ("verified", 90)

    asyncio.run(main())


def test_next_frame_after_read_now_is_reported_immediately() -> None:
    async def main() -> None:
        sink = Received()
        site = SITE.replace("fast: 50ms", "fast: 1h")
        driver, _ = make(site.format(link="interface: virtual, channel: now"), sink)
        with can.Bus(interface="virtual", channel="now") as peer:

            def send_value(value: int) -> None:
                peer.send(can.Message(arbitration_id=0x123, is_extended_id=False, data=[value, value]))

            async with running(driver):
                await until(lambda: driver.report(0).is_up)
                peer.send(can.Message(arbitration_id=0x124, is_extended_id=False, data=[0, 1]))
                send_value(1)
                await until(lambda: sink.last("speed") == (1, "good"))
                send_value(2)
                await until(lambda: sink.last("speed-2") == (2, "good"))
                driver.read_now("pump")
                assert sink.last("speed") == (1, "good"), "no newer value was received"
                send_value(3)
                await until(lambda: sink.last("speed") == (3, "good"))

    asyncio.run(main())


def test_events_that_wait_for_storage_are_passed_on_at_a_stop(on_can0):
    async def scenario(driver, protocol, can0, sink):
        await until(lambda: can0.wires and driver.report(0).is_up)
        sink.is_blocked = lambda: True
        protocol.host.readings["fan"].event((0,), (2,), 0, 2000)
        assert not [batch for batch in sink.batches if batch.kind is BatchKind.EVENT]

    assert [batch.values for batch in on_can0(scenario).batches if batch.kind is BatchKind.EVENT] == [(2,)]
