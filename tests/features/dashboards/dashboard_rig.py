"""The dashboard routes with a real configuration, store and audit log, but without a running gateway."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlencode

from gateway.aio.clock import SystemClock
from gateway.aio.tasks.threads import Worker
from gateway.api.management.auth.access_log import AccessLog
from gateway.api.management.router import Router
from gateway.api.request import Caller, Request
from gateway.config.load import load
from gateway.core.alarms import Alarms
from gateway.core.identity import Identities
from gateway.core.role import Role
from gateway.disk.audit.access import AccessAudit
from gateway.disk.filesystem import RealFileSystem
from gateway.features.dashboards.api import FOLDER, routes
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.disk.faulty import FaultyFileSystem

HEAT = {"kind": "value", "tags": ["oven/heat"]}
DOOR = {"kind": "state", "tags": ["oven/door"]}
VIEW = {"tags": ["oven/heat"], "span_ms": 60_000}


class DashboardRig:
    """The audit log is on a disk of its own, so that each of the two can fail alone."""

    def __init__(self, state: Path, *, disk=None, config: Path | None = None) -> None:
        self.folder = state / FOLDER
        self.audit_disk = FaultyFileSystem()
        self.runner, self.worker = asyncio.Runner(), Worker("test")
        audit = AccessLog(AccessAudit(self.audit_disk, state), clock=SystemClock(), worker=self.worker)
        parts = SimpleNamespace(audit=audit, worker=self.worker)
        self.site = SimpleNamespace(written_identities=Identities())
        compiled = (
            compile_site(load(config, kinds())) if config else SimpleNamespace(shown=(), site=self.site)
        )
        ports = SimpleNamespace(
            state=state,
            filesystem=disk or RealFileSystem(),
            clock=SystemClock(),
            host=lambda _: SimpleNamespace(compiled=lambda: compiled),
            service=lambda kind, **_: (
                SimpleNamespace(find=lambda _: None)
                if kind is Alarms
                else SimpleNamespace(management_parts=lambda: parts)
            ),
        )
        self.router = Router(routes(ports))

    def __enter__(self):
        return self

    def __exit__(self, *_) -> None:
        self.runner.close()
        self.worker.close()

    async def send(self, route: str, body=None, *, user="otto", role=Role.OPERATOR, **query):
        method, path = route.split()
        response = await self.router.respond(
            Request(
                caller=Caller(name=user, role=role),
                method=method,
                path=path,
                query=urlencode(query, doseq=True),
                body=b"" if body is None else json.dumps(body).encode(),
            )
        )
        return response.code, json.loads(response.body or b"null")

    def request(self, route: str, body=None, **options):
        return self.runner.run(self.send(route, body, **options))

    def together(self, *requests):
        """Run several `send` calls concurrently."""

        async def gather():
            return await asyncio.gather(*requests)

        return self.runner.run(gather())

    def create(self, name: str, *widgets: dict):
        code, dashboard = self.request("POST /dashboards", {"name": name, "widgets": widgets})
        assert code == 201, dashboard
        return dashboard

    def names(self) -> list[str]:
        return [dashboard["name"] for dashboard in self.request("GET /dashboards")[1]["dashboards"]]

    def kinds(self, name: str) -> list[str]:
        return [widget["kind"] for widget in self.request(f"GET /dashboards/{name}")[1]["widgets"]]

    def audited(self) -> list[tuple[str, str, str]]:
        lines = b"".join(inode.content for inode in self.audit_disk.entries.values()).splitlines()
        return [
            (record["by"].removeprefix("user:"), record["did"], record["whom"])
            for record in map(json.loads, lines)
        ]
