"""`gateway probe dnp3` against a gateway outstation, covering the features that opendnp3 lacks."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from gateway.aio.clock import SystemClock
from gateway.cli.main import cli
from gateway.features.demo.ports import free_port
from tests.system.process import Gateway

pytestmark = pytest.mark.kills


def test_probe_reads_files_and_attributes_and_sets_the_time(
    tmp_path: Path, make_gateway: Callable[..., Gateway], monkeypatch: pytest.MonkeyPatch
) -> None:
    record = tmp_path / "record.dat"
    record.write_bytes(bytes(range(256)) * 20)
    port = free_port()
    start(make_gateway(site(port, record)))
    monkeypatch.setattr(SystemClock, "is_synchronised", lambda _clock: True)

    def probe(*args: str) -> tuple[int, str]:
        typed = ["probe", "dnp3", "--host", f"127.0.0.1:{port}", "--yes", *args]
        result = CliRunner().invoke(cli, typed)
        return result.exit_code, result.output

    code, output = probe("directory")
    assert (code, "last.dat" in output, "5120 octets" in output) == (0, True, True), output
    code, output = probe("file", "last.dat", "--file", str(tmp_path / "copy"))
    assert (code, (tmp_path / "copy").read_bytes()) == (0, record.read_bytes()), output
    for args, expected in (
        (("time",), "WRITE"), (("freeze",), "< done"), (("attributes",), "manufacturer"),
        (("read", "ctr:1"), "ctr:1"), (("events", "1", "2"), "class 2"), (("restart", "cold"), "< done"),
    ):  # fmt: skip
        code, output = probe(*args)
        assert (code, expected in output) == (0, True), output
    for args in (("delete-file", "last.dat"), ("send-file", "new", "--file", str(record)), ("file", "gone"),
                  ("read", "bi:0"), ("freeze", "--clear")):  # fmt: skip
        code, output = probe(*args)
        assert code == 1, output


def test_probe_uses_a_link_from_a_configuration(tmp_path: Path, make_gateway: Callable[..., Gateway]) -> None:
    port = free_port()
    start(make_gateway(site(port, tmp_path / "nothing")))
    (tmp_path / "gateway.yaml").write_text(
        "version: 1\ngateway: {name: g}\n"
        f"links: {{sub7: {{driver: dnp3, host: '127.0.0.1:{port}'}}}}\n"
        "devices: {a: {link: sub7, remote: 10, tags: {b: {at: 'ctr:1'}}}}\n"
    )
    result = CliRunner().invoke(cli, ["probe", "dnp3", str(tmp_path), "sub7", "integrity"])
    assert (result.exit_code, "ctr:1" in result.output) == (0, True), result.output
    result = CliRunner().invoke(cli, ["probe", "dnp3", str(tmp_path), "sub8", "integrity"])
    assert "found no DNP3 master 'sub8', expected sub7" in result.output + str(result.exception)


def start(gateway: Gateway) -> None:
    """Start the gateway and wait until the outstation listens."""
    gateway.start()
    gateway.server_port()


def site(port: int, record: Path) -> dict[str, Any]:
    """Return a configuration with an outstation whose only counter has no reachable source."""
    return {
        "version": 1,
        "gateway": {"name": "gw"},
        "http": {"listen": "127.0.0.1:0"},
        "links": {
            "plc": {"driver": "modbus", "host": f"127.0.0.1:{free_port()}"},
            "room": {
                "driver": "dnp3", "role": "outstation", "listen": f"127.0.0.1:{port}", "clock": "accept",
                "restart": "accept",
            },
        },
        "devices": {"plc": {"link": "plc", "unit": 1, "tags": {"a": {"at": "hr:1", "type": "uint16"}}}},
        "expose": [
            {"link": "room", "files": {"last.dat": str(record)}, "points": {"plc/a": {"at": "ctr:1"}}}
        ],
    }  # fmt: skip
