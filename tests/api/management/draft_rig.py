"""The routes for forms on real files, with real validation. Only the reload is faked."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from urllib.parse import urlencode

from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.editor.configuration_files import ConfigurationFiles
from gateway.api.management.editor.configuration_setup import configuration_resource
from gateway.api.management.router import Router
from gateway.api.request import Caller, Request
from gateway.core.role import Role
from gateway.disk.audit.access import AccessAudit
from gateway.disk.filesystem import RealFileSystem
from gateway.pipeline.plan.trial.config_dry_run import dry_run_config
from tests.api.management.management_rig import OffsetClock
from tests.change.fake_gateway import FakeGateway

SITE = """\
version: 1
gateway: {name: gw}  # ours

links:
  plc: {driver: modbus, host: 10.0.0.5}

devices:
  oven:
    link: plc
    unit: 1
    tags:
      heat: {at: "hr:0", type: int16, unit: °C}  # inside
      door: {at: "di:0"}
"""


class DraftRig:
    def __init__(self, folder: Path, site: str = SITE) -> None:
        self.home, self.state = folder / "etc", folder / "state"
        self.home.mkdir(exist_ok=True)
        self.main = self.home / "gateway.yaml"
        self.main.write_text(site)
        self.runner = asyncio.Runner()
        self.responses: list[bytes] = []
        clock, self.worker = OffsetClock(), Worker("test")
        self.gateway = FakeGateway(self.home, self.state, clock)
        log = AccessLog(AccessAudit(RealFileSystem(), self.state / "audit"), clock=clock, worker=self.worker)
        files = ConfigurationFiles(RealFileSystem(), self.home, self.state)
        ports = self.gateway.configuration_ports(self._dry_run)
        self.router = Router(
            configuration_resource(ports, lambda: files, worker=self.worker, log=log).routes()
        )

    def close(self) -> None:
        self.runner.close()
        self.worker.close()

    async def _dry_run(self, files):
        instead = {self.home / name: data for name, data in files.items()}
        return dry_run_config(self.home, instead, state=self.state).relative_to(self.home)

    async def send(self, route: str, body=None, *, role=Role.ENGINEER, user="erik", **query):
        method, _, path = route.partition(" ")
        request = Request(
            caller=Caller(name=user, role=role),
            method=method,
            path=f"/config/{path}".removesuffix("/"),
            query=urlencode(query),
            body=body if isinstance(body, bytes) else b"" if body is None else json.dumps(body).encode(),
            connected_ns=1 << 62,
        )
        response = await self.router.respond(request)
        self.responses.append(response.body)
        is_json = response.body and "json" in response.content_type
        return response.code, json.loads(response.body) if is_json else response.body

    def request(self, route: str, body=None, **options):
        return self.runner.run(self.send(route, body, **options))

    def edit(self, *operations: dict, role=Role.ENGINEER, **more):
        return self.request("POST edits", {"operations": operations, **more}, role=role)

    def entries(self, *path, **query):
        code, body = self.request("GET entries", path=json.dumps(path), **query)
        assert code == 200, body
        return body

    def draft_text(self, name: str = "gateway.yaml") -> str | None:
        code, draft = self.request("GET draft")
        return draft["files"].get(name) if code == 200 else None

    def apply(self):
        draft = self.request("GET draft")[1]
        return self.request("POST apply", {"files": draft["files"], "based_on": draft["based_on"]})

    def confirm(self) -> None:
        assert self.request("POST confirm", {"anyway": True})[0] == 202
        self.runner.run(asyncio.wait(self.gateway.tasks))
