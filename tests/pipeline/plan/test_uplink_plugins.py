"""A package adds an uplink. One that is broken is named with its package and the reason; the others run."""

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
from gateway.pipeline.plan import uplink_plugins
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.uplink_plugins import uplink_faults
from gateway.runtime.runtime import Gateway
from tests.aio.memory import until
from tests.dead_port import dead_port
from tests.loaded_modules import COMPILE_SITE, assert_not_loaded, modules_loaded_by
from tests.patience import patience

PACKAGE = "tests.uplink_package"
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
def installed(**found: str) -> Iterator[None]:
    """KIND=OBJECT of the package for each, beside the gateway's own."""
    entries = [EntryPoint(kind, f"{PACKAGE}:{name}", uplink_plugins.GROUP) for kind, name in found.items()]

    def forget() -> None:
        for one in vars(uplink_plugins).values():
            if hasattr(one, "cache_clear"):
                one.cache_clear()

    with patch.object(uplink_plugins, "entry_points", lambda **_: entries):
        forget()
        try:
            yield
        finally:
            forget()


def site(folder: Path, port: int = 1883, file: str = "out.jsonl") -> Path:
    (folder / "gateway.yaml").write_text(SITE % (port, file))
    return folder


@asynccontextmanager
async def running(folder: Path) -> AsyncIterator[Gateway]:
    """The gateway of a configuration, for the length of a block."""
    gateway = Gateway(folder, state=folder / "state", clock=SystemClock())
    task = asyncio.create_task(gateway.run(load(folder, kinds())))
    try:
        async with asyncio.timeout(patience(10)):
            await until(lambda: task.done() or "maintenance" in gateway._supervisor._tasks)
            yield gateway
    finally:
        gateway._stop.set()
        assert await task == 0


def test_a_packages_uplink_gets_values_and_is_shown(tmp_path: Path) -> None:
    out = tmp_path / "out.jsonl"

    async def main() -> None:
        async with running(tmp_path) as gateway:
            await until(lambda: out.exists() and out.read_text().endswith("\n"))
            topic, payload = json.loads(out.read_text().splitlines()[0])
            assert topic == "plant/answer"
            assert json.loads(payload)["v"] == 42
            one = next(one for one in gateway.status.status().uplinks if one.name == "other")
            assert (one.kind, one.state, one.peer) == ("lines", "up", str(out))
            assert one.acknowledged_total == len(out.read_text().splitlines())
            assert one.backlog == 0

    with installed(lines="PLUGIN"):
        site(tmp_path, dead_port())
        asyncio.run(main())


def test_what_an_uplink_did_not_acknowledge_goes_to_the_one_after_it(tmp_path: Path) -> None:
    out, later = tmp_path / "out.jsonl", tmp_path / "later.jsonl"

    async def main() -> None:
        async with running(tmp_path) as gateway:
            await until(lambda: out.exists() and out.read_text().endswith("\n"))
            site(tmp_path, dead_port(), file="later.jsonl")
            gateway._reloader.request()
            await until(lambda: later.exists() and later.read_text().endswith("\n"))
            assert later.read_text().splitlines()[0] == out.read_text().splitlines()[0]
            await until(lambda: gateway.status.status().uplinks[-1].backlog == 0)

    with installed(lines="PLUGIN"):
        site(tmp_path, dead_port(), file="out.jsonl, acknowledge: false")
        asyncio.run(main())


def test_one_that_cannot_be_made_is_shown_and_the_others_run(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path) as gateway:
            broker, other = gateway.status.status().uplinks
            assert broker.reason != other.reason
            assert other.reason.startswith("its kind, lines, fails: OSError: ")
            assert f"uplink other is refused: {other.reason}" in gateway.status.health().warnings

    with installed(lines="PLUGIN"):
        site(tmp_path, dead_port(), file="never")
        asyncio.run(main())


def test_one_that_raises_anywhere_stops_no_driver(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path) as gateway:
            await until(lambda: "fails at wake" in gateway.status.status().uplinks[-1].reason)
            said = gateway.status.status().uplinks[-1].reason
            assert said == "its kind, lines, fails at wake: OSError: the library is gone"
            await until(lambda: gateway.status.status().points.good == 1)  # values go on
            assert not any(gateway._supervisor.crashes.values())

    with installed(lines="PLUGIN"):
        site(tmp_path, dead_port(), file="asleep")
        asyncio.run(main())


@pytest.mark.parametrize(
    ("name", "reason"),
    [
        ("NO_UPLINK", "has no uplink()"),
        ("OLD", "is for version 0 of the uplink contract, expected 1: install the version of it that fits"),
        ("CRASHING", "does not load: OSError: libfoo.so.3 is not there"),
        ("NO_PLUGIN", "has int as its plugin, expected an UplinkPlugin"),
        ("NOWHERE", "does not load: AttributeError"),
    ],
)
def test_a_broken_package_is_named_and_the_other_uplinks_run(tmp_path: Path, name: str, reason: str) -> None:
    site(tmp_path)
    with installed(lines=name):
        report = check(tmp_path, kinds())
        (fault,) = uplink_faults()
        said = CliRunner().invoke(cli, ["check", str(tmp_path)])
    assert report.errors == ()
    assert report.site is not None
    assert list(report.site.uplinks) == ["broker"]
    assert [rule.uplink for rule in report.site.publish] == ["broker"]
    (line,) = report.left_out
    assert "gateway.yaml:7:17: found kind 'lines', which cannot be used: package of " in line
    assert reason in line
    assert fault.startswith("uplink lines cannot be used: package of ")
    assert reason in fault
    assert said.exit_code == 0
    assert fault in said.output


@pytest.mark.parametrize(
    ("name", "reason"),
    [("FAILING", "fails: AttributeError: "), ("EMPTY", "gives int, which lacks a part of CompiledUplink")],
)
def test_a_package_that_cannot_plan_its_uplink_is_named(tmp_path: Path, name: str, reason: str) -> None:
    site(tmp_path)
    with installed(lines=name), pytest.raises(ConfigErrors) as caught:
        compile_site(load(tmp_path, kinds()))
    (error,) = caught.value.errors
    assert "gateway.yaml:7:17: found kind 'lines': package of " in error
    assert reason in error


def test_a_package_does_not_take_the_place_of_the_gateways_own_uplink() -> None:
    with installed(mqtt="PLUGIN"):
        (fault,) = uplink_faults()
        assert kinds().uplinks["mqtt"].__name__ == "MqttUplink"
    assert fault.endswith("is not used: the gateway has its own uplink mqtt")


def test_a_site_loads_only_the_uplinks_that_it_names() -> None:
    loaded = modules_loaded_by(COMPILE_SITE, "configs/demo")
    assert_not_loaded(["gateway.uplink.sparkplug"], loaded)
    assert "gateway.uplink.mqtt" in loaded
