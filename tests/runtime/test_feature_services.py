"""The service of an installed package works like a shipped one, and its failures never stop the gateway."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.api.metrics import Exposition
from gateway.api.ports import Configuration
from gateway.api.topics import FeatureTopics
from gateway.change.component_settings import component_settings
from gateway.config.load import load
from gateway.core.command import Arrival, Command, Outcome
from gateway.pipeline.flow.uplink import CommandMessage
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.connections.uplinks import Uplinks
from gateway.runtime.runtime import Gateway
from gateway.runtime.service_list import service_kinds
from tests.aio.memory import until
from tests.support.feature_packages import on_path, write_package

SITE = 'version: 1\ngateway: {name: gw}\nhttp: {listen: "127.0.0.1:0"}\n'
SECTION = "tally: {start: 3}\n"
FEATURE = """
from gateway.core.feature import Feature, Section, ServiceEntry
FEATURE = Feature(
    contract=1,
    sections={"tally": Section("config:Tally")},
    services=(ServiceEntry(name="%s", section="tally", settings="%s", leftovers=("tally.json",)),),
    topics="service:topics",
    probes="%s",
)
"""
CONFIG = """
from gateway.config.model import Model
class Tally(Model):
    start: int
"""
SERVICE = """
import asyncio, sys
from gateway.api.topics import UplinkTopics, to_service
from gateway.core.health.components import Component, ComponentKind
from gateway.core.errors import InvariantError
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.service import Service, ServiceHealth
from gateway.pipeline.flow.service import FlowService

def fail(*_):
    raise InvariantError("it is broken")

async def await_cancelled(*_):
    task = asyncio.create_task(asyncio.sleep(60))
    task.cancel()
    await task

def gauge(name, value):
    return [MetricFamily(name=name, help="The count", kind="gauge", samples=(MetricSample(value),))]

class Counter(%s):
    async def start(self, section): self.count = section.start
    async def reload(self, section): self.count = section.start; return True
    async def stop(self): pass
    def on_message(self, message): self.count += 1; message.acknowledge()
    def status(self): return {"count": self.count}
    def health(self): return ServiceHealth(warnings=(f"has counted {self.count}",))
    def components(self): return [Component(kind=ComponentKind.TASK, name="counting")]
    def metrics(self): return gauge("tally_count", self.count)

def create(ports):
    return Counter()

def topics(site):
    return [UplinkTopics(uplink="cloud", filters={"tally/add": 1}, receiver=to_service(Counter))]
"""


def running(
    folder: Path, change: str = "", *, name: str = "tally", settings: str = "", probes: str = ""
) -> AbstractAsyncContextManager[Gateway]:
    """Run a gateway with the feature. `change` is appended to its service module."""
    service = SERVICE % ("FlowService" if "connect" in change else "Service") + change
    files = {"feature.py": FEATURE % (name, settings, probes), "config.py": CONFIG, "service.py": service}
    write_package(folder / "packages", "tally", files)
    return start_gateway(folder)


@asynccontextmanager
async def start_gateway(folder: Path) -> AsyncIterator[Gateway]:
    config = folder / "gateway.yaml"
    config.write_text(SITE + SECTION)
    with on_path(folder / "packages"):
        gateway = Gateway(config, state=folder / "state", clock=SystemClock())
        task = asyncio.create_task(gateway.run(load(config, kinds())))
        try:
            await until(lambda: gateway.is_started or task.done())
            yield gateway
        finally:
            gateway.stop()
            assert await task == 0


async def reload(gateway: Gateway, text: str) -> None:
    configuration = gateway._ports.host(Configuration)
    configuration.main_file.write_text(text)
    assert not await configuration.reload()


def test_services_start_in_the_released_order() -> None:
    assert [kind.name for kind in service_kinds()] == [
        "history", "http", "management", "uplinks", "alarms", "notify", "own alarms", "redundancy", "sync",
        "analyze", "windows", "bridges", "servers", "mappings", "ratios",
        "cache", "cache queue", "cluster", "leading", "storage", "documents", "records", "fleet",
    ]  # fmt: skip


def test_an_installed_service_is_shown_found_reloaded_and_removed(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path) as gateway:
            counter_class, ports = sys.modules["outside_tally.service"].Counter, gateway._ports
            status = gateway.status.status()
            assert status.services == {"tally": {"count": 3}}
            assert "tally: has counted 3" in status.health.warnings
            assert "task/counting" in {component.id for component in status.components}
            assert b"tally_count 3.0" in Exposition(gateway.status).write("")[0]

            acknowledged: list[bool] = []
            commands = ports.host(Uplinks)._command_service(FeatureTopics(gateway.site).on("cloud"))
            assert commands.filters("cloud") == [("tally/add", 1)]
            message = CommandMessage(
                uplink="cloud", topic="tally/add", payload=b"", arrival=Arrival(),
                acknowledge=lambda: acknowledged.append(True), reply=lambda *_: None,
            )  # fmt: skip
            commands.on_message(message)
            assert ports.service(counter_class).count == 4

            leftover = tmp_path / "state" / "tally.json"
            leftover.touch()
            await reload(gateway, SITE + "tally: {start: 7}\n")
            assert (ports.service(counter_class).count, leftover.exists()) == (7, True)
            await reload(gateway, SITE)
            assert (ports.service(counter_class), leftover.exists()) == (None, False)
            commands.on_message(message)
            assert acknowledged == [True, True]

    asyncio.run(main())


def test_invalid_return_values_of_an_installed_service_are_warnings(tmp_path: Path) -> None:
    change = """
Counter.status = lambda self: object()
Counter.health = lambda self: ServiceHealth(reasons=(3,))
Counter.components = lambda self: ["counting"]
Counter.metrics = lambda self: gauge("tally count", 1)
Counter.summary = Counter.levels = Counter.each_second = Counter.on_command_result = Counter.backlog = fail
Counter.takes_over = Counter.stop = topics = probes = fail
"""

    async def main() -> None:
        async with running(tmp_path, change, probes="service:probes") as gateway:
            status = gateway.status
            status.each_second()
            times = {"issued_ns": None, "received_ns": 0, "deadline_monotonic_ns": 0}
            command = Command(id="c", device="d", tag="t", value=1, issuer="test", **times)
            gateway.services.on_command_result(command, command.result(Outcome.SENT))
            assert status.line()
            assert msgspec.json.encode(status.status())
            assert b"tally count" not in Exposition(status).write("")[0]
            assert component_settings(gateway.site, tmp_path, SystemClock()) == {}
            health = status.health()
            assert health.ok
            for operation in ("status", "health", "components", "metrics", "summary", "levels", "rates"):
                assert any(text.startswith(f"tally: {operation} call failed: ") for text in health.warnings)
            assert any(text.startswith("feature tally: service:topics ") for text in health.warnings)

    asyncio.run(main())


@pytest.mark.parametrize(
    ("change", "options", "reason"),
    [
        ("Counter.start = fail", {}, "it is broken"),
        ("Counter.start = await_cancelled", {}, "without catching CancelledError"),
        pytest.param(
            "Counter.start = lambda *_: sys.exit(3)", {}, "sys.exit(3)", marks=pytest.mark.integration
        ),
        pytest.param("sys.exit('needs libfoo')", {}, "needs libfoo", marks=pytest.mark.integration),
        pytest.param("import no_such_library", {}, "No module named", marks=pytest.mark.integration),
        pytest.param(
            "create = lambda ports: 3", {}, "expected a subclass of Service", marks=pytest.mark.integration
        ),
        pytest.param("Counter.connect = fail", {}, "it is broken", marks=pytest.mark.integration),
        pytest.param(
            "Counter.start = lambda *_: asyncio.Future()",
            {},
            "timed out after 0.05 s",
            marks=pytest.mark.integration,
        ),
        pytest.param("", {"settings": "service:fail"}, "it is broken", marks=pytest.mark.integration),
        pytest.param(
            "", {"name": "journal"}, "is already used by another part", marks=pytest.mark.integration
        ),
    ],
)
def test_a_service_that_cannot_run_is_reported_with_its_feature(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, change: str, options: dict[str, str], reason: str
) -> None:
    monkeypatch.setattr("gateway.runtime.attached_service.INSTALLED_START_S", 0.05)

    async def main() -> None:
        async with running(tmp_path, change, **options) as gateway:
            await reload(gateway, SITE + "tally: {start: 7}\n")
            (text,) = gateway.status.health().reasons
            assert "feature tally: " in text
            assert reason in text
            assert gateway.status.status().journal.state == "ok"

    asyncio.run(main())


def test_a_stray_cancellation_ends_neither_a_reload_nor_the_shutdown(tmp_path: Path) -> None:
    async def main() -> None:
        async with running(tmp_path, "Counter.reload = Counter.stop = await_cancelled") as gateway:
            await reload(gateway, SITE + "tally: {start: 7}\n")
            assert any("CancelledError" in text for text in gateway.status.health().warnings)
            await reload(gateway, SITE)
            assert "tally" not in gateway.site.sections
            await reload(gateway, SITE + SECTION)
            assert gateway.status.status().services == {"tally": {"count": 3}}

    asyncio.run(main())


def test_a_feature_whose_planner_fails_does_not_run(tmp_path: Path) -> None:
    feature = (FEATURE % ("tally", "", "")).replace("contract=1,", 'contract=1, compile="plan:PLANNER",')
    files = {"feature.py": feature, "config.py": CONFIG, "service.py": SERVICE % "Service"}
    planner = "from gateway.pipeline.plan.planners import Planner\nPLANNER = Planner(plan=lambda *_: 1 / 0)"
    write_package(tmp_path / "packages", "tally", files | {"plan.py": planner})

    async def main() -> None:
        async with start_gateway(tmp_path) as gateway:
            for start in (7, 8):
                assert not gateway.status.status().services
                assert any("ZeroDivisionError" in text for text in gateway.status.health().warnings)
                await reload(gateway, SITE + f"tally: {{start: {start}}}\n")

    asyncio.run(main())


def test_features_that_do_not_load_are_warnings(tmp_path: Path) -> None:
    write_package(tmp_path / "packages", "unused", {"feature.py": "import no_such_library"})
    write_package(
        tmp_path / "packages", "tally", {"feature.py": FEATURE % ("tally", "", ""), "config.py": "1 / 0"}
    )

    async def main() -> None:
        async with start_gateway(tmp_path) as gateway:
            health = gateway.status.health()
            assert health.ok
            section, unused = [text for text in health.warnings if "feature " in text]
            assert "gateway.yaml:4" in section
            assert "ZeroDivisionError" in section
            assert "feature unused of package outside_unused 1.0 failed to load" in unused

    asyncio.run(main())


SUBSCRIBER = """
from gateway.api.ports import Configuration
from gateway.pipeline.flow.streams.stream import ReportPolicy, Stream
def create(ports):
    def connect(self, section):
        columns = dict.fromkeys(ports.host(Configuration).compiled().layouts, (0,))
        return [(Stream("tally", ReportPolicy(), None, columns), [self])]
    Counter.connect, Counter.offer = connect, fail
    return Counter()
"""


def test_a_value_handler_that_raises_is_reported_and_values_continue(tmp_path, monkeypatch):
    async def main():
        async with running(tmp_path, SUBSCRIBER) as gateway:
            await until(lambda: gateway.status.status().points.good == 1)
            assert "it is broken" in str(gateway.status.health().warnings)

    monkeypatch.setitem(globals(), "SITE", SITE + "devices: {d: {tags: {t: {expr: '1', scan: normal}}}}\n")
    asyncio.run(main())
