"""Building a Modbus server from its configuration: validation, writes and identification."""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from ipaddress import ip_network
from pathlib import Path
from typing import Any

import pytest

from drivers.modbus.assemble_server import make_server
from drivers.modbus.serving.server import WRITES_MAX, Client, Permission
from drivers.modbus.wire import mbap
from drivers.modbus.wire.line_server_session import LineServerSession
from gateway.aio.clock import SystemClock
from gateway.aio.server.listener import EvictionPolicy, Limits
from gateway.config.load import ConfigErrors, load
from gateway.core.command import CommandResult, Outcome, PartResult, RejectionCause
from gateway.core.point import Value
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.address_table import address_table
from gateway.pipeline.plan.compiled import CompiledSite, compile_site
from gateway.pipeline.plan.estimates.costs import server_lines
from tests.config.kinds import kinds
from tests.support.declared_limits import reaches

SITE = """
version: 1
gateway: {name: g}
links:
  plc: {driver: modbus, host: 10.0.0.1}
  hmi: {driver: modbus, role: server, %s}
devices:
  d:
    link: plc
    unit: 1
    defaults: {scan: normal}
    tags:
      n: {at: "hr:0", type: uint16, write: {max: %s}}
      x: {at: "hr:1", type: float32}
      name: {at: "hr:10", type: string, length: 8}
      clock: {at: "hr:20", type: unix32}
      run: {at: "co:0", write: {}}
      m: {at: "hr:30", type: uint16, write: {}}
      b{n}: {at: "co:100", write: {}, repeat: {count: 80, stride: 1, first: 0}}
expose:
  - link: hmi
    unit: %s
    points:
      %s
"""
TCP = "listen: 127.0.0.1:0"
N = "d/n: {at: 'hr:0', type: uint16, write: true}"


def compile_config(
    folder: Path, points: str = N, *, link: str = TCP, unit: int = 1, high: int = 10
) -> CompiledSite:
    (folder / "gateway.yaml").write_text(SITE % (link, high, unit, points))
    return compile_site(load(folder, kinds()))


def problems(folder: Path, points: str = N, *, link: str = TCP, unit: int = 1) -> str:
    try:
        result = compile_config(folder, points, link=link, unit=unit)
    except ConfigErrors as errors:
        return str(errors)
    return str(result.servers["hmi"].problems)


@pytest.mark.parametrize(
    ("points", "link", "found"),
    [
        (N, TCP, ""),
        ("d/x: {at: 'hr:0', type: float32, scale: {table: [[0, 0], [10, 100]]}}", TCP, ""),
        ("d/name: {at: 'hr:0', type: string, length: 12}", TCP, ""),
        ("d/clock: {at: 'hr:0', type: unix32}", TCP, ""),
        ("d/run: {at: 'hr:0', bit: 3, type: bool}", TCP, ""),
        (N, "transport: udp, listen: 127.0.0.1:0", ""),
        (N, "transport: udp, listen: 127.0.0.1:0, full: refuse", "full with transport: udp"),
        (N, "transport: udp, listen: 127.0.0.1:0, roles: {a: read}", "roles with transport: udp"),
        (N, "transport: tls, listen: 127.0.0.1:0", "no 'ca'"),
        (N, "transport: rtu", "no 'port'"),
        ("d/n: {at: 'hr:0', type: uint16, bad: {value: 70000}}", TCP, "70000"),
        ("d/n: {at: 'hr:0', type: uint16, bad: {value: 1.5}}", TCP, "found the number 1.5"),
        ("d/n: {at: 'hr:0', type: int16, bad: {value: 0x8000}}", TCP, ""),
        ("d/x: {at: 'hr:0', type: float32, bad: {value: .inf}}", TCP, "found the number inf"),
        ("d/n: {at: 'hr:0', type: bcd16, bad: {value: 12345}}", TCP, "12345"),
        ("d/run: {at: 'hr:0', bit: 3, bad: {value: 1}}", TCP, "a value with type bool"),
        ("d/n: {at: 'hr:0', type: uint16, bad: hold}", TCP, "hold without quality"),
        ("d/x: {at: 'hr:0', type: uint16}", TCP, "a float, as uint16"),
        ("d/x: {at: 'hr:0', type: uint16}", TCP, "scale: 1 rounds"),
        ("d/x: {at: 'hr:0', type: uint16, scale: 1}", TCP, ""),
        ("d/x: {at: 'hr:0', type: uint16, scale: 10}", TCP, ""),
        ("d/run: {at: 'hr:0', type: uint16}", TCP, "a bool, as uint16"),
        ("d/x: {at: 'hr:0', type: float32, write: true}", TCP, "read-only"),
        ("d/run: {at: 'hr:0', bit: 1, write: true, command_only: true}", TCP, "command_only for bit 1"),
        (
            "d/n: {at: 'hr:0', type: uint16, write: true, command_only: true, quality: 'hr:1'}",
            TCP,
            "no quality",
        ),
        ("d/gone: {at: 'hr:0', type: float32}", TCP, "no tag matches"),
    ],
)
def test_valid_and_invalid_server_configurations(points: str, link: str, found: str, tmp_path: Path) -> None:
    errors = problems(tmp_path, points, link=link)
    assert (found in errors) if found else (errors == "()"), errors


def test_serial_line_allows_units_1_to_247(tmp_path: Path) -> None:
    link = "transport: rtu, port: /dev/ttyS9, serial: 9600-8E1"
    for unit in (0, 248, 255):
        assert "1 to 247" in problems(tmp_path, link=link, unit=unit)
    assert problems(tmp_path, link=link, unit=247) == "()"
    assert problems(tmp_path, unit=0) == problems(tmp_path, unit=255) == "()", "a network has all of them"


def test_the_plan_names_each_server(tmp_path: Path) -> None:
    assert server_lines(compile_config(tmp_path, link="listen: 0.0.0.0:1502", unit=7)) == [
        "server hmi (0.0.0.0:1502): unit 7 with 1 tags"
    ]


class FakeCommandService:
    """A fake gatekeeper with scripted command outcomes and device status."""

    def __init__(self, *outcomes: Outcome, offline: str = "", cause: RejectionCause | None = None) -> None:
        self.outcomes = list(outcomes)
        self.cause = cause
        self.offline = offline
        self.commands: list[tuple[str, Value, str]] = []

    def offline_reason(self, device: str) -> str:
        return self.offline

    async def command(
        self, device: str, tag: str, value: Value, *, issuer: str, selection: str = ""
    ) -> CommandResult:
        assert not selection
        self.commands.append((f"{device}/{tag}", value, issuer))
        outcome = self.outcomes.pop(0) if self.outcomes else Outcome.SENT
        return CommandResult(id="c", outcome=outcome, cause=self.cause)

    async def command_all(self, assignments, *, issuer: str) -> CommandResult:
        parts = []
        for item in assignments:
            result = await self.command(item.device, item.tag, item.value, issuer=issuer)
            parts.append(PartResult(f"{item.device}/{item.tag}", result))
            if not result.outcome.is_confirmed:
                outcome = Outcome.UNKNOWN if len(parts) > 1 else result.outcome
                return CommandResult(id="c", outcome=outcome, parts=tuple(parts))
        return CommandResult(id="c", outcome=Outcome.SENT, parts=tuple(parts))

    async def select(self, device: str, tag: str, value: Value, *, issuer: str) -> CommandResult:
        raise AssertionError("Modbus has no selections")

    async def cancel(self, selection: str) -> None:
        raise AssertionError("Modbus has no selections")


class Setup:
    """A server and one client, without a transport."""

    def __init__(self, folder: Path, points: str, service: FakeCommandService, *, link: str = TCP) -> None:
        parts = compile_config(folder, points, link=link).servers["hmi"]
        self.works: list[Coroutine[Any, Any, None]] = []
        self.server = make_server(
            parts,
            command_service=service,
            launch=lambda _name, work: self.works.append(work),
            clock=SystemClock(),
        )
        layouts = {entry.layout for sheet in parts.units[1].maps.values() for entry in sheet.points()}
        self.server.bind(Image(layouts).snapshot)
        self.client = Client(self.server, "10.0.0.9", Permission())

    def send_request(self, pdu: str, *, unit: int = 1) -> str:
        """Send a PDU and return the response once all commands have finished; empty if there is none."""
        self.client.session.receive(mbap.encode(1, unit, bytes.fromhex(pdu)), 0)
        for work in self.works:
            asyncio.run(work)
        self.works.clear()
        return b"".join(self.client.session.to_send(0))[7:].hex(" ")


TWO = "d/n: {at: 'hr:0', type: uint16, write: true}\n      d/m: {at: 'hr:1', type: uint16, write: true}"


@pytest.mark.parametrize(
    ("outcomes", "offline", "answer", "commands"),
    [
        ((Outcome.SENT, Outcome.VERIFIED), "", "10 00 00 00 02", 2),
        ((Outcome.REJECTED,), "", "90 04", 1),
        ((Outcome.SENT, Outcome.REJECTED), "", "90 04", 2),
        ((Outcome.UNKNOWN,), "", "90 0b", 1),
        ((Outcome.EXPIRED,), "", "90 0b", 1),
        ((Outcome.REJECTED,), "no answer", "90 0b", 1),
    ],
)
def test_first_failed_command_ends_the_request_with_an_exception(
    outcomes: tuple[Outcome, ...], offline: str, answer: str, commands: int, tmp_path: Path
) -> None:
    service = FakeCommandService(*outcomes, offline=offline)
    assert Setup(tmp_path, TWO, service).send_request("10 0000 0002 04 0005 0006") == answer
    assert service.commands == [("d/n", 5, "hmi:10.0.0.9"), ("d/m", 6, "hmi:10.0.0.9")][:commands]


def test_a_value_that_cannot_be_written_is_exception_3(tmp_path: Path) -> None:
    unfit = FakeCommandService(Outcome.REJECTED, cause=RejectionCause.VALUE)
    assert Setup(tmp_path, TWO, unfit).send_request("06 0000 000b") == "86 03"
    busy = FakeCommandService(Outcome.REJECTED, cause=RejectionCause.BUSY)
    assert Setup(tmp_path, TWO, busy).send_request("06 0000 000a") == "86 04", (
        "never 6: it invites to try again"
    )


@reaches("drivers.modbus.serving.server.WRITES_MAX")
def test_write_with_too_many_points_is_rejected(tmp_path: Path) -> None:
    bits = "\n      ".join(f"d/b{n}: {{at: 'co:{n}', write: true}}" for n in range(WRITES_MAX + 1))
    service = FakeCommandService()
    setup = Setup(tmp_path, bits, service)
    assert setup.send_request(f"0f 0000 {WRITES_MAX + 1:04x} 09" + "ff" * 9) == "8f 03"
    assert service.commands == []
    assert setup.send_request(f"0f 0000 {WRITES_MAX:04x} 08" + "ff" * 8) == f"0f 00 00 00 {WRITES_MAX:02x}"
    assert len(service.commands) == WRITES_MAX


def test_unknown_unit_gets_no_response_if_configured(tmp_path: Path) -> None:
    assert Setup(tmp_path, TWO, FakeCommandService()).send_request("03 0000 0001", unit=9) == "83 0b"
    assert (
        Setup(tmp_path, TWO, FakeCommandService(), link=f"{TCP}, unknown_unit: silence").send_request(
            "03 0000 0001", unit=9
        )
        == ""
    )


def test_settings_reach_the_listener_and_the_serial_line(tmp_path: Path) -> None:
    keys = "allow: [10.0.0.0/8], idle: 5s, connections: 3, full: drop_idle"
    listener = Setup(tmp_path, TWO, FakeCommandService(), link=f"{TCP}, {keys}").server.listener
    assert listener is not None
    assert listener.limits == Limits(
        connections_max=3, full=EvictionPolicy.DROP_IDLE, idle_ns=5 * 10**9, allow=(ip_network("10.0.0.0/8"),)
    )
    line = "transport: rtu, port: /dev/ttyS9, serial: 9600-8E1, echo: true"
    session = Setup(tmp_path, TWO, FakeCommandService(), link=line).client.session
    assert isinstance(session, LineServerSession)
    assert session.has_echo


def test_device_identification(tmp_path: Path) -> None:
    setup = Setup(tmp_path, TWO, FakeCommandService())
    assert bytes.fromhex(setup.send_request("2b 0e 01 00")).startswith(
        bytes.fromhex("2b 0e 01 82 00 00 03 00 0c") + b"Edge Gateway\x01\x0cedge-gateway"
    )
    assert bytes.fromhex(setup.send_request("2b 0e 04 06")).endswith(b"\x06\x03hmi")


def test_bit_range_of_several_registers_cannot_be_written(tmp_path: Path) -> None:
    exposed = "d/n: {at: 'hr:0', type: uint32, bits: 4-19, write: %s}"
    assert "one register, or no write" in problems(tmp_path, exposed % "true")


def test_coil_without_a_value_is_not_read_as_off(tmp_path: Path) -> None:
    setup = Setup(tmp_path, "d/run: {at: 'co:0'}", FakeCommandService())
    assert (setup.send_request("01 0000 0001"), setup.send_request("01 0009 0001")) == ("81 0b", "81 02")


def test_signal_list_has_the_address_and_byte_order(tmp_path: Path) -> None:
    compile_config(tmp_path, "d/x: {at: 'hr:4', type: float32, order: CDAB}")
    table = str(address_table(load(tmp_path, kinds()), "hmi"))
    assert "'hr:4'" in table
    assert "'float32 CDAB'" in table


def test_master_changes_the_ascii_delimiter(tmp_path: Path) -> None:
    line = "transport: ascii, port: /dev/ttyS9, serial: 9600-7E1"
    session = Setup(tmp_path, TWO, FakeCommandService(), link=line).client.session
    for second, request in ((1, b":010800032100D3\r\n"), (3, b":01080000A5371B\r!")):
        session.receive(request, second * 10**9)
        assert b"".join(session.to_send(second * 10**9 + 10**7)) == request[:-1] + b"\n"
        assert not session.is_answering
