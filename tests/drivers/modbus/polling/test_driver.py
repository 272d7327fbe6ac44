"""The driver never publishes a false value or stalls when devices are absent, slow or faulty."""

from __future__ import annotations

import asyncio
import struct
from itertools import pairwise

import pytest

from gateway.aio.tasks.supervisor import Supervisor
from gateway.core.errors import InvariantError
from tests.drivers.modbus.driver_rig import LOST, MAP
from tests.drivers.modbus.rig import Plc, Request, Rig, driven, frame
from tests.support.virtual_time import now_ns

ONE = """
links: {plc: {driver: modbus, host: 10.0.0.1, timeout: 500ms, attempts: 3, reconnect: {min: 1s, max: 10s}}}
scan: {normal: 1s, slow: 1h}
devices:
  d:
    link: plc
    unit: 1
    tags:
      a: {at: "hr:0", type: uint16}
      b: {at: "hr:1", type: int32}
      s: {at: "hr:10", type: uint16, scan: slow}
"""


# --- connecting ---


def test_unreachable_host_is_reported_once_and_fully_read_on_recovery() -> None:
    plc = Plc()
    plc.network.is_listening = False

    async def script(rig: Rig) -> None:
        await asyncio.sleep(30)
        assert rig.shown.points == {"d/a": LOST, "d/b": LOST, "d/s": LOST}
        assert len(rig.shown.batches) == 2  # one for each scan class, not one for each second
        assert "nothing is listening on that port" in rig.driver.offline_reason("d")
        plc.network.is_listening = True
        await asyncio.sleep(11)
        assert rig.shown.points == {"d/a": (7, "good"), "d/b": (7 << 16 | 7, "good"), "d/s": (7, "good")}
        assert rig.driver.offline_reason("d") == ""

    driven(ONE, script, plc=plc)


@pytest.mark.slow
def test_no_bad_values_while_connecting_and_slow_scans_start_immediately() -> None:
    plc = Plc()
    plc.network.is_reachable = False

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.9)  # still connecting; scan slots have passed
        assert rig.shown.batches == []
        assert rig.driver.offline_reason("d") == "the link is not open yet"
        plc.network.is_reachable = True
        await asyncio.sleep(3)
        first = {point: texts[0][2] for point in ("d/a", "d/s") if (texts := rig.shown.history_of(point))}
        assert first == {"d/a": "bad/comm-lost", "d/s": "bad/comm-lost"}  # the attempt took longer than 1 s
        assert rig.shown.points["d/s"] == (7, "good")

    driven(ONE, script, plc=plc)

    async def quick(rig: Rig) -> None:
        await asyncio.sleep(3000)
        assert [text for _at, _value, text in rig.shown.history_of("d/s")] == ["good"]
        assert {text for _at, _value, text in rig.shown.history_of("d/a")} == {"good"}

    driven(ONE, quick)


def test_lost_link_turns_everything_bad_and_reconnect_reads_everything() -> None:
    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        rig.plc.network.is_listening = False
        rig.plc.network.wire.reset()
        await asyncio.sleep(0.001)
        assert set(rig.shown.points.values()) == {LOST}
        count = len(rig.shown.batches)
        await asyncio.sleep(20)
        assert len(rig.shown.batches) == count  # once
        (device,) = rig.driver.devices.values()
        assert device.reason == "connection refused: nothing is listening on that port"
        rig.plc.network.is_listening = True
        await asyncio.sleep(11)
        assert rig.shown.points["d/s"] == (7, "good")
        assert [(device.reason, device.state) for device in rig.driver.devices.values()] == [("", "ok")]

    driven(ONE, script)


def test_stop_does_not_change_quality() -> None:
    """Stop with requests in flight and more queued."""

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        rig.plc.delay_s = 0.3
        await asyncio.sleep(0.6)
        assert rig.plc.under_way
        count = len(rig.shown.batches)
        rig.task.cancel()
        await asyncio.wait([rig.task])
        assert len(rig.shown.batches) == count
        assert rig.shown.points["d/a"] == (7, "good")

    two_blocks = ONE.replace("int32}", 'int32}\n      z: {at: "hr:100", type: uint16}')
    driven(two_blocks, script)


# --- responses ---


@pytest.mark.parametrize("size", [1, 2, 6, 7, 8, 50], ids=lambda size: f"{size} bytes")
def test_fragmented_response_is_read_correctly(size: int) -> None:
    plc = Plc()
    plc.registers[1][0] = 4711
    plc.pieces = lambda data: [data[at : at + size] for at in range(0, len(data), size)]

    async def script(rig: Rig) -> None:
        await asyncio.sleep(3)
        assert rig.shown.points["d/a"] == (4711, "good")
        assert rig.driver.session.counters.timeouts == 0

    driven(ONE, script, plc=plc)


@pytest.mark.parametrize("is_rest_sent", [True, False], ids=["rest comes late", "rest never comes"])
def test_partial_frame_gives_no_value(is_rest_sent: bool) -> None:
    """The remainder must not match a later request.

    If it never comes, the stream is out of sync and is dropped.
    """
    plc = Plc()
    rest: list[bytes] = []

    def half(device: Plc, request: Request) -> bytes:
        response = Plc.normal_response(device, request)
        if len(device.asked) == 1:
            rest.append(response[10:])
            return response[:10]
        return (rest.pop() if rest and is_rest_sent else b"") + response

    plc.reply = half

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.45)
        assert rig.shown.batches == []
        rig.plc.registers[1][0] = 8  # the partial frame contains 7
        await asyncio.sleep(10)
        counters = rig.driver.session.counters
        assert (counters.timeouts, counters.late, counters.garbage) == (1, 1, 0 if is_rest_sent else 1)
        assert rig.shown.points["d/a"] == (8, "good")
        assert {value for _at, value, text in rig.shown.history_of("d/a") if text == "good"} == {8}

    driven(ONE, script, plc=plc)


def test_late_response_is_dropped_counted_and_never_mismatched() -> None:
    plc = Plc()

    def late(device: Plc, request: Request) -> bytes:
        if len(device.asked) == 1:
            device.network.wire.feed_later(
                frame(request[0], 1, b"\x03\x06" + struct.pack(">3H", 666, 666, 666)), 0.8
            )
            return b""
        return Plc.normal_response(device, request)

    plc.reply = late
    plc.delay_s = 0.35  # the second request is pending when the first response arrives

    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        assert rig.driver.session.counters.late == 1
        assert {value for _at, value, text in rig.shown.history_of("d/a") if text == "good"} == {7}
        assert 666 not in {value for _at, _point, value, _text in rig.shown.history}

    driven(ONE, script, plc=plc)


BAD_RESPONSES = {
    "wrong unit": (
        lambda t, u, pdu: frame(t, u + 1, pdu),
        "unexpected response: found unit 2, 8 bytes 03 06 00 07 00 07 00 07, expected unit 1, 8 bytes",
    ),
    "wrong transaction": (
        lambda t, u, pdu: frame(t ^ 0x8000, u, pdu),
        "unexpected response: found transaction id 32",
    ),
    "wrong function": (
        lambda t, u, pdu: frame(t, u, b"\x04" + pdu[1:]),
        "unexpected response: found unit 1, 4 bytes 04",
    ),
    "too short": (lambda t, u, pdu: frame(t, u, pdu[:-2]), "unexpected response: found unit 1, 2 bytes"),
    "too long": (lambda t, u, pdu: frame(t, u, pdu + b"\0\0"), "unexpected response: found unit 1, 6 bytes"),
    "garbage": (
        lambda t, u, pdu: b"HTTP/1.1 400 Bad Request\r\n\r\n",
        "found protocol identifier 0x5450, expected 0x0000; the peer is not using Modbus TCP on this port",
    ),
    "silence": (lambda t, u, pdu: b"", "no response within 500 ms"),
}


@pytest.mark.parametrize("how", list(BAD_RESPONSES))
def test_invalid_responses_turn_device_bad_with_a_reason_until_it_recovers(how: str) -> None:
    corrupt, reason = BAD_RESPONSES[how]
    plc = Plc()
    plc.reply = lambda device, request: corrupt(
        request[0], request[1], device.respond(request[1], request[2])
    )

    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        assert set(rig.shown.points.values()) == {LOST}
        (device,) = rig.driver.devices.values()
        assert reason in device.reason
        assert device.failure_count >= 3 or how == "garbage"
        plc.reply = Plc.normal_response
        await asyncio.sleep(61)
        assert rig.shown.points["d/a"] == (7, "good")
        assert rig.shown.points["d/s"] == (7, "good")
        assert (device.reason, device.state) == ("", "ok")

    driven(ONE, script, plc=plc)


def test_reset_during_response_loses_no_value_if_reconnect_works() -> None:
    plc = Plc()

    def cut(device: Plc, request: Request) -> bytes:
        if len(device.asked) == 4:
            device.network.wire.feed(Plc.normal_response(device, request)[:10])
            asyncio.get_running_loop().call_soon(device.network.wire.reset)
            return b""
        return Plc.normal_response(device, request)

    plc.reply = cut

    async def script(rig: Rig) -> None:
        await asyncio.sleep(10)
        assert len(plc.network.wires) == 2
        assert {(value, text) for _at, value, text in rig.shown.history_of("d/a")} == {(7, "good")}

    driven(ONE, script, plc=plc)


def test_responses_before_garbage_are_counted() -> None:
    plc = Plc()

    def respond_with_garbage(device: Plc, request: Request) -> bytes:
        return Plc.normal_response(device, request) + b"\xff" * 20

    plc.reply = respond_with_garbage

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.2)
        counters = rig.driver.session.counters
        assert (counters.answers, counters.garbage) == (1, 1)
        assert rig.shown.points["d/a"] == LOST  # the link is now reported as down

    driven(ONE, script, plc=plc)


@pytest.mark.slow
def test_no_request_is_sent_after_the_link_is_lost() -> None:
    """Scans are running and commands are queued at the moment of the loss."""
    plc = Plc()
    plc.delay_s = 0.2
    text = ONE.replace("1s, slow", "continuous, slow").replace("type: uint16}", "type: uint16, write: {}}", 1)

    async def script(rig: Rig) -> None:
        for _ in range(20):
            await asyncio.sleep(0.35)
            commands = [asyncio.ensure_future(rig.command("d/a", number)) for number in range(3)]
            await asyncio.sleep(0)
            plc.network.is_listening = False
            plc.network.wire.reset()
            await asyncio.sleep(0.001)
            assert rig.driver.session.capacity() == 1
            assert rig.driver.session.to_send(now_ns()) == []
            reasons = [(result.outcome.value, result.reason) for result in await asyncio.gather(*commands)]
            assert ("rejected", "the link went down before the command was sent") in reasons
            assert len(reasons) == 3
            plc.network.is_listening = True
            await asyncio.sleep(11)

    driven(text, script, plc=plc)


@pytest.mark.parametrize("code", [2, 6], ids=["refused", "busy"])
def test_exception_response_followed_by_link_loss_leaves_no_requests(code: int) -> None:
    plc = Plc()

    def refuse_and_garbage(device: Plc, request: Request) -> bytes:
        return frame(request[0], 1, bytes((request[2][0] | 0x80, code))) + b"\xff" * 20

    plc.reply = refuse_and_garbage

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.2)
        assert rig.driver.session.to_send(now_ns()) == []
        assert rig.driver.session.capacity() == 1
        assert not rig.driver._queue.drain_reads()
        assert set(rig.shown.points.values()) == {LOST}
        plc.reply = Plc.normal_response
        await asyncio.sleep(12)
        assert set(rig.shown.points.values()) == {(7, "good"), (7 << 16 | 7, "good")}

    driven(ONE, script, plc=plc)


# --- several devices on a wire ------------------------------------------------------------------------------

SEVERAL = """
links: {plc: {driver: modbus, host: 10.0.0.1, timeout: 200ms, attempts: 2}}
scan: {normal: 1s, slow: 10m}
templates:
  t: {tags: {v: {at: "hr:0", type: uint16}, s: {at: "hr:50", type: uint16, scan: slow}}}
devices:
  d1: {link: plc, unit: 1, use: t}
  d2: {link: plc, unit: 2, use: t, demote: {after: 3, retry: 30s}}
  d3: {link: plc, unit: 3, use: t}
"""


def test_demoted_device_does_not_delay_the_others() -> None:
    plc = Plc(1, 2, 3)

    async def script(rig: Rig) -> None:
        await asyncio.sleep(10.5)
        plc.silent = {2}
        await asyncio.sleep(60)
        for unit in (1, 3):
            late = [(at - plc.times(unit)[0]) % 1000 for at in plc.times(unit) if at > 15_000]
            assert len([at for at in plc.times(unit) if 15_500 <= at < 65_500]) == 50
            assert sum(1 for wait in late if wait) <= 4  # only while the dead device is retried, once in 30 s
        assert rig.shown.points["d2/v"] == LOST
        assert rig.shown.points["d2/s"] == LOST  # an old value must not stay good
        assert rig.shown.points["d1/v"] == rig.shown.points["d3/v"] == (7, "good")
        device = rig.driver.devices["d2"]
        assert device.state == "demoted"
        assert device.reason == "no response within 200 ms"
        assert rig.driver.offline_reason("d2") == device.reason
        tries = [at for at in plc.times(2) if at > 12_500]
        gaps = [later - sooner for sooner, later in pairwise(tries)]
        assert all(30_000 <= gap <= 31_300 for gap in gaps), gaps
        plc.silent = set()
        await asyncio.sleep(32)
        assert rig.shown.points["d2/v"] == rig.shown.points["d2/s"] == (7, "good")
        assert (device.state, device.reason) == ("ok", "")

    driven(SEVERAL, script, plc=plc)


def test_timeouts_of_parallel_requests_count_as_one_failure() -> None:
    tags = ", ".join(f"t{n}: {{at: 'hr:{n * 20}', type: uint16}}" for n in range(8))
    text = MAP % (8, tags)
    plc = Plc()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        assert plc.under_way_max == 8
        plc.silent = {1}
        await asyncio.sleep(0.75)  # one round of timeouts
        assert rig.driver.devices["d"].state != "demoted"
        plc.silent = set()
        await asyncio.sleep(2)
        assert set(rig.shown.points.values()) == {(7, "good")}
        plc.silent = {1}
        await asyncio.sleep(3)
        assert rig.driver.devices["d"].state == "demoted"

    driven(text, script, plc=plc)


def test_failed_slow_scan_is_retried_before_its_next_slot() -> None:
    plc = Plc(1, 2, 3)
    plc.silent = {2}

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5)
        assert rig.shown.points["d2/s"] == LOST
        plc.silent = set()
        await asyncio.sleep(35)
        assert rig.shown.points["d2/s"] == (7, "good")

    driven(SEVERAL, script, plc=plc)


# --- internal errors ---


@pytest.mark.parametrize("where", ["answer", "timer"])
def test_crashed_driver_restarts_and_reads_everything(where: str) -> None:
    async def script(rig: Rig) -> None:
        rig.task.cancel()
        await asyncio.wait([rig.task])
        async with Supervisor() as supervisor:
            supervisor.spawn("link plc", rig.driver.run)
            await asyncio.sleep(3.5)
            if where == "answer":
                rig.shown.fault = ZeroDivisionError("sink")
                await asyncio.sleep(1)
                rig.shown.fault = None
            else:
                rig.driver.scanning.schedule.due = None  # type: ignore[assignment,method-assign]  # a fault of ours
            await asyncio.sleep(1)
            crashes = dict(supervisor.crashes)
            assert crashes["link plc"] in {1, 2}
            await asyncio.sleep(10)
            assert rig.shown.points == {"d/a": (7, "good"), "d/b": (7 << 16 | 7, "good"), "d/s": (7, "good")}
            count = len(rig.shown.batches)
            await asyncio.sleep(10)
            assert len(rig.shown.batches) - count == 10
            assert supervisor.crashes == crashes

    driven(ONE, script)


def test_pending_commands_get_a_result_when_the_driver_crashes() -> None:
    plc = Plc()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(1.5)
        plc.silent = {1}
        under_way = asyncio.ensure_future(rig.command("d/a", 1))
        waiting = asyncio.ensure_future(rig.command("d/a", 2))
        await asyncio.sleep(0.01)
        rig.driver.endpoint.fail(ZeroDivisionError("somewhere"))
        results = [result.outcome.value for result in await asyncio.gather(under_way, waiting)]
        assert results == ["unknown", "rejected"]
        with pytest.raises(ZeroDivisionError):
            await rig.task

    with pytest.raises(ZeroDivisionError):
        driven(ONE.replace("type: uint16}", "type: uint16, write: {}}", 1), script, plc=plc)


def test_invariant_error_ends_the_task_group() -> None:
    async def script(rig: Rig) -> None:
        rig.task.cancel()
        await asyncio.wait([rig.task])
        async with Supervisor() as supervisor:
            supervisor.spawn("link plc", rig.driver.run)
            await asyncio.sleep(3.5)
            rig.shown.fault = InvariantError("the same number twice")
            await asyncio.sleep(3600)

    with pytest.raises(ExceptionGroup) as caught:
        driven(ONE, script)
    assert caught.group_contains(InvariantError)
