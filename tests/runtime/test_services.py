"""Services are attached from a list. A failing service is reported with its reason, and the others run."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.tasks.cancellation import is_cancelling
from gateway.config.load import load
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.errors import GatewayError
from gateway.core.health.components import Component, ComponentKind, ComponentState
from gateway.core.service import Service, ServiceHealth
from gateway.pipeline.flow.service import FlowService
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.model import HealthModel
from gateway.runtime import runtime
from gateway.runtime.attached_service import AttachedService, ServiceKind
from tests.aio.memory import until
from tests.support import virtual_time

SITE = """
version: 1
gateway: {name: "%s", site: "%s"}
http: {listen: "127.0.0.1:0"}
"""
THINGS = QueueLimit(noun="echo", unit="things", what="things", beyond="they fall", lost="dropped")


class Echo(Service[str]):
    """A service that uses the gateway's name as its section, and raises for some names."""

    def __init__(self) -> None:
        self.log: list[str] = []
        self.errors: dict[str, Exception] = {}  # by section
        self.reported_health = ServiceHealth()
        self.is_status_broken = False
        self.gate = asyncio.Event()  # start and stop wait for this event
        self.gate.set()

    def _record(self, verb: str, section: str) -> None:
        self.log.append(f"{verb} {section}")
        if section in self.errors:
            raise self.errors[section]

    async def start(self, section: str) -> None:
        await self.gate.wait()
        self._record("start", section)

    async def reload(self, section: str) -> bool:
        self._record("reload", section)
        return section != "later"

    async def stop(self) -> None:
        self.log.append("stop")
        await self.gate.wait()

    def health(self) -> ServiceHealth:
        return self.reported_health

    def status(self) -> object:
        if self.is_status_broken:
            raise KeyError("log")
        return {"log": len(self.log)}

    def levels(self) -> tuple[QueueLevel, ...]:
        return (THINGS.at(1, 2),)


class SingleServiceGateway:
    """A gateway whose only additional service is the one under test."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.echo = Echo()
        self.created = 0
        self.config = directory / "gateway.yaml"
        self.name("one")
        kind = ServiceKind(name="echo", section=self._section, make=self._make)
        shipped = runtime.service_kinds()
        monkeypatch.setattr(runtime, "service_kinds", lambda: (*shipped, kind))

    def name(self, name: str, *, site: str = "s") -> None:
        self.config.write_text(SITE % (name, site))

    def _section(self, compiled: Any) -> str | None:
        return None if compiled.site.name == "without" else compiled.site.name

    def _make(self, _ports: object) -> Service[Any]:
        self.created += 1
        return self.echo

    async def __aenter__(self) -> Self:
        self.gateway = runtime.Gateway(self.config, state=self.config.parent / "state", clock=SystemClock())
        self.task = asyncio.create_task(self.gateway.run(load(self.config, kinds())))
        await until(lambda: "maintenance" in self.gateway._supervisor._tasks)
        return self

    async def __aexit__(self, *_: object) -> None:
        self.gateway._stop.set()
        assert await self.task == 0

    async def reload(self, name: str, *, site: str = "s") -> None:
        self.name(name, site=site)
        self.gateway._reloader.request()
        await until(lambda: not self.gateway._reloader.requested)


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[SingleServiceGateway]:
    return SingleServiceGateway(tmp_path, monkeypatch)


def test_a_service_is_started_reloaded_shown_and_stopped(site: SingleServiceGateway) -> None:
    async def main() -> None:
        async with site:
            gateway = site.gateway
            assert site.echo.log == ["start one"]
            assert gateway.status.status().services == {"echo": {"log": 1}}
            assert "gateway_echo_things" in {family.name for family in gateway.status.families()}
            assert list(gateway.services.find(Echo)) == [site.echo]
            site.echo.reported_health = ServiceHealth(reasons=("is tired",), warnings=("yawns",))
            health = gateway.status.health()
            assert (health.ok, health.reasons, health.warnings) == (
                False,
                ("echo: is tired",),
                ("echo: yawns",),
            )
            site.echo.reported_health = ServiceHealth()
            await site.reload("two")
            await site.reload("two", site="another")
            assert gateway.site.site == "another"
            assert site.echo.log == ["start one", "reload two"], "an unchanged service is not reloaded"
            await site.reload("without")
            assert site.echo.log[2:] == ["stop"]
            assert not gateway.status.status().services
            assert not gateway.services.find(Echo)
            await site.reload("three")
            assert site.echo.log[3:] == ["start three"]
            assert site.created == 2
        assert site.echo.log[4:] == ["stop"]

    asyncio.run(main())


def test_service_that_cannot_start_is_reported_and_started_by_a_later_reload(
    site: SingleServiceGateway, caplog: pytest.LogCaptureFixture
) -> None:
    site.echo.errors["one"] = GatewayError("/dev/echo: no such device")

    async def main() -> None:
        async with site:
            health, status = site.gateway.status.health, site.gateway.status
            reason = "echo: not running: /dev/echo: no such device"
            assert (health().ok, health().reasons) == (False, (reason,))
            assert status.status().health.reasons == (reason,)
            assert reason in status.line()
            (line,) = [record for record in caplog.records if record.message == "service cannot start"]
            assert vars(line)["service"] == "echo"
            assert vars(line)["reason"] == "/dev/echo: no such device"
            site.echo.errors.clear()
            await site.reload("one")  # the same configuration: the cause of the failure was external
            assert health().ok
            assert site.echo.log == ["start one", "start one"]

    asyncio.run(main())


def test_service_that_cannot_reload_keeps_running_with_a_warning(site: SingleServiceGateway) -> None:
    site.echo.errors["two"] = ValueError("too loud")

    async def main() -> None:
        async with site:
            await site.reload("two")
            health = site.gateway.status.health()
            assert health.ok, "it does its work"
            (warning,) = health.warnings
            assert warning == (
                "echo: still running with its previous configuration, because the new one could not be "
                "applied: ValueError: too loud"
            )
            await site.reload("three")
            assert site.gateway.status.health().warnings == ()
            assert site.echo.log == ["start one", "reload two", "reload three"]

    asyncio.run(main())


def test_change_that_needs_a_restart_is_logged(
    site: SingleServiceGateway, caplog: pytest.LogCaptureFixture
) -> None:
    async def main() -> None:
        async with site:
            caplog.set_level("INFO")
            await site.reload("later")
            (line,) = [record for record in caplog.records if record.message == "configuration applied"]
            assert vars(line)["at_next_start"] == "echo"

    asyncio.run(main())


def test_service_that_cannot_be_created_does_not_affect_the_others(
    site: SingleServiceGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    def make(_ports: object) -> Service[Any]:
        raise ModuleNotFoundError("No module named 'echo'")

    kind = ServiceKind(name="broken", section=site._section, make=make)
    others = runtime.service_kinds()
    monkeypatch.setattr(runtime, "service_kinds", lambda: (kind, *others))

    async def main() -> None:
        async with site:
            assert site.echo.log == ["start one"]
            (reason,) = site.gateway.status.health().reasons
            assert reason == "broken: not running: ModuleNotFoundError: No module named 'echo'"

    asyncio.run(main())


def test_gateway_works_while_a_service_is_slow_to_start(site: SingleServiceGateway) -> None:
    async def main() -> None:
        site.echo.gate.clear()
        async with site:  # maintenance is already running
            assert site.echo.log == []
            site.name("two")
            site.gateway._reloader.request()  # a reload is requested before the start has finished
            site.echo.gate.set()
            await until(lambda: site.gateway.site.name == "two" and not site.gateway._reloader.requested)
            assert site.echo.log == ["start one", "reload two"]

    asyncio.run(main())


def test_service_that_does_not_stop_does_not_block_shutdown(
    site: SingleServiceGateway, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("gateway.runtime.attached_service.STOP_S", 0.05)

    async def main() -> None:
        async with site:
            site.echo.gate.clear()

    asyncio.run(main())
    (line,) = [record for record in caplog.records if record.message == "service did not stop cleanly"]
    assert (vars(line)["service"], vars(line)["reason"]) == ("echo", "timed out after 0.05 s")


def test_service_whose_status_raises_does_not_hide_the_others(site: SingleServiceGateway) -> None:
    async def main() -> None:
        async with site:
            status = site.gateway.status
            site.echo.is_status_broken = True
            report = status.status()
            assert (report.gateway, report.services) == ("one", msgspec.UNSET)
            assert status.health().warnings == ("echo: status call failed: KeyError: 'log'",)
            site.echo.is_status_broken = False
            assert status.status().services == {"echo": {"log": 1}}
            assert status.health().warnings == ()

    asyncio.run(main())


class Flow(FlowService[str]):
    """A flow service, which must be connected to its values before it starts."""

    def __init__(self) -> None:
        self.log: list[str] = []

    def connect(self, section: str) -> tuple[()]:
        self.log.append(f"connect {section}")
        return ()

    async def start(self, section: str) -> None:
        self.log.append(f"start {section}")

    async def reload(self, section: str) -> bool:
        return True

    async def stop(self) -> None:
        pass


def test_flow_service_starts_together_with_the_hub(
    site: SingleServiceGateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    flow, errors = Flow(), [OSError("no room")]

    def make(_ports: object) -> Service[Any]:
        if errors:
            raise errors.pop()
        return flow

    kind = ServiceKind(name="flow", section=site._section, make=make)
    others = runtime.service_kinds()
    monkeypatch.setattr(runtime, "service_kinds", lambda: (kind, *others))

    async def main() -> None:
        async with site:
            health = site.gateway.status.health
            assert health().reasons == ("flow: not running: no room",)
            await site.reload("one")
            assert flow.log == []
            (reason,) = health().reasons
            assert reason == "flow: not running: it starts with the next configuration change"
            await site.reload("two")
            assert flow.log == ["connect two", "start two"]
            assert health().ok

    asyncio.run(main())


@pytest.mark.parametrize("method", ["start", "reload", "stop"])
def test_a_call_that_ignores_cancellation_still_times_out(
    method: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    for name in ("STOP_S", "INSTALLED_START_S", "CLEANUP_S"):
        monkeypatch.setattr(f"gateway.runtime.attached_service.{name}", 0.02)
    events = []

    async def retry(*_: object) -> None:
        try:
            for _attempt in range(3):
                try:
                    await asyncio.sleep(1)
                except asyncio.CancelledError:
                    events.append("cancelled")
        finally:
            events.append("ended")

    async def main() -> None:
        echo = Echo()
        monkeypatch.setattr(echo, method, retry)
        kind = ServiceKind(name="echo", section=str, make=lambda _ports: echo, installed_feature="echo")
        attached = AttachedService(kind, None)
        await attached.start("one")
        await attached.reload("two")
        await attached.stop()
        assert not is_cancelling()

    virtual_time.run(main())
    assert events == ["cancelled", "ended"]
    assert [vars(record)["reason"] for record in caplog.records] == ["timed out after 0.02 s"]


@pytest.mark.parametrize(
    ("fields", "text", "is_attributed"),
    [
        ({"reason": "timeout"}, "timeout", True),
        ({"reason": "timeout", "message": "no signal"}, "no signal", True),
        ({"reason": "timeout", "findings": ("no signal",)}, "no signal", True),
        ({"reason": "timeout"}, "cannot reach pager: timeout", False),
        ({}, "cannot reach pager", False),
    ],
)
def test_a_warning_belongs_to_the_component_that_has_the_same_text(fields, text, is_attributed):
    echo = Echo()
    pager = Component(kind=ComponentKind.RECIPIENT, name="pager", state=ComponentState.DOWN, **fields)
    echo.components, echo.reported_health = lambda: [pager], ServiceHealth(warnings=(text,))
    kind = ServiceKind(name="echo", section=str, make=lambda _ports: echo, installed_feature="echo")
    attached = AttachedService(kind, None)
    virtual_time.run(attached.start("first"))
    report = HealthModel(parts=lambda: [("echo", attached)], crashes=tuple, clock=SystemClock()).report()
    states = {verdict.facts.id: verdict.state for verdict in report.verdicts}
    assert states == {"recipient/pager": "down"} | ({} if is_attributed else {"service/echo": "degraded"})
    assert len(report.warnings) == (1 if is_attributed else 2)
