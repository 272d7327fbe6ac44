"""If a third-party driver raises unexpectedly, its link reports the error and the others keep running."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from drivers.modbus.assemble_server import ServerParts
from drivers.modbus.polling.driver import ModbusDriver
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.command import Outcome, RejectionCause
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.connections.links import Links
from gateway.runtime.runtime import Gateway
from tests.aio.memory import until
from tests.cli.command_rig import configuration
from tests.simulation.gateway.machine import Machine
from tests.support.dead_port import dead_port
from tests.support.virtual_time import run

SITE = """
version: 1
gateway: {name: g}
http: {listen: "127.0.0.1:0"}
links:
  plc: {driver: modbus, host: "127.0.0.1:%d"}
  hmi: {driver: modbus, role: server, listen: "127.0.0.1:0"}
  scada: {driver: modbus, role: server, listen: "127.0.0.1:0"}
devices: {d: {link: plc, unit: 1, tags: {level: {at: "hr:1", type: uint16, write: {}}}}}
expose:
  - {link: hmi, unit: 1, points: {d/level: {at: "hr:1", type: uint16}}}
  - {link: scada, unit: 1, points: {d/level: {at: "hr:1", type: uint16}}}
"""


async def start_gateway(directory: Path) -> tuple[Gateway, asyncio.Task[int]]:
    config = directory / "gateway.yaml"
    config.write_text(SITE % dead_port())
    gateway = Gateway(config, state=directory / "state", clock=SystemClock())
    task = asyncio.create_task(gateway.run(load(config, kinds())))
    await until(lambda: hasattr(gateway, "status") and len(gateway.status.status().servers) == 2)
    return gateway, task


def test_server_that_cannot_be_created_is_down_and_the_other_keeps_serving(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    make = ServerParts.make_server

    def fail(parts: ServerParts, **kwargs: object) -> object:
        if parts.link.name == "hmi":
            raise ImportError("libvalve.so is missing")
        return make(parts, **kwargs)  # type: ignore[arg-type]  # passed on

    monkeypatch.setattr(ServerParts, "make_server", fail)

    async def main() -> None:
        gateway, task = await start_gateway(tmp_path)
        await until(
            lambda: {server.name: server.state for server in gateway.status.status().servers}["scada"] == "up"
        )
        servers = {server.name: server for server in gateway.status.status().servers}
        assert (servers["hmi"].state, servers["hmi"].points) == ("down", 0)
        assert servers["hmi"].reason == "the driver failed: ImportError: libvalve.so is missing"
        gateway._stop.set()
        assert await task == 0

    asyncio.run(main())


@pytest.mark.parametrize("asked", ["validate_command", "offline_reason"])
def test_command_gets_a_result_even_if_its_driver_raises(tmp_path: Path, asked: str) -> None:
    def fail(_argument: object) -> str:
        raise OSError("the library is gone")

    async def main() -> None:
        gateway, task = await start_gateway(tmp_path)
        setattr(gateway.links.running["plc"].driver, asked, fail)
        result = await gateway.dispatcher.command("d", "level", 5, issuer="test")
        assert result.outcome is Outcome.REJECTED
        assert result.reason.endswith("OSError: the library is gone")
        assert result.cause in {RejectionCause.DEVICE, RejectionCause.OFFLINE}
        gateway._stop.set()
        assert await task == 0

    asyncio.run(main())


def test_a_link_that_cannot_be_created_has_metrics_and_rejects_commands(tmp_path, monkeypatch):
    async def main():
        machine = Machine(1, tmp_path)
        machine.configure(json.dumps(configuration(502)).replace('"0":', "0:").replace('"1":', "1:"))
        await machine.start()
        try:
            commands = machine.gateway._ports.host(CommandDispatcher)
            result = await machine.call(lambda: commands.command("d1", "sp", 5, issuer="anna"))
            assert (result.outcome, result.cause) == (Outcome.REJECTED, RejectionCause.OFFLINE)
            assert "the driver failed: ZeroDivisionError" in result.reason
            assert b'link="plc"' in (await machine.request("GET", "/metrics")).body
        finally:
            await machine.stop()

    monkeypatch.setattr(ModbusDriver, "__init__", lambda *_, **__: 1 / 0)
    run(main())


@pytest.mark.parametrize(("is_removed", "reason"), [(False, "the driver failed"), (True, "no driver for d1")])
def test_an_admitted_command_without_a_driver_is_rejected_as_offline(
    tmp_path, monkeypatch, is_removed, reason
):
    async def main():
        machine = Machine(1, tmp_path)
        machine.configure(json.dumps(configuration(502)).replace('"0":', "0:").replace('"1":', "1:"))
        await machine.start()
        try:
            commands = machine.gateway._ports.host(CommandDispatcher)
            result = await machine.call(lambda: commands.command("d1", "sp", 5, issuer="anna"))
            assert (result.outcome, result.cause) == (Outcome.REJECTED, RejectionCause.OFFLINE)
            assert reason in result.reason
        finally:
            await machine.stop()

    # A reload can replace the link between the choice of the driver and the admission.
    monkeypatch.setattr(Links, "offline_reason", lambda *_, **__: "")
    monkeypatch.setattr(ModbusDriver, "__init__", lambda *_, **__: 1 / 0)
    if is_removed:
        monkeypatch.setattr(Links, "target_of", lambda *_: None)
    run(main())
