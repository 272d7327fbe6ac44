"""A gateway in this process whose connections are tested through `POST /config/test`."""

from __future__ import annotations

import asyncio
import contextlib
import json
import select
import socket
from collections.abc import AsyncIterator, Callable, Iterator
from pathlib import Path
from typing import Any
from unittest.mock import patch

from gateway.aio.clock import SystemClock
from gateway.api.connections.runner import run_order
from gateway.api.management import connection_tests
from gateway.api.management.service import ManagementService
from gateway.api.request import Caller, Request
from gateway.config.load import load
from gateway.core.role import Role
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.status.status import Status
from gateway.runtime.runtime import Gateway
from tests.support.misbehaving_server import serving
from tests.support.timeouts import scaled_timeout
from tests.system.waiting import until

HEAD = 'version: 1\ngateway: {name: g, site: s}\nhttp: {listen: "127.0.0.1:0"}\n'
ENGINEER = Caller(name="erik", role=Role.ENGINEER)
BANNER = b"SSH-2.0-Classified_9.2 banner\r\n\r\n"


class Rig:
    """Sends requests to the management API of a running gateway."""

    def __init__(self, folder: Path, management: ManagementService) -> None:
        self.folder, self.state = folder / "etc", folder / "state"
        self._router = management._get_resources().router

    async def request(self, route: str, body: object = None, caller: Caller = ENGINEER) -> tuple[int, Any]:
        method, path = route.split()
        data = b"" if body is None else json.dumps(body).encode()
        response = await self._router.respond(Request(caller=caller, method=method, path=path, body=data))
        return response.code, json.loads(response.body or b"null")

    async def test(self, path: str, changes: dict[str, Any] | None = None, **more: Any) -> dict[str, Any]:
        """Test the entry at the dotted `path`, after setting the values of `changes` at their paths."""
        code, result = await self.request("POST /config/test", body_of(path, changes, **more))
        assert code == 200, result
        assert result["ok"] is (result["outcome"] == "passed")
        return result

    async def new(self, path: str, value: dict[str, Any], **more: Any) -> dict[str, Any]:
        """Test an entry that is not in the configuration."""
        return await self.test(path, {path: value}, **more)

    async def device(self, link: dict[str, Any], device: dict[str, Any], **more: Any) -> dict[str, Any]:
        """Test a new device on a new link."""
        return await self.test("devices.d", {"links.l": link, "devices.d": {"link": "l", **device}}, **more)

    async def until_state(self, component: str, state: str) -> None:
        """Wait until a component such as `link/plc` has a state."""
        async with asyncio.timeout(scaled_timeout(20)):
            while self.state_of(component) != state:  # noqa: ASYNC110 - there is no event to wait for
                await asyncio.sleep(0.01)

    state_of: Callable[[str], str]

    def audit(self) -> list[dict[str, Any]]:
        files = sorted(self.state.rglob("access-*"))
        return [json.loads(line) for file in files for line in file.read_text().splitlines()]


def body_of(path: str, changes: dict[str, Any] | None = None, **more: Any) -> dict[str, Any]:
    operations = [
        {"op": "set", "path": key.split("."), "value": value} for key, value in (changes or {}).items()
    ]
    return {"path": path.split("."), "operations": operations, **more}


def assert_result(result: dict[str, Any], outcome: str, *texts: str) -> None:
    assert result["outcome"] == outcome, result
    for text in texts:
        assert text in result["summary"], result


@contextlib.asynccontextmanager
async def running(
    folder: Path, text: str = "", *, secrets: dict[str, str] | None = None, has_child: bool = False
) -> AsyncIterator[Rig]:
    """Run a gateway with stored `secrets`. Without `has_child`, tests run in this process, to save time."""
    config, stored = folder / "etc" / "gateway.yaml", folder / "state" / "credentials"
    config.parent.mkdir(exist_ok=True)
    stored.mkdir(parents=True, exist_ok=True)
    config.write_text(HEAD + text)
    for name, value in (secrets or {}).items():
        (stored / name).touch(0o600)
        (stored / name).write_text(value)
    gateway = Gateway(config, state=stored.parent, clock=SystemClock())
    task = asyncio.create_task(gateway.run(load(config, kinds(state=stored.parent))))
    try:
        async with asyncio.timeout(scaled_timeout(20)):
            while not (gateway._is_started or task.done()):  # noqa: ASYNC110 - there is no event to wait for
                await asyncio.sleep(0.005)
        [management] = gateway.services.find(ManagementService)
        rig = Rig(folder, management)
        model = management._ports.host(Status).model
        rig.state_of = lambda name: {v.facts.id: v.base_state.value for v in model.report().verdicts}[name]
        with (
            contextlib.nullcontext()
            if has_child
            else patch.object(connection_tests, "run_in_child", run_order)
        ):
            yield rig
    finally:
        gateway._stop.set()
        await task


class Recorder:
    """The port of a loopback server, and the bytes that each of its connections received."""

    def __init__(self) -> None:
        self.port = 0
        self.connections: list[bytearray] = []

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    async def wait_for_connections(self) -> list[bytearray]:
        """Return the connections once there is one. A client is connected before the server's thread runs."""
        return await asyncio.to_thread(until, lambda: self.connections, "a connection")


@contextlib.contextmanager
def recording(
    *, greeting: bytes = b"", respond: Callable[[bytes], bytes] = lambda _: b""
) -> Iterator[Recorder]:
    """Run a server that sends `greeting`, then records each chunk and responds to it."""
    recorder = Recorder()

    def script(peer: socket.socket) -> None:
        received = bytearray()
        recorder.connections.append(received)
        peer.sendall(greeting)
        while data := peer.recv(65_536):
            received += data
            peer.sendall(respond(data))

    with serving(script) as recorder.port:
        yield recorder


@contextlib.contextmanager
def tapping(port: int) -> Iterator[Recorder]:
    """Run a proxy to a loopback port that records what clients send."""
    recorder = Recorder()

    def script(peer: socket.socket) -> None:
        received = bytearray()
        recorder.connections.append(received)
        with socket.create_connection(("127.0.0.1", port)) as server:
            while True:
                for source in select.select([peer, server], [], [])[0]:
                    if not (data := source.recv(65_536)):
                        return
                    if source is peer:
                        received += data
                    (server if source is peer else peer).sendall(data)

    with serving(script) as recorder.port:
        yield recorder
