"""The commands `gateway probe hl7` and `gateway simulate hl7`."""

from __future__ import annotations

import asyncio
import json
from datetime import UTC, datetime
from pathlib import Path

import pytest

from drivers.hl7.config import Hl7Source
from drivers.hl7.receiver import Hl7Receiver
from drivers.hl7.tools.probe import probe_receiver
from drivers.hl7.tools.simulation import VITAL_SIGNS, receive, send_vital_signs, vital_signs
from drivers.hl7.validation import validate
from drivers.hl7.wire.header import read_header
from gateway.config.values import HostPort
from gateway.core.errors import GatewayError
from gateway.features.demo.ports import free_port
from gateway.kit.audit_files import audit_lines
from gateway.terminal.document_audit import TerminalDocumentAudit
from tests.aio.memory import until
from tests.drivers.hl7.input_rig import Intake
from tests.drivers.hl7.receivers import Caller, message, receiving
from tests.support.dead_port import dead_port
from tests.support.virtual_time import run_with_real_waits

NOON = datetime(2026, 1, 31, 12, tzinfo=UTC)


def run_probe(
    behave, file: Path | None, capsys: pytest.CaptureFixture[str]
) -> tuple[int, list[str], list[bytes]]:
    async def work() -> tuple[int, list[bytes]]:
        async with receiving(behave) as lab:
            host = HostPort("127.0.0.1", lab.port)
            audit = None if file is None else TerminalDocumentAudit(file.parent)
            return await probe_receiver(host, file, audit, tls=None, timeout_s=0.3), lab.messages

    code, messages = run_with_real_waits(work())
    return code, capsys.readouterr().out.splitlines(), messages


async def refuses(caller: Caller, data: bytes) -> None:
    caller.acknowledge(data, "AE")


async def never_acknowledge(_caller: Caller, _data: bytes) -> None:
    """Send no acknowledgement."""


async def acknowledge_enhanced(caller: Caller, data: bytes) -> None:
    caller.acknowledge(data, "CA")
    caller.acknowledge(data, "AA")


def test_without_a_file_nothing_is_sent(capsys: pytest.CaptureFixture[str]) -> None:
    code, output, messages = run_probe(refuses, None, capsys)
    assert (code, output[-1], messages) == (0, "nothing was sent", [])


def test_each_message_of_a_file_is_sent_and_its_ack_shown(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    file = tmp_path / "orders.hl7"
    file.write_bytes((message(1) + message(2)).replace(b"\r", b"\r\n"))
    code, output, messages = run_probe(refuses, file, capsys)
    assert code == 1
    assert messages == [message(1), message(2)]
    assert [line.strip()[:3] for line in output if line[:1] == " "] == ["AE,", "AE,"]
    assert "ORM^O01 C2" in " ".join(output)
    assert "DOE" not in " ".join(output)
    audit = [json.loads(line) for _, line in audit_lines(tmp_path, "")]
    assert [(record["did"], record["label"]) for record in audit] == [
        ("send", "ORM^O01 C1"),
        ("send", "ORM^O01 C2"),
    ]


def test_message_without_type_is_labelled(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "order.hl7"
    file.write_bytes(message(1).replace(b"ORM^O01", b""))
    assert run_probe(refuses, file, capsys)[1][1].startswith("(no type) C1, ")


def test_both_acks_of_enhanced_mode_are_shown(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "order.hl7"
    file.write_bytes(message(1, accept="AL", application="AL"))
    code, output, _ = run_probe(acknowledge_enhanced, file, capsys)
    assert code == 0
    assert [line.split()[0] for line in output if line[:1] == " "] == ["CA:", "AA,"]


def test_ack_timeout_is_reported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "order.hl7"
    file.write_bytes(message(1))
    code, output, _ = run_probe(never_acknowledge, file, capsys)
    assert (code, output[-1]) == (1, "  no acknowledgement: timed out after 0.3 s")


def test_a_file_without_a_message(tmp_path: Path) -> None:
    (tmp_path / "x.txt").write_text("hello")
    unreachable = HostPort("127.0.0.1", dead_port())
    with pytest.raises(GatewayError, match="found no HL7 message"):
        asyncio.run(probe_receiver(unreachable, tmp_path / "x.txt", None, tls=None, timeout_s=1))


def test_simulated_vital_signs_are_a_valid_message() -> None:
    data = vital_signs(1, patient="A&B", at=NOON, seconds=12.0)
    assert not [finding for finding in validate(data).findings if not finding.is_warning]
    assert data.count(b"\rOBX|") == len(VITAL_SIGNS)
    assert rb"A\T\B^^^SIMULATOR" in data
    assert data == vital_signs(1, patient="A&B", at=NOON, seconds=12.0)


def test_the_monitor_sends_to_the_simulated_receiver(capsys: pytest.CaptureFixture[str]) -> None:
    async def work() -> None:
        address = HostPort("127.0.0.1", free_port())
        async with asyncio.TaskGroup() as tasks:
            receiver = tasks.create_task(receive(address, answer="AA", delay_s=0, for_s=None))
            await asyncio.sleep(0.2)
            await send_vital_signs(address, patient="SIM-1", every_s=0.05, for_s=0.5)
            receiver.cancel()

    run_with_real_waits(work())
    output = capsys.readouterr().out
    assert "SIM1: accepted" in output
    assert "ORU^R01 SIM1" in output


def test_configured_character_set_is_added_to_messages() -> None:
    async def work() -> list[bytes]:
        intake, port = Intake(), free_port()
        source = Hl7Receiver(
            Hl7Source.model_validate(
                {"driver": "hl7", "listen": f"127.0.0.1:{port}", "character_set": "8859/1"}
            )
        )
        running = asyncio.create_task(source.run(intake))
        await until(lambda: source.listener and source.listener.bound)
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        named = message(2).replace(b"|P|2.5|||", b"|P|2.5||||||UNICODE UTF-8")
        for data in (message(1), named):
            writer.write(b"\x0b" + data + b"\x1c\r")
            assert b"MSA|AA" in await reader.readuntil(b"\x1c\r")
        writer.close()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        return intake.taken

    first, second = asyncio.run(work())
    assert read_header(first).character_set == "8859/1"
    assert read_header(second).character_set == "UNICODE UTF-8"
