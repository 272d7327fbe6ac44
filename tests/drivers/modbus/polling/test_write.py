"""Writes use the right function code, report an accurate outcome, and take priority over polls."""

from __future__ import annotations

import asyncio
import struct

import pytest

from drivers.modbus.polling.output import Output
from drivers.modbus.polling.write import WriteTarget
from drivers.modbus.wire.pdu import Table
from tests.drivers.modbus.rig import Plc, Request, Rig, compile_link_parts, driven, frame

SITE = """
links: {plc: {driver: modbus, host: 10.0.0.1, timeout: 500ms%s}}
scan: {normal: %s}
devices:
  d: {link: plc, unit: 1, %s tags: {%s}}
"""
VERIFIED = "write: {verify: readback, within: 1s}"


def written(device: str, tag: str, value: object, *, name: str = "t") -> list[bytes]:
    """Run one command, which must succeed, and return the write requests that it sends."""
    plc = Plc()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.5)
        result = await rig.command(f"d/{name}", value)  # type: ignore[arg-type]  # any value
        assert (result.outcome.value, result.reason) == ("sent", "")

    driven(SITE % ("", "1s", device, f"{name}: {{{tag}}}"), script, plc=plc)
    return plc.requests(5, 6, 15, 16, 22)


@pytest.mark.parametrize(
    ("device", "tag", "value", "requests"),
    [
        ("", "at: 'hr:4', type: uint16, write: {}", 513, ["06 0004 0201"]),
        ("", "at: 'hr:4', type: uint16, write: {}", 0, ["06 0004 0000"]),
        ("", "at: 'hr:4', type: int16, write: {}", -2, ["06 0004 fffe"]),
        ("write_function: multiple,", "at: 'hr:4', type: uint16, write: {}", 1, ["10 0004 0001 02 0001"]),
        ("", "at: 'hr:4', type: uint16, write: {function: multiple}", 1, ["10 0004 0001 02 0001"]),
        (
            "write_function: multiple,",
            "at: 'hr:4', type: uint16, write: {function: single}",
            1,
            ["06 0004 0001"],
        ),
        ("", "at: 'hr:4', type: float32, write: {}", 1.5, ["10 0004 0002 04 3fc00000"]),
        ("", "at: 'hr:4', type: float32, order: CDAB, write: {}", 1.5, ["10 0004 0002 04 00003fc0"]),
        ("", "at: 'hr:4', type: uint32, write: {}", 1, ["10 0004 0002 04 00000001"]),
        ("", "at: 'hr:4', type: float64, write: {}", 1.0, ["10 0004 0004 08 3ff0000000000000"]),
        ("", "at: 'co:4', write: {}", True, ["05 0004 ff00"]),
        ("", "at: 'co:4', write: {}", False, ["05 0004 0000"]),
        ("write_function: multiple,", "at: 'co:4', write: {}", True, ["0f 0004 0001 01 01"]),
        ("bit_write: mask,", "at: 'hr:4', bit: 3, write: {}", True, ["16 0004 fff7 0008"]),
        ("bit_write: mask,", "at: 'hr:4', bit: 3, write: {}", False, ["16 0004 fff7 0000"]),
        ("bit_write: mask,", "at: 'hr:4', bit: 3, order: BADC, write: {}", True, ["16 0004 f7ff 0800"]),
        ("bit_write: mask,", "at: 'hr:4', bit: 11, order: DCBA, write: {}", False, ["16 0004 fff7 0000"]),
        ("bit_write: rmw,", "at: 'hr:4', bit: 8, order: BADC, write: {}", False, ["06 0004 0006"]),
        ("bit_write: rmw,", "at: 'hr:4', bit: 3, write: {}", True, ["06 0004 000f"]),
        ("bit_write: rmw,", "at: 'hr:4', bit: 0, write: {}", False, ["06 0004 0006"]),
        (
            "bit_write: rmw, write_function: multiple,",
            "at: 'hr:4', bit: 3, write: {}",
            True,
            ["10 0004 0001 02 000f"],
        ),
    ],
)  # the registers hold 7; PDUs as in MODBUS Application Protocol Specification V1.1b3, clauses 6.5 to 6.16
def test_one_command_is_one_request_of_the_right_kind(
    device: str, tag: str, value: object, requests: list[str]
) -> None:
    assert written(device, tag, value) == [bytes.fromhex(request) for request in requests]


@pytest.mark.parametrize("order", ["ABCD", "CDAB", "BADC", "DCBA"])
@pytest.mark.parametrize("how", ["mask", "rmw"])
def test_the_bit_that_is_written_is_the_bit_that_is_read(order: str, how: str) -> None:
    plc = Plc()
    verified = []

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.5)
        for bit in range(16):
            result = await rig.command(f"d/b{bit}", not rig.shown.points[f"d/b{bit}"][0])
            verified.append(result.outcome.value)
        await asyncio.sleep(1.5)
        for bit in range(16):
            history = rig.shown.history_of(f"d/b{bit}")
            assert history[-1][1] is (not history[0][1])

    tags = ", ".join(f"b{bit}: {{at: 'hr:4', bit: {bit}, order: {order}, {VERIFIED}}}" for bit in range(16))
    driven(SITE % ("", "1s", f"bit_write: {how},", tags), script, plc=plc)
    assert verified == ["verified"] * 16
    assert plc.registers[1][4] == 0xFFFF ^ 7


def test_conflicting_tag_and_device_settings_fail_validation() -> None:
    parts = compile_link_parts(SITE % ("", "1s", "", "b: {at: 'hr:4', bit: 3, write: {}}"))
    (problem,) = parts.problems
    assert problem.path[-1] == "write"
    assert problem.found == "write for bit 3 of hr:4"
    assert "bit_write: mask (FC 22) or rmw" in problem.expected
    single = compile_link_parts(
        SITE % ("", "1s", "write_function: single,", "b: {at: 'hr:4', type: int32, write: {}}")
    )
    assert [error.found for error in single.problems] == [
        "write for 2 registers of a device with write_function: single"
    ]
    valid_site = SITE % (
        "",
        "1s",
        "write_function: single,",
        "b: {at: 'hr:4', type: int32, write: {function: multiple}}",
    )
    assert compile_link_parts(valid_site).problems == ()


def test_bit_write_without_mask_or_rmw_is_rejected_at_run_time() -> None:
    target = WriteTarget(
        unit=1,
        table=Table.HOLDING_REGISTERS,
        start=4,
        count=1,
        encode=lambda _value: b"\x01",
        decode=lambda data: data,
        mask=8,
        outputs=(Output(unit=1, table=Table.HOLDING_REGISTERS, start=4, count=1, mask=8),),
    )
    with pytest.raises(ValueError, match="expected bit_write: mask or rmw"):
        target.steps(True)


def run_command(
    value: object,
    *,
    reply: object = None,
    tag: str = "at: 'hr:0', type: uint16, write: {}",
    within_s: float = 5,
    device: str = "",
    delay_s: float = 0.0,
) -> tuple[str, str, object]:
    """Run one command and return its outcome, reason and read-back value."""
    plc = Plc()
    plc.delay_s = delay_s
    results = []

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.5)
        if reply is not None:
            plc.reply = reply  # type: ignore[assignment]  # a function of device and request
        result = await rig.command("d/t", value, within_s=within_s)  # type: ignore[arg-type]  # any value
        results.append((result.outcome.value, result.reason, result.value))

    driven(SITE % ("", "1s", device, f"t: {{{tag}}}"), script, plc=plc)
    return results[0]


def refusing(code: int) -> object:
    def reply(device: Plc, request: Request) -> bytes:
        if request[2][0] in {5, 6, 15, 16, 22}:
            return frame(request[0], 1, bytes((request[2][0] | 0x80, code)))
        return Plc.normal_response(device, request)

    return reply


@pytest.mark.parametrize("code", [1, 2, 3, 6, 10])
def test_exception_response_rejects_the_write_with_its_meaning(code: int) -> None:
    outcome, reason, _value = run_command(1, reply=refusing(code))
    assert outcome == "rejected"
    assert reason.startswith(f"exception {code} (")


@pytest.mark.parametrize(
    ("device", "tag", "value", "way_out"),
    [
        ("", "at: 'hr:0', type: uint16", 1, "set write_function: multiple"),
        ("write_function: multiple,", "at: 'hr:0', type: uint16", 1, "set write_function: auto"),
        ("", "at: 'hr:0', type: uint32", 1, ""),  # there is no other function for two registers
        ("", "at: 'co:0'", True, "set write_function: multiple"),
        ("bit_write: mask,", "at: 'hr:4', bit: 3", True, "set bit_write: rmw"),
    ],
)
def test_illegal_function_suggests_an_alternative_setting(
    device: str, tag: str, value: object, way_out: str
) -> None:
    outcome, reason, _value = run_command(value, reply=refusing(1), tag=f"{tag}, write: {{}}", device=device)
    assert outcome == "rejected"
    assert reason.startswith("exception 1 (illegal function")
    assert reason.partition("; ")[2].startswith(way_out)
    assert bool(way_out) is (";" in reason)


@pytest.mark.parametrize("code", [4, 5, 11])
def test_exception_that_may_follow_execution_has_unknown_outcome(code: int) -> None:
    outcome, reason, _value = run_command(1, reply=refusing(code))
    assert outcome == "unknown"
    assert reason.startswith(f"exception {code} (")


def test_timed_out_write_is_unknown_and_not_retried() -> None:
    plc = Plc()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.5)
        plc.silent = {1}
        result = await rig.command("d/t", 5)
        assert (result.outcome.value, result.reason) == ("unknown", "sent, but the response timed out")
        plc.silent = set()
        await asyncio.sleep(60)
        assert len(plc.requests(6)) == 1

    driven(SITE % ("", "1s", "", "t: {at: 'hr:0', type: uint16, write: {}}"), script, plc=plc)


def test_write_queued_past_its_deadline_expires_and_is_never_sent() -> None:
    plc = Plc()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.5)
        plc.silent = {1}
        await asyncio.sleep(0.55)  # a read is in flight and will time out
        result = await rig.command("d/t", 5, within_s=0.1)
        assert (result.outcome.value, result.reason) == (
            "expired",
            "the command expired while queued for the link",
        )
        plc.silent = set()
        await asyncio.sleep(60)
        assert plc.requests(6) == []

    driven(SITE % ("", "1s", "", "t: {at: 'hr:0', type: uint16, write: {}}"), script, plc=plc)


def test_link_loss_after_sending_has_unknown_outcome() -> None:
    def reset(device: Plc, request: Request) -> bytes:
        asyncio.get_running_loop().call_soon(device.network.wire.reset)
        return b""

    assert run_command(1, reply=reset)[:2] == (
        "unknown",
        "sent, but the link went down before the response arrived",
    )


def test_write_is_rejected_immediately_while_link_is_down() -> None:
    plc = Plc()
    plc.network.is_listening = False

    async def script(rig: Rig) -> None:
        await asyncio.sleep(5.5)
        result = await rig.command("d/t", 5)
        assert result.outcome.value == "rejected"
        assert result.reason == "link plc is down: connection refused: nothing is listening on that port"
        plc.network.is_listening = True
        await asyncio.sleep(60)
        assert plc.requests(6) == []
        read_only = await rig.command("d/r", 5)
        assert (read_only.outcome.value, read_only.reason) == ("rejected", "d/r is not writable")

    tags = "t: {at: 'hr:0', type: uint16, write: {}}, r: {at: 'hr:1', type: uint16}"
    driven(SITE % ("", "1s", "", tags), script, plc=plc)


def test_unexpected_response_to_a_write_has_unknown_outcome() -> None:
    def wrong_reply(device: Plc, request: Request) -> bytes:
        return frame(request[0], 1, request[2][:-1] + b"\x63")

    outcome, reason, _value = run_command(1, reply=wrong_reply)
    assert outcome == "unknown"
    assert "unexpected response: found unit 1, 5 bytes 06 00 00 00 63, expected unit 1, 5 bytes" in reason


@pytest.mark.parametrize("value", [70_000, -1, 1.5, "full", None])
def test_value_that_does_not_fit_is_rejected_and_not_sent(value: object) -> None:
    outcome, reason, _value = run_command(value)
    assert outcome == "rejected"
    assert "expected" in reason


# --- read back ----------------------------------------------------------------------------------------------


def test_matching_read_back_is_verified_after_sent_is_reported() -> None:
    events: list[str] = []

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.5)
        result = await rig.command("d/t", 12.5, on_sent=lambda: events.append("sent"))
        assert (result.outcome.value, result.value, events) == ("verified", 12.5, ["sent"])

    driven(SITE % ("", "1s", "", f"t: {{at: 'hr:0', type: float32, {VERIFIED}}}"), script)


def test_slow_device_is_read_back_until_the_value_matches() -> None:
    def slow(device: Plc, request: Request) -> bytes:
        if request[2][0] == 6:
            address_and_value = struct.unpack(">HH", request[2][1:])
            asyncio.get_running_loop().call_later(0.4, device.registers[1].__setitem__, *address_and_value)
            return frame(*request)
        return Plc.normal_response(device, request)

    assert run_command(9, reply=slow, tag=f"at: 'hr:0', type: uint16, {VERIFIED}") == ("verified", "", 9)


def test_read_back_mismatch_is_unknown_and_reports_both_values() -> None:
    def forgets(device: Plc, request: Request) -> bytes:
        return frame(*request) if request[2][0] == 6 else Plc.normal_response(device, request)

    assert run_command(9, reply=forgets, tag=f"at: 'hr:0', type: uint16, {VERIFIED}") == (
        "unknown",
        "confirmed by the device, but the read-back is 7, expected 9",
        7,
    )


def test_failed_read_back_has_unknown_outcome() -> None:
    def write_only(device: Plc, request: Request) -> bytes:
        if request[2][0] == 6:
            return frame(*request)
        return frame(request[0], 1, bytes((request[2][0] | 0x80, 4)))

    outcome, reason, value = run_command(9, reply=write_only, tag=f"at: 'hr:0', type: uint16, {VERIFIED}")
    assert (outcome, value) == ("unknown", None)
    assert reason.startswith("confirmed by the device, but the read-back failed: exception 4")


@pytest.mark.parametrize("how", ["mask", "rmw"])
@pytest.mark.parametrize("value", [True, False])
def test_a_bit_is_verified_by_that_bit_alone(how: str, value: bool) -> None:
    tag = f"at: 'hr:0', bit: 1, {VERIFIED}"
    assert run_command(value, tag=tag, device=f"bit_write: {how},") == ("verified", "", value)


def test_failed_read_in_rmw_rejects_and_writes_nothing() -> None:
    plc = Plc()

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.5)
        plc.silent = {1}
        result = await rig.command("d/t", True)
        assert result.outcome.value == "rejected"
        assert (
            result.reason == "cannot read the register before changing it: sent, but the response timed out"
        )
        assert plc.requests(6, 16) == []

    driven(SITE % ("", "1s", "bit_write: rmw,", "t: {at: 'hr:0', bit: 1, write: {}}"), script, plc=plc)


def test_two_bits_of_one_register_written_at_once_are_both_written() -> None:
    plc = Plc()
    plc.delay_s = 0.02
    tags = "t: {at: 'hr:0', bit: 14, write: {}}, u: {at: 'hr:0', bit: 15, write: {}}"
    tags += ", w: {at: 'hr:0', type: uint16, write: {}}"

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.5)
        for register in (7, 0xC007):
            is_on = register == 7
            results = await asyncio.gather(rig.command("d/t", is_on), rig.command("d/u", is_on))
            assert [result.outcome.value for result in results] == ["sent", "sent"]
            assert plc.registers[1][0] == (0xC007 if is_on else 7)
        await asyncio.gather(rig.command("d/t", True), rig.command("d/w", 0), rig.command("d/u", True))
        assert plc.registers[1][0] == 0x8000  # in the order in which they were issued

    driven(SITE % (", max_in_flight: 4", "1s", "bit_write: rmw,", tags), script, plc=plc)


# --- before polls -------------------------------------------------------------------------------------------


@pytest.mark.parametrize("depth", [1, 4])
def test_command_waits_only_for_requests_in_flight(depth: int) -> None:
    plc = Plc(count=1000)
    plc.delay_s = 0.01
    many = "".join(f", b{n}: {{at: 'hr:{n * 20}', type: uint16}}" for n in range(1, 40))
    tags = "t: {at: 'hr:0', type: uint16, write: {}}" + many

    async def script(rig: Rig) -> None:
        for number in range(20):
            await asyncio.sleep(0.1007 + number * 0.0011)
            before = len(plc.asked)
            result = await rig.command("d/t", number)
            assert result.outcome.value == "sent"
            position = next(n for n, (_at, _unit, pdu) in enumerate(plc.asked[before:]) if pdu[0] == 6)
            assert position == 0  # the very next request on the wire

    driven(SITE % (f", max_in_flight: {depth}", "continuous", "", tags), script, plc=plc)


def test_commands_beyond_the_queue_limit_are_rejected() -> None:
    plc = Plc()
    plc.delay_s = 0.4

    async def script(rig: Rig) -> None:
        await asyncio.sleep(0.6)
        results = await asyncio.gather(*(rig.command("d/t", 1, within_s=1) for _ in range(300)))
        outcomes = [result.outcome.value for result in results]
        assert outcomes.count("rejected") >= 40
        assert "the queue of link plc is full (256 requests)" in {result.reason for result in results}
        assert set(outcomes) == {"sent", "expired", "rejected"}

    driven(SITE % ("", "1s", "", "t: {at: 'hr:0', type: uint16, write: {}}"), script, plc=plc)


SCALED = "at: 'hr:20', type: int16, scale: {power: 'hr:22'}, write: {min: 0, max: 200, verify: readback}"


@pytest.mark.parametrize(("factor", "value", "raw"), [(-2, 50.25, 5025), (0, 7, 7), (1, 120, 12)])
def test_write_uses_the_scale_factor_read_from_the_device(factor: int, value: float, raw: int) -> None:
    registers: dict[int, int] = {}

    def reply(device: Plc, request: Request) -> bytes:
        device.registers[1][22] = factor & 0xFFFF
        registers.update(device.registers[1])
        response = Plc.normal_response(device, request)
        registers.update(device.registers[1])
        return response

    assert run_command(value, tag=SCALED, reply=reply) == ("verified", "", value)
    assert registers[20] == raw


def test_invalid_or_unreadable_scale_factor_writes_nothing() -> None:
    written = []

    def reply(device: Plc, request: Request) -> bytes:
        device.registers[1][22] = 0x8000
        if request[2][0] in {6, 16}:
            written.append(request)
        return Plc.normal_response(device, request)

    outcome, reason, _value = run_command(5, tag=SCALED, reply=reply)
    assert (outcome, reason) == (
        "rejected",
        "the scale factor is 0x8000, which is not an exponent from -10 to 10",
    )

    def refuses(device: Plc, request: Request) -> bytes:
        if request[2] == bytes.fromhex("0300160001"):
            return frame(request[0], 1, b"\x83\x04")
        return reply(device, request)

    outcome, reason, _value = run_command(5, tag=SCALED, reply=refuses)
    assert outcome == "rejected"
    assert reason.startswith("cannot read the scale factor: exception 4")
    outcome, reason, _value = run_command(5000, tag=SCALED, reply=reply)
    assert outcome == "rejected"
    assert written == []
