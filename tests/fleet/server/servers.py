"""A real fleet server on loopback, on a thread of the test, and gateways that pair with it.

with closing(RunningServer(tmp_path)) as server:
    gateway = server.pair("pump-7")            # its `Locations`
    answer = server.request(gateway, "GET", "/metadata/timestamp.json")
"""

from __future__ import annotations

import asyncio
import http.client
import queue
import ssl
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from gateway.aio.clock import SystemClock
from gateway.fleet.identity import Member
from gateway.fleet.joining import read_identity
from gateway.fleet.local_socket import LocalRequest, NotRunningError, send_request
from gateway.fleet.locations import Locations
from gateway.fleet.pairing.code import PairingCode
from gateway.fleet.pairing.pair import pair
from gateway.fleet.pairing.renewal import client_context
from gateway.fleet.report import Orders, Report
from gateway.fleet.server.https import Limits
from gateway.fleet.server.process import ServerProcess
from gateway.fleet.server.server_view import ServerView
from gateway.fleet.settings import Address, ServerSettings
from tests.fleet.repositories import SignedRepository
from tests.support.timeouts import scaled_timeout
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, ROOT, Background, until

TICK_S = 0.05


class HttpReply(NamedTuple):
    status: int
    body: bytes
    fields: http.client.HTTPMessage

    @property
    def text(self) -> str:
        return self.body.decode()


class ShiftedClock(SystemClock):
    """The system clock, with a wall time that a test can shift."""

    shift_s = 0.0

    def wall_ns(self) -> int:
        return time.time_ns() + int(self.shift_s * 1e9)


def anonymous_context() -> ssl.SSLContext:
    """Return a TLS context that presents no client certificate and accepts any server certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def new_gateway(folder: Path) -> Locations:
    folder.mkdir(parents=True, exist_ok=True)
    return Locations.from_state_dir(folder)


class Pairing:
    """A running `gateway fleet pair` that has shown its code and is waiting for admission."""

    def __init__(self, locations: Locations, url: str, name: str, *, valid_s: float = 0.0) -> None:
        self.locations = locations
        codes: queue.Queue[PairingCode | None] = queue.Queue()
        pool = ThreadPoolExecutor(1)
        self.end: Future[Member] = pool.submit(
            pair, locations, url, name, show=codes.put, ask_s=0.01, valid_s=valid_s or scaled_timeout(10)
        )
        self.end.add_done_callback(lambda _: codes.put(None))
        pool.shutdown(wait=False)
        self.code = codes.get(timeout=scaled_timeout(10)) or self.result()

    def result(self) -> Member:
        return self.end.result(scaled_timeout(10))


class ServerClient:
    """A client for the fleet server that uses `locations`, whether it runs in a thread or in a process."""

    def __init__(self, locations: Locations, gateways: Path) -> None:
        self.locations = locations
        self._gateways = gateways

    def send_request(self, action: str, result: Any = Any, **arguments: str) -> Any:
        request = LocalRequest(action=action, by="anna", arguments=arguments)
        return asyncio.run(
            send_request(self.locations.server_socket, request, result, within_s=scaled_timeout(30))
        )

    def view(self) -> ServerView:
        try:
            return self.send_request("server", ServerView)
        except NotRunningError as error:
            return ServerView(troubles=(str(error),))

    def await_serving(self) -> None:
        self.address = until(lambda: self.view().address, lambda: str(self.view()), within_s=30)
        self.url = f"https://{self.address}"
        self.port = int(self.address.rpartition(":")[2])

    def await_error(self, message: str) -> None:
        until(lambda: message in " ".join(self.view().troubles), lambda: str(self.view()))

    def start_pairing(self, name: str, *, folder: str = "", url: str = "", valid_s: float = 0.0) -> Pairing:
        return Pairing(new_gateway(self._gateways / (folder or name)), url or self.url, name, valid_s=valid_s)

    def admit(self, code: object, group: str = "plants", **arguments: str) -> Member:
        return self.send_request("admit", Member, code=str(code), group=group, **arguments)

    def pair(self, name: str, group: str = "plants") -> Locations:
        pairing = self.start_pairing(name)
        self.admit(pairing.code, group)
        pairing.result()
        return pairing.locations

    def connect(self, gateway: Locations | None) -> http.client.HTTPSConnection:
        context = anonymous_context() if gateway is None else client_context(gateway)
        return http.client.HTTPSConnection(self.address, context=context, timeout=scaled_timeout(10))

    def request(
        self, gateway: Locations | None, method: str, path: str, body: bytes | None = None, **fields: str
    ) -> HttpReply:
        """Send an HTTPS request. `fields` are headers with `_` for `-`: `If_Range="…"` sets If-Range."""
        with closing(self.connect(gateway)) as connection:
            connection.request(method, path, body, {k.replace("_", "-"): v for k, v in fields.items()})
            with connection.getresponse() as response:
                return HttpReply(response.status, response.read(), response.headers)

    def report(self, gateway: Locations, **fields: Any) -> HttpReply:
        identity = read_identity(gateway)
        report = Report(**{"gateway": identity.gateway, "group": identity.group, **fields})
        return self.request(gateway, "POST", "/v1/check-in", msgspec.json.encode(report))

    def check_in(self, gateway: Locations, **fields: Any) -> Orders:
        response = self.report(gateway, **fields)
        assert response.status == 200, response.text
        return msgspec.json.decode(response.body, type=Orders)


class RunningServer(ServerClient):
    """A fleet server on a background thread, with a new repository unless one is given.

    `settings` are `ServerSettings` fields.
    """

    def __init__(
        self,
        folder: Path,
        repository: SignedRepository | None = None,
        *,
        limits: Limits | None = None,
        **settings: Any,
    ) -> None:
        super().__init__(Locations.from_state_dir(folder / "keeper"), folder / "gateways")
        self.repository = repository or SignedRepository(folder / "repository")
        self.clock = ShiftedClock()
        self._limits = limits
        self.background = Background()
        self.locations.server.mkdir(parents=True, exist_ok=True)
        self.configure(**settings)
        self.start()
        self.await_serving()

    def configure(self, **settings: Any) -> None:
        """Write the server's settings file, as the gateway does."""
        usual = {
            "gateway": "keeper",
            "listen": Address(LOOPBACK, 0),
            "repository": str(self.repository.folder),
        }
        new = self.locations.server_settings.with_suffix(".new")
        new.write_bytes(msgspec.json.encode(ServerSettings(**{**usual, **settings})))
        new.replace(self.locations.server_settings)

    def start(self) -> None:
        self._process = ServerProcess(self.locations, clock=self.clock, limits=self._limits, tick_s=TICK_S)
        self.end = self.background.launch(self._process.run())

    def stop(self) -> None:
        self.background.do(self._process.stop)
        self.end.result(scaled_timeout(10))

    def close(self) -> None:
        try:
            self.stop()
        finally:
            self.background.close()


@contextmanager
def fleet_server(gateway: Gateway) -> Iterator[subprocess.Popen[bytes]]:
    """Run the fleet server of `gateway` as a separate process."""
    log = gateway.folder / "fleet-server.log"
    command = [sys.executable, "-m", "gateway.fleet.server", "--state", str(gateway.state)]
    with log.open("ab") as output, subprocess.Popen(command, stderr=output, cwd=ROOT) as process:
        try:
            yield process
        finally:
            process.kill()
    assert "Traceback" not in log.read_text(), log.read_text()
