"""`/healthz`, `/livez`, the metrics and `gateway status` of a running gateway agree on its components."""

from __future__ import annotations

import asyncio
import contextlib
import json
import threading
import urllib.error
import urllib.request
from collections.abc import AsyncIterator
from pathlib import Path

from click.testing import CliRunner, Result

from gateway.aio.clock import SystemClock
from gateway.aio.environment import Environment
from gateway.cli.main import cli
from gateway.config.load import load
from gateway.core.batch import Batch
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from tests.aio.memory import until
from tests.disk.small import SmallDisk
from tests.support.dead_port import dead_port

SITE = """
version: 1
gateway: {name: gw1, site: hall}
http: {listen: "127.0.0.1:0"}
"""
PLANT = """
links: {plc: {driver: modbus, host: "127.0.0.1:%d"}}
devices: {meter: {link: plc, unit: 1, tags: {power: {at: "ir:1", type: uint16}}}}
journal: {history: {keep: 1d}}
"""


class SkippingClock(SystemClock):
    """The system's clock, which a test can move forward."""

    skipped_ns = 0

    def __init__(self) -> None:
        super().__init__()
        monotonic_ns, wall_ns = self.monotonic_ns, self.wall_ns
        self.monotonic_ns = lambda: monotonic_ns() + self.skipped_ns
        self.wall_ns = lambda: wall_ns() + self.skipped_ns


@contextlib.asynccontextmanager
async def running(directory: Path, more: str = "", disk: SmallDisk | None = None) -> AsyncIterator[Gateway]:
    config = directory / "gateway.yaml"
    config.write_text(SITE + more)
    environment = Environment(clock=SkippingClock(), filesystem=disk)
    gateway = Gateway(config, state=directory / "state", environment=environment)
    task = asyncio.create_task(gateway.run(load(config, kinds())))
    try:
        await until(lambda: gateway._is_started)
        yield gateway
    finally:
        gateway.stop()
        await task


async def get(gateway: Gateway, path: str) -> tuple[int, str]:
    def fetch() -> tuple[int, str]:
        try:
            response = urllib.request.urlopen(gateway.services.url().rstrip("/") + path)
        except urllib.error.HTTPError as error:
            response = error
        with response:
            return response.status, response.read().decode()

    return await asyncio.to_thread(fetch)


async def status(gateway: Gateway, *options: str) -> Result:
    return await asyncio.to_thread(
        CliRunner().invoke, cli, ["status", "--url", gateway.services.url(), *options]
    )


def findings(gateway: Gateway) -> dict[str, str]:
    return {item.id: item.state for item in gateway.status.status().components if item.is_finding}


def test_a_healthy_gateway_exits_with_0(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path) as gateway:
            result = await status(gateway)
            assert (result.exit_code, result.output.split("  ")[0]) == (0, "gw1 is ok")
            report = json.loads((await status(gateway, "--json")).output)
            states = {component["id"]: component["state"] for component in report["components"]}
            assert states["journal/values"] == states["service/bridges"] == report["state"] == "ok"

    asyncio.run(main())


def test_a_dead_device_is_a_warning_everywhere_and_no_reason_to_restart(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path, PLANT % dead_port()) as gateway:
            await until(lambda: "refused" in "".join(gateway.status.health().warnings))
            assert findings(gateway) == {"link/plc": "down"}
            code, body = await get(gateway, "/healthz")
            health = json.loads(body)
            assert (code, set(health), health["ok"]) == (200, {"ok", "reasons", "warnings"}, True)
            (warning,) = health["warnings"]
            assert warning.startswith("link plc is down: ")
            assert await get(gateway, "/livez") == (200, '{"ok":true,"reasons":[]}')
            _, metrics = await get(gateway, "/metrics")
            assert 'gateway_component_ok{component="plc",kind="link"} 0.0' in metrics
            assert 'gateway_component_ok{component="values",kind="journal"} 1.0' in metrics
            result = await status(gateway)
            assert result.exit_code == 1
            assert result.output.startswith("gw1 is degraded")
            assert "\nlink plc is down\n  connection refused" in result.output

    asyncio.run(main())


def test_a_journal_whose_disk_hangs_stalls_and_then_fails_liveness(tmp_path: Path) -> None:
    released, disk = threading.Event(), SmallDisk()

    async def main() -> None:
        async with running(tmp_path, PLANT % dead_port(), disk) as gateway:
            store = gateway._store
            await until(lambda: not store.uncommitted_lanes())
            disk.on_sync = released.wait
            try:
                clock, layout = gateway._clock, gateway.compiled.layouts[0]
                gateway.hub.put(Batch(layout=layout, values=(1,), received_ns=clock.wall_ns()))
                await until(store.uncommitted_lanes)
                assert "journal/values" not in findings(gateway)
                clock.skipped_ns += 35_000_000_000
                assert findings(gateway)["journal/values"] == "degraded"
                clock.skipped_ns += 35_000_000_000
                code, body = await get(gateway, "/livez")
                assert (code, "journal values is degraded: no progress" in body) == (503, True)
                assert (await get(gateway, "/healthz"))[0] == 200
            finally:
                released.set()
            await until(lambda: "journal/values" not in findings(gateway))
            assert gateway.status.liveness().ok

    asyncio.run(main())


def test_a_task_that_keeps_crashing_is_reported(tmp_path: Path) -> None:
    async def crash() -> None:
        raise ZeroDivisionError

    async def main() -> None:
        async with running(tmp_path) as gateway:
            for _ in range(3):
                gateway._supervisor.launch("new feature", crash())
            await until(lambda: findings(gateway))
            assert findings(gateway) == {"task/new feature": "degraded"}
            assert gateway.status.liveness().ok

    asyncio.run(main())


def test_an_unreachable_gateway_exits_with_3() -> None:
    arguments = ["status", "--url", f"http://127.0.0.1:{dead_port()}"]
    result = CliRunner().invoke(cli, arguments)
    assert (result.exit_code, "The gateway is unreachable" in result.output) == (3, True)
    result = CliRunner().invoke(cli, [*arguments, "--json"])
    assert (result.exit_code, json.loads(result.output)["state"]) == (3, "unreachable")
