"""Services attach by a list. One that fails is named with its reason, and the others run."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

import msgspec
import pytest

from gateway.aio.cancellation import is_cancelling
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.bounded import Bound, Level
from gateway.core.errors import GatewayError
from gateway.core.service import Service, ServiceHealth
from gateway.pipeline.flow.service import FlowService
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime import runtime
from gateway.runtime.attached_service import AttachedService, ServiceKind
from tests.aio.memory import until

SITE = """
version: 1
gateway: {name: "%s", site: "%s"}
http: {listen: "127.0.0.1:0"}
"""
THINGS = Bound(noun="echo", unit="things", what="things", beyond="they fall", lost="dropped")


class Echo(Service[str]):
    """Takes the gateway's name for its section, and objects to some."""

    def __init__(self) -> None:
        self.log: list[str] = []
        self.trouble: dict[str, Exception] = {}  # by section
        self.said = ServiceHealth()
        self.is_silent = False
        self.gate = asyncio.Event()  # that a start waits for
        self.gate.set()

    def _take(self, verb: str, section: str) -> None:
        self.log.append(f"{verb} {section}")
        if section in self.trouble:
            raise self.trouble[section]

    async def start(self, section: str) -> None:
        await self.gate.wait()
        self._take("start", section)

    async def reload(self, section: str) -> bool:
        self._take("reload", section)
        return section != "later"

    async def stop(self) -> None:
        self.log.append("stop")
        await self.gate.wait()

    def health(self) -> ServiceHealth:
        return self.said

    def status(self) -> object:
        if self.is_silent:
            raise KeyError("log")
        return {"log": len(self.log)}

    def levels(self) -> tuple[Level, ...]:
        return (THINGS.at(1, 2),)


class Site:
    """A gateway whose only further service is the one under test."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.echo = Echo()
        self.made = 0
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
        self.made += 1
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
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    return Site(tmp_path, monkeypatch)


def test_a_service_is_started_reloaded_shown_and_stopped(site: Site) -> None:
    async def main() -> None:
        async with site:
            gateway = site.gateway
            assert site.echo.log == ["start one"]
            assert gateway.status.status().services == {"echo": {"log": 1}}
            assert "gateway_echo_things" in {family.name for family in gateway.status.families()}
            assert list(gateway.services.find(Echo)) == [site.echo]
            site.echo.said = ServiceHealth(reasons=("is tired",), warnings=("yawns",))
            health = gateway.status.health()
            assert (health.ok, health.reasons, health.warnings) == (
                False,
                ("echo: is tired",),
                ("echo: yawns",),
            )
            site.echo.said = ServiceHealth()
            await site.reload("two")
            await site.reload("two", site="another")
            assert gateway.site.site == "another"
            assert site.echo.log == ["start one", "reload two"], "what did not change is left alone"
            await site.reload("without")
            assert site.echo.log[2:] == ["stop"]
            assert not gateway.status.status().services
            assert not gateway.services.find(Echo)
            await site.reload("three")
            assert site.echo.log[3:] == ["start three"]
            assert site.made == 2
        assert site.echo.log[4:] == ["stop"]

    asyncio.run(main())


def test_one_that_cannot_start_is_named_and_started_by_a_later_reload(
    site: Site, caplog: pytest.LogCaptureFixture
) -> None:
    site.echo.trouble["one"] = GatewayError("/dev/echo: no such device")

    async def main() -> None:
        async with site:
            health, status = site.gateway.status.health, site.gateway.status
            why = "echo: does not run: /dev/echo: no such device"
            assert (health().ok, health().reasons) == (False, (why,))
            assert status.status().health.reasons == (why,)
            assert why in status.line()
            (line,) = [record for record in caplog.records if record.message == "a service cannot start"]
            assert vars(line)["service"] == "echo"
            assert vars(line)["reason"] == "/dev/echo: no such device"
            site.echo.trouble.clear()
            await site.reload("one")  # the same configuration: what was in the way is not in it
            assert health().ok
            assert site.echo.log == ["start one", "start one"]

    asyncio.run(main())


def test_one_that_cannot_reload_goes_on_and_says_so(site: Site) -> None:
    site.echo.trouble["two"] = ValueError("too loud")

    async def main() -> None:
        async with site:
            await site.reload("two")
            health = site.gateway.status.health()
            assert health.ok, "it does its work"
            (warning,) = health.warnings
            assert warning == (
                "echo: goes on as before, its new configuration is not taken over: ValueError: too loud"
            )
            await site.reload("three")
            assert site.gateway.status.health().warnings == ()
            assert site.echo.log == ["start one", "reload two", "reload three"]

    asyncio.run(main())


def test_what_holds_from_the_next_start_on_is_said(site: Site, caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with site:
            caplog.set_level("INFO")
            await site.reload("later")
            (line,) = [one for one in caplog.records if one.message == "configuration is taken over"]
            assert vars(line)["at_next_start"] == "echo"

    asyncio.run(main())


def test_one_that_cannot_be_made_leaves_the_others(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    def make(_ports: object) -> Service[Any]:
        raise ModuleNotFoundError("No module named 'echo'")

    kind = ServiceKind(name="broken", section=site._section, make=make)
    others = runtime.service_kinds()
    monkeypatch.setattr(runtime, "service_kinds", lambda: (kind, *others))

    async def main() -> None:
        async with site:
            assert site.echo.log == ["start one"]
            (reason,) = site.gateway.status.health().reasons
            assert reason == "broken: does not run: ModuleNotFoundError: No module named 'echo'"

    asyncio.run(main())


def test_the_gateway_works_while_a_service_takes_its_time(site: Site) -> None:
    async def main() -> None:
        site.echo.gate.clear()
        async with site:  # it is looked after already
            assert site.echo.log == []
            site.name("two")
            site.gateway._reloader.request()  # somebody does not wait either
            site.echo.gate.set()
            await until(lambda: site.gateway.site.name == "two" and not site.gateway._reloader.requested)
            assert site.echo.log == ["start one", "reload two"]

    asyncio.run(main())


def test_one_that_does_not_end_holds_up_nobody(
    site: Site, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("gateway.runtime.attached_service.STOP_S", 0.05)

    async def main() -> None:
        async with site:
            site.echo.gate.clear()

    asyncio.run(main())
    (line,) = [one for one in caplog.records if one.message == "a service does not end in order"]
    assert (vars(line)["service"], vars(line)["reason"]) == ("echo", "timed out after 0.05 s")


def test_one_that_fails_to_tell_of_itself_hides_no_other(site: Site) -> None:
    async def main() -> None:
        async with site:
            status = site.gateway.status
            site.echo.is_silent = True
            shown = status.status()
            assert (shown.gateway, shown.services) == ("one", msgspec.UNSET)
            assert status.health().warnings == ("echo: does not tell its status: KeyError: 'log'",)
            site.echo.is_silent = False
            assert status.status().services == {"echo": {"log": 1}}
            assert status.health().warnings == ()

    asyncio.run(main())


class Flow(FlowService[str]):
    """Must know what it is told of before it starts."""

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


def test_one_that_is_told_of_values_starts_together_with_the_hub(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    flow, faults = Flow(), [OSError("no room")]

    def make(_ports: object) -> Service[Any]:
        if faults:
            raise faults.pop()
        return flow

    kind = ServiceKind(name="flow", section=site._section, make=make)
    others = runtime.service_kinds()
    monkeypatch.setattr(runtime, "service_kinds", lambda: (kind, *others))

    async def main() -> None:
        async with site:
            health = site.gateway.status.health
            assert health().reasons == ("flow: does not run: no room",)
            await site.reload("one")
            assert flow.log == []
            (reason,) = health().reasons
            assert reason == "flow: does not run: it is told of values from the next new configuration on"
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

    asyncio.run(main())
    assert events == ["cancelled", "ended"]
    assert [vars(record)["reason"] for record in caplog.records] == ["timed out after 0.02 s"]
