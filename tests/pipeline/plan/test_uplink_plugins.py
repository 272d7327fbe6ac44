"""A package can add an uplink. A broken one is reported with its package and the reason; the others run."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from importlib.metadata import EntryPoint
from pathlib import Path
from unittest.mock import patch

import pytest
from click.testing import CliRunner

from gateway.aio.clock import SystemClock
from gateway.cli.main import cli
from gateway.config.load import ConfigErrors, check, load
from gateway.core.errors import LinkError
from gateway.pipeline.flow.outboxes.outbox import WINDOW
from gateway.pipeline.plan import uplink_plugins
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.uplink_plugins import uplink_errors
from gateway.runtime.connections.uplinks import Uplinks
from gateway.runtime.runtime import Gateway
from tests.aio.memory import until
from tests.simulation.gateway.machine import Machine
from tests.support.dead_port import dead_port
from tests.support.loaded_modules import COMPILE_SITE, assert_not_loaded, modules_loaded_by
from tests.support.timeouts import scaled_timeout
from tests.support.uplink_package import Lines
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

PACKAGE = "tests.support.uplink_package"
SITE = """
version: 1
gateway: {name: gw1}
http: {listen: "127.0.0.1:0"}
uplinks:
  broker: {kind: mqtt, url: "mqtt://127.0.0.1:%d"}
  other: {kind: lines, file: %s}
devices: {calc: {tags: {answer: {expr: "6 * 7", scan: normal}}}}
publish:
  - {uplink: other, match: "calc/*", topic: "plant/{tag}"}
  - {uplink: broker, match: "calc/*", topic: "plant/{tag}"}
"""


@contextmanager
def install_uplinks(**plugins: str) -> Iterator[None]:
    """Register an object of the test package for each KIND=OBJECT, alongside the built-in uplinks."""
    entries = [EntryPoint(kind, f"{PACKAGE}:{name}", uplink_plugins.GROUP) for kind, name in plugins.items()]

    def clear_caches() -> None:
        for attribute in vars(uplink_plugins).values():
            if hasattr(attribute, "cache_clear"):
                attribute.cache_clear()

    with patch.object(uplink_plugins, "entry_points", lambda **_: entries):
        clear_caches()
        try:
            yield
        finally:
            clear_caches()


def site(folder: Path, port: int = 1883, file: str = "out.jsonl") -> Path:
    (folder / "gateway.yaml").write_text(SITE % (port, file))
    return folder


@asynccontextmanager
async def running(folder: Path) -> AsyncIterator[Gateway]:
    """Run the gateway of a configuration for the duration of the block."""
    gateway = Gateway(folder, state=folder / "state", clock=SystemClock())
    task = asyncio.create_task(gateway.run(load(folder, kinds())))
    try:
        async with asyncio.timeout(scaled_timeout(10)):
            await until(lambda: task.done() or "maintenance" in gateway._supervisor._tasks)
            yield gateway
    finally:
        gateway._stop.set()
        assert await task == 0


def test_plugin_uplink_gets_values_and_appears_in_the_status(tmp_path: Path) -> None:
    out = tmp_path / "out.jsonl"

    async def main() -> None:
        async with running(tmp_path) as gateway:
            await until(lambda: out.exists() and out.read_text().endswith("\n"))
            topic, payload = json.loads(out.read_text().splitlines()[0])
            assert topic == "plant/answer"
            assert json.loads(payload)["v"] == 42
            uplink = next(uplink for uplink in gateway.status.status().uplinks if uplink.name == "other")
            assert (uplink.kind, uplink.state, uplink.peer) == ("lines", "up", str(out))
            assert uplink.acknowledged_total == len(out.read_text().splitlines())
            assert uplink.backlog == 0

    with install_uplinks(lines="PLUGIN"):
        site(tmp_path, dead_port())
        asyncio.run(main())


def test_unacknowledged_values_go_to_the_replacement_uplink(tmp_path: Path) -> None:
    out, later = tmp_path / "out.jsonl", tmp_path / "later.jsonl"

    async def main() -> None:
        async with running(tmp_path) as gateway:
            await until(lambda: out.exists() and out.read_text().endswith("\n"))
            site(tmp_path, dead_port(), file="later.jsonl")
            gateway._reloader.request()
            await until(lambda: later.exists() and later.read_text().endswith("\n"))
            assert later.read_text().splitlines()[0] == out.read_text().splitlines()[0]
            await until(lambda: gateway.status.status().uplinks[-1].backlog == 0)

    with install_uplinks(lines="PLUGIN"):
        site(tmp_path, dead_port(), file="out.jsonl, acknowledge: false")
        asyncio.run(main())


def test_uplink_that_cannot_be_created_is_reported_and_the_others_run(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path) as gateway:
            broker, other = gateway.status.status().uplinks
            assert broker.reason != other.reason
            assert other.reason.startswith("uplink kind lines failed: OSError: ")
            assert f"uplink other is rejected: {other.reason}" in gateway.status.health().warnings

    with install_uplinks(lines="PLUGIN"):
        site(tmp_path, dead_port(), file="never")
        asyncio.run(main())


def test_uplink_that_raises_stops_no_driver(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path) as gateway:
            await until(lambda: "failed in wake" in gateway.status.status().uplinks[-1].reason)
            reason = gateway.status.status().uplinks[-1].reason
            assert reason == "the lines plug-in failed in wake: OSError: the library is gone"
            await until(lambda: gateway.status.status().points.good == 1)  # values keep flowing
            assert not any(gateway._supervisor.crashes.values())

    with install_uplinks(lines="PLUGIN"):
        site(tmp_path, dead_port(), file="asleep")
        asyncio.run(main())


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("NO_UPLINK", "has no uplink()"),
        ("OLD", "is for version 0 of the uplink contract, expected 1: install a version that is compatible"),
        ("CRASHING", "failed to load: OSError: libfoo.so.3 is not there"),
        ("NO_PLUGIN", "has int as its plugin, expected an UplinkPlugin"),
        ("NOWHERE", "failed to load: AttributeError"),
    ],
)
def test_a_broken_package_is_reported_and_the_other_uplinks_run(
    tmp_path: Path, name: str, reason: str
) -> None:
    site(tmp_path)
    with install_uplinks(lines=name):
        report = check(tmp_path, kinds())
        (problem,) = uplink_errors()
        result = CliRunner().invoke(cli, ["check", str(tmp_path)])
    assert report.errors == ()
    assert report.site is not None
    assert list(report.site.uplinks) == ["broker"]
    assert [rule.uplink for rule in report.site.publish] == ["broker"]
    (line,) = report.left_out
    assert "gateway.yaml:7:17: found kind 'lines', which cannot be used: package of " in line
    assert reason in line
    assert problem.startswith("uplink lines cannot be used: package of ")
    assert reason in problem
    assert result.exit_code == 0
    assert problem in result.output


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("FAILING", "failed: AttributeError: "),
        ("EMPTY", "returned int, which does not fully implement CompiledUplink"),
    ],
)
def test_a_package_that_cannot_plan_its_uplink_is_reported(tmp_path: Path, name: str, reason: str) -> None:
    site(tmp_path)
    with install_uplinks(lines=name), pytest.raises(ConfigErrors) as caught:
        compile_site(load(tmp_path, kinds()))
    (error,) = caught.value.errors
    assert "gateway.yaml:7:17: found kind 'lines': package of " in error
    assert reason in error


def test_a_package_cannot_override_a_built_in_uplink() -> None:
    with install_uplinks(mqtt="PLUGIN"):
        (problem,) = uplink_errors()
        assert kinds().uplinks["mqtt"].__name__ == "MqttUplink"
    assert problem.endswith("is ignored: the gateway has a built-in uplink mqtt")


@pytest.mark.integration
def test_a_site_loads_only_the_uplinks_that_it_names() -> None:
    loaded = modules_loaded_by(COMPILE_SITE, "configs/demo")
    assert_not_loaded(["gateway.uplink.sparkplug"], loaded)
    assert "gateway.uplink.mqtt" in loaded


def simulate(folder, story, file="out.jsonl"):
    """Run `story(machine)` in virtual time, on a gateway that has the plug-in."""

    async def main():
        machine = Machine(1, folder)
        machine.configure(SITE % (1883, folder / file))
        await machine.start()
        try:
            await story(machine)
        finally:
            assert await machine.stop() == 0

    with install_uplinks(lines="PLUGIN"):
        run(main())


@pytest.mark.parametrize("keeps_entry", [False, True])
@pytest.mark.parametrize("error", [OSError, asyncio.CancelledError, None])
def test_run_is_restarted_with_its_unfinished_entries(tmp_path, monkeypatch, error, keeps_entry):
    send, taken = Lines.run, []

    async def end_once(self):
        if taken:
            if keeps_entry:
                taken[0].outbox.hold(taken[0])
                taken[0].delivered()
            await send(self)
        self._queue.online()
        while (entry := self._queue.take()) is None:
            self._woken.clear()
            await self._woken.wait()
        taken.append(entry)
        if error:
            raise error

    async def story(machine):
        await until(lambda: taken)
        during = machine.gateway.status.status().uplinks[-1]
        await asyncio.sleep(5)
        after = machine.gateway.status.status().uplinks[-1]
        assert (after.state, after.backlog, after.acknowledged_total) == ("up", 0, 1)
        assert during.state == "down"
        assert during.reason.startswith("the lines plug-in failed in run: ")

    monkeypatch.setattr(Lines, "run", end_once)
    simulate(tmp_path, story)


@pytest.mark.parametrize(("file", "reason"), [("out.jsonl", "failed in levels"), ("never", "has no room")])
def test_metrics_and_documents_with_a_faulty_uplink(tmp_path, monkeypatch, file, reason):
    async def story(machine):
        assert (await machine.request("GET", "/metrics")).status == 200
        assert reason in machine.gateway.status.status().uplinks[-1].reason
        uplinks = machine.gateway._ports.service(Uplinks)
        with pytest.raises(LinkError, match=r"do not support documents|is not running"):
            await machine.call(lambda: uplinks.publish("other", b"reports", b"{}"))

    monkeypatch.setattr(Lines, "levels", lambda _: (WINDOW.at(0, 1),))  # it lacks two labels
    simulate(tmp_path, story, file)
