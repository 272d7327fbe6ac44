"""Secrets can be set over the console, and never be read."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.threads import Worker
from gateway.api.management.access_log import AccessLog
from gateway.api.management.configuration_files import ConfigurationFiles
from gateway.api.management.configuration_secrets import SecretsResource
from gateway.api.management.configuration_setup import configuration_resource
from gateway.api.management.request import Answer, Caller, Refused, Request, Route
from gateway.config.credentials import credential_path
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.flow.access_audit import AccessAudit
from gateway.pipeline.plan.trial import TrialResult
from tests.aio.memory import LoopClock
from tests.change.stand_in import StandIn
from tests.virtual_time import run


class ClockOfThreads(LoopClock):
    """Threads know the time of day too."""

    def wall_ns(self) -> int:
        return 1_700_000_000_000_000_000


class Rig:
    """The routes, as a gateway under systemd has them."""

    def __init__(self, folder: Path) -> None:
        self.given, self.home, self.state = folder / "given", folder / "etc", folder / "state"
        self.given.mkdir()
        self.home.mkdir()
        (self.given / "gateway_root-pw").write_text("x")
        self.environ = {"CREDENTIALS_DIRECTORY": str(self.given)}
        self.audit = AccessAudit(RealFileSystem(), folder / "audit")
        self.files = ConfigurationFiles(RealFileSystem(), self.home, self.state)

    def routes(self) -> dict[str, Route]:
        """Of secrets by method, and that which applies. Made anew, since each run has a loop of its own."""
        clock, worker = ClockOfThreads(), Worker("test")
        log = AccessLog(self.audit, clock=SystemClock(), worker=Worker("audit"))
        self.gateway = StandIn(self.home, self.state, clock)
        ports = self.gateway.configuration_ports(self.try_out)
        whole = configuration_resource(
            ports, lambda: self.files, state=self.state, clock=clock, worker=worker, log=log
        )
        secrets = SecretsResource(
            self.home, self.state, worker=worker, take_over=whole.change_secret, environ=self.environ
        )
        apply = next(one for one in whole.routes() if one.path == "/config/apply")
        return {**{route.method: route for route in secrets.routes()}, "apply": apply}

    async def try_out(self, _files: Mapping[str, bytes | None]) -> TrialResult:
        return TrialResult(errors=(), warnings=(), version="1", effect=None)

    def ask(self, method: str, name: str = "", value: str = "", **body: object) -> Answer:
        """Returns once nothing is on trial any more."""
        data = msgspec.json.encode(body or {"value": value})
        request = Request(
            caller=Caller(name="erik"), method=method, path="", variables={"name": name}, body=data
        )

        async def main() -> Answer:
            found = await self.routes()[method].handle(request)
            await asyncio.gather(*self.gateway.tasks)
            return found

        return run(main())

    def path(self, name: str) -> Path:
        return credential_path(name, self.home, self.environ, own=self.state / "credentials")


def test_a_secret_is_set_used_and_forgotten(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    assert rig.ask("PUT", "mqtt", "p\nw").code == 204
    assert rig.path("mqtt").read_text() == "p\nw"
    assert rig.path("mqtt").stat().st_mode & 0o777 == 0o600
    assert rig.gateway.reloads == 1
    listed = msgspec.json.decode(rig.ask("GET").body)
    assert [(one["name"], one["source"]) for one in listed] == [("root-pw", "machine"), ("mqtt", "console")]
    assert "p\\nw" not in rig.ask("GET").body.decode()
    rig.ask("DELETE", "mqtt")
    assert not rig.path("mqtt").exists()


def test_the_old_one_returns_with_the_configuration_of_then(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    rig.ask("PUT", "mqtt", "old")
    number = rig.files.revisions.listed()[0].number
    rig.ask("PUT", "mqtt", "new")
    rig.ask("PUT", "other", "x")
    assert [one.why for one in rig.files.revisions.listed()] == [
        "set the secret other", "set the secret mqtt", "set the secret mqtt",
    ]  # fmt: skip
    assert rig.ask("apply", secrets_of=number).code == 202
    assert rig.path("mqtt").read_text() == "old"
    assert not rig.path("other").exists()


def test_what_root_has_set_stays(tmp_path: Path) -> None:
    rig = Rig(tmp_path)
    with pytest.raises(Refused, match="which root changes"):
        rig.ask("PUT", "root-pw", "mine")
    assert rig.path("root-pw").read_text() == "x"


@pytest.mark.parametrize("name", ["../users", "a/b", "", ".x", "é", "a" * 300])
def test_odd_names_are_refused(tmp_path: Path, name: str) -> None:
    rig = Rig(tmp_path)
    with pytest.raises(Refused, match="expected a name"):
        rig.ask("PUT", name, "x")
    with pytest.raises(Refused, match="no secret"):
        rig.ask("DELETE", name)
