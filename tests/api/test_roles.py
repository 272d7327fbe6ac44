"""The routes of a running gateway: their roles and listeners, and the routes that features add."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import subprocess
import sys
from collections.abc import AsyncIterator, Iterable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from gateway.aio.clock import SystemClock
from gateway.api.http_service import HttpService
from gateway.api.management import resources
from gateway.api.management.service import ManagementService
from gateway.api.management.wire import WireRequest
from gateway.api.request import Listener, json_response
from gateway.api.route import ANYBODY, Route
from gateway.api.route_table import API, V1, FeatureRoutes, feature_routes, full_path
from gateway.config.load import load
from gateway.console.local_routes import OWN_ROUTES
from gateway.console.request_bodies import OPEN_ROUTES
from gateway.console.tag_routes import TagRoutes
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway
from gateway.shipped_features import SHIPPED_FEATURES
from tests.api.roles import RIGHTS, TABLE
from tests.support.timeouts import scaled_timeout

SITE = """
version: 1
gateway: {name: g, site: s}
http: {listen: "127.0.0.1:0"}
"""
LISTENERS = {API: Listener.API | Listener.APPLICATION, V1: Listener.V1}
FLAGS = ("for_locked", "for_displays", "reads_documents")
RELEASED_MODELS = {  # each shares its class name with another model
    "Difference",
    "FileView",
    "gateway.management.applications.NewSecret",
    "gateway.management.configuration_secrets.NewSecret",
}


@contextlib.asynccontextmanager
async def running(folder: Path) -> AsyncIterator[tuple[Gateway, Any, Any]]:
    """Yield a gateway, its HTTP service and its management service."""
    config = folder / "gateway.yaml"
    config.write_text(SITE)
    gateway = Gateway(config, state=folder / "state", clock=SystemClock())
    task = asyncio.create_task(gateway.run(load(config, kinds())))
    try:
        async with asyncio.timeout(scaled_timeout(20)):
            while not (gateway._is_started or task.done()):  # noqa: ASYNC110 - there is no event to wait for
                await asyncio.sleep(0.005)
        [http], [management] = (gateway.services.find(kind) for kind in (HttpService, ManagementService))
        yield gateway, http, management
    finally:
        gateway._stop.set()
        await task


def format_routes(routes: Iterable[Route], root: str) -> set[str]:
    lines = set()
    for route in routes:
        role = "anybody" if route.role is None else route.role.word
        columns = [str(listener.name).lower() for listener in route.served & LISTENERS[root]]
        columns += [flag for flag in FLAGS if getattr(route, flag)]
        lines.add(f"{route.method:<6} {full_path(route, root):<50} {role:<13} {' '.join(columns)}")
    return lines


def test_routes_match_the_role_table(tmp_path: Path) -> None:
    """After a deliberate change, copy the printed table to `roles.txt`."""

    async def main() -> set[str]:
        async with running(tmp_path) as (_, http, management):
            tables = {V1: http._table, API: management._get_resources().router.table}
            lines = {line for root, table in tables.items() for line in format_routes(table.routes(), root)}
            assert [table.errors for table in tables.values()] == [[], []]
            return lines

    of_console = (*OWN_ROUTES, *TagRoutes(None).routes)  # type: ignore[arg-type]  # no request is sent
    lines = sorted(asyncio.run(main()) | format_routes(of_console, API), key=lambda line: line.split()[1::-1])
    print("\n".join(lines))
    assert lines == TABLE.read_text().splitlines()


def test_the_console_knows_which_routes_need_no_login() -> None:
    assert {route for route, role in RIGHTS.items() if role is ANYBODY} == OPEN_ROUTES


class Greeting(msgspec.Struct):
    text: str


def test_third_party_routes_are_described_and_errors_become_warnings(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def route(path: str, gives: type) -> list[Route]:
        return [
            Route(
                method="GET",
                path=path,
                role=ANYBODY,
                handle=lambda _: json_response(Greeting("hi")),
                summary="Hi.",
                gives=gives,
            )
        ]

    def missing_library() -> list[Route]:
        raise ModuleNotFoundError("no numpy")

    outside = [
        FeatureRoutes("hello", ("/api/v1/hello",), lambda: route("/hello", Greeting)),
        FeatureRoutes("odd", ("/api/v1/odd",), lambda: route("/odd", complex)),
        FeatureRoutes("broken", ("/api/v1/broken",), missing_library),
        FeatureRoutes(
            "greedy", ("/api/v1/users", "/api/v1/tags", "/api/v1/alarms"), lambda: route("/users", Greeting)
        ),
    ]
    monkeypatch.setattr(resources, "feature_routes", lambda ports: [*feature_routes(ports), *outside])

    async def main() -> None:
        async with running(tmp_path) as (gateway, _, management):
            body = (await management.respond(WireRequest(1, "GET", "/openapi.json"))).body
            paths, models = json.loads(body)["paths"], json.loads(body)["components"]["schemas"].keys()
            assert models >= RELEASED_MODELS
            assert set(re.findall(r'"#/components/schemas/([^"]+)"', body.decode())) <= models
            assert {"/api/v1/hello", "/api/v1/alarms"} <= paths.keys()
            assert "/api/v1/odd" not in paths
            for path, code in {
                "/hello": 200,
                "/odd": 200,
                "/broken": 500,
                "/users": 401,
                "/alarms": 401,
            }.items():
                assert (await management.respond(WireRequest(1, "GET", path))).code == code, path
            assert [
                text.removeprefix("management: ")
                for text in gateway.status.health().warnings
                if "feature" in text
            ] == [
                "routes of feature greedy are not served: /api/v1/users belongs to the gateway",
                "routes of feature greedy are not served: /api/v1/tags belongs to the gateway",
                "routes of feature greedy are not served: /api/v1/alarms belongs to feature alarms",
                "the routes of feature broken cannot be loaded: ModuleNotFoundError: no numpy",
            ]

    asyncio.run(main())
    assert [vars(record)["feature"] for record in caplog.records if "describe" in record.msg] == ["odd"]


MONITORING = """
import asyncio, pathlib, sys
from gateway.aio.clock import SystemClock
from gateway.api.http_service import HttpService
from gateway.config.load import load
from gateway.pipeline.plan.kinds import kinds
from gateway.runtime.runtime import Gateway

async def main(config):
    gateway = Gateway(config, state=config.parent / "state", clock=SystemClock())
    task = asyncio.create_task(gateway.run(load(config, kinds())))
    while not (gateway._is_started or task.done()):
        await asyncio.sleep(0.005)
    [http] = gateway.services.find(HttpService)
    for paths in ("/healthz /livez /metrics /v1/status /v1/points", "/v1/shadow"):
        before = set(sys.modules)
        for path in paths.split():
            reader, writer = await asyncio.open_connection(*http._server.address)
            writer.write(f"GET {path} HTTP/1.0\\r\\n\\r\\n".encode())
            assert (await reader.read()).split()[1] == (b"404" if "shadow" in path else b"200")
            writer.close()
        print(*sorted(name for name in sys.modules.keys() - before if name.startswith("gateway.")))
    print(*sys.modules)
    gateway._stop.set()
    await task

asyncio.run(main(pathlib.Path(sys.argv[1])))
"""


@pytest.mark.integration
def test_monitoring_imports_neither_features_nor_the_management_api(tmp_path: Path) -> None:
    config = tmp_path / "gateway.yaml"
    config.write_text(SITE)
    output = subprocess.check_output(
        [sys.executable, "-c", MONITORING, config], text=True, timeout=scaled_timeout(60)
    )
    by_monitoring, by_shadow, everything = map(str.split, output.splitlines())
    assert not [
        name for name in by_monitoring if name.startswith(("gateway.api.management", *SHIPPED_FEATURES))
    ]
    assert "gateway.features.shadows.api" in by_shadow
    assert not {"gateway.api.management.resources", "gateway.features.alarms.routes.api"} & set(everything)
