"""Every protocol server applies the listener policy. The scanner has its own loopback address."""

from __future__ import annotations

import asyncio
import json
import logging
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from drivers.dicom.associations import Associations
from drivers.dnp3.wire.link import DIR, PRM, Frame, encode
from drivers.fhir.server import client_connection, http_session
from drivers.hl7.config import Hl7Source
from drivers.hl7.receiver import Hl7Receiver
from drivers.opcua.wire.security import SecurityMode
from gateway.aio.clock import SystemClock
from gateway.aio.host.loop import loop_factory
from gateway.aio.server.listener import Listener
from gateway.aio.tls import verifying_context
from gateway.cluster.incoming import Identity, IncomingConnections
from gateway.cluster.storage.sites.wire import line_session
from gateway.cluster.storage.sites.wire.frames import VERSION, Hello
from gateway.cluster.wire.frames import ClientHello, encode_frame
from gateway.config.load import load
from gateway.core.errors import RemoteProtocolError
from gateway.core.health.admission import FIRST_REQUEST_NS, RESERVE_FACTOR
from gateway.pipeline.flow.values.image import Image
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.aio.memory import until
from tests.drivers.fhir.server.fhir_callers import serving
from tests.drivers.opcua.running_server import CONNECTIONS_MAX, USER, running, url_of
from tests.drivers.opcua.served import Commands
from tests.support.declared_limits import reaches
from tests.support.manual_clock import ManualClock
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow

SCANNER = "127.0.0.2"
SITE = """
version: 1
gateway: {name: g}
links:
  plc: {driver: modbus, host: 127.0.0.1}
  scada: {listen: "127.0.0.1:0", connections: 2, %s}
devices:
  d: {link: plc, unit: 1, tags: {n: {at: "hr:0", type: uint16}}}
expose:
  - {link: scada, %s}
"""
POINT_SERVERS = {
    "modbus": (
        "driver: modbus, role: server, full: drop_idle",
        'unit: 1, points: {d/n: {at: "hr:0", type: uint16}}',
    ),
    "dnp3": ("driver: dnp3, role: outstation, local: 10", 'points: {d/n: {at: "ai:0"}}'),
    "iec104": ("driver: iec104, role: server", "common_address: 1, points: {d/n: {at: 1, type: float}}"),
}
REQUESTS = {
    "modbus": bytes.fromhex("0001 0000 0006 01 03 0000 0001"),
    "dnp3": encode(Frame(DIR | PRM | 9, 10, 1)),  # REQUEST_LINK_STATUS
    "iec104": bytes.fromhex("68 04 43 00 00 00"),  # TESTFR, all that a standby connection sends
    "hl7": b"\x0bMSH|^~\\&|A|B|C|D|20260101||ADT^A01|1|P|2.5\r\x1c\r",
}


class Intake:
    """A fake intake that accepts a message once `is_open` is set."""

    def __init__(self) -> None:
        self.is_open = asyncio.Event()
        self.is_open.set()

    def accept_short(self, *_arguments: Any, **_options: Any) -> bool:
        return False

    async def accept(self, *_arguments: Any, **_options: Any) -> None:
        await self.is_open.wait()


class Peers(ExitStack):
    """Connections to one listener."""

    def __init__(self, listener: Listener) -> None:
        super().__init__()
        self.listener = listener

    async def connect(self, host: str = "127.0.0.1") -> socket.socket:
        sock = self.enter_context(socket.socket())
        sock.bind((host, 0))
        sock.setblocking(False)
        await asyncio.get_running_loop().sock_connect(sock, self.listener.bound)
        return sock

    async def scan(self, count: int) -> None:
        """Open `count` idle connections, and wait until the listener has accepted or rejected all of them."""

        def seen() -> int:
            return self.listener.load().connections + self.listener.load().turned_away

        before = seen()
        for _ in range(count):
            await self.connect(SCANNER)
        await until(lambda: seen() >= before + count)


async def read(sock: socket.socket) -> bytes:
    try:
        return await asyncio.get_running_loop().sock_recv(sock, 4096)
    except ConnectionError:
        return b""


async def exchange(sock: socket.socket, request: bytes) -> bytes:
    sock.send(request)
    return await read(sock)


@asynccontextmanager
async def running_listener(work: Any, listener: Callable[[], Listener | None]) -> AsyncIterator[Peers]:
    task = asyncio.create_task(work)
    try:
        async with asyncio.timeout(scaled_timeout(20)):
            await until(lambda: listener() is not None and listener().bound is not None)
            with Peers(listener()) as peers:
                yield peers
    finally:
        task.cancel()
        await asyncio.wait([task])


def mllp(intake: Intake | None = None, clock: ManualClock | None = None, **keys: object) -> Any:
    model = Hl7Source.model_validate({"driver": "hl7", "listen": "127.0.0.1:0", "connections": 2, **keys})
    source = Hl7Receiver(model, clock)
    return running_listener(source.run(intake or Intake()), lambda: source.listener)


def server_of(protocol: str, folder: Path, *, without: str = "", clock: ManualClock | None = None) -> Any:
    if protocol == "hl7":
        return mllp()
    (folder / "gateway.yaml").write_text((SITE % POINT_SERVERS[protocol]).replace(without, ""))
    site = compile_site(load(folder, kinds()))
    server = site.servers["scada"].make_server(
        command_service=Commands(), launch=None, clock=clock or SystemClock()
    )
    server.bind(Image(site.layouts).snapshot)
    assert server.report(0).listener.limit == 2
    return running_listener(server.listener.serve(), lambda: server.listener)


def valid(listener: Listener) -> int:
    return sum(connection.is_valid for connection in listener.connections)


@reaches("gateway.aio.server.listener.CONNECTIONS_MAX")
@pytest.mark.parametrize("protocol", REQUESTS)
def test_a_scanner_neither_locks_out_nor_displaces_a_quiet_client(protocol: str, tmp_path: Path) -> None:
    async def main() -> None:
        async with server_of(protocol, tmp_path) as peers:
            await peers.scan(10)
            client = await peers.connect()
            assert await exchange(client, REQUESTS[protocol])
            await until(lambda: valid(peers.listener) == 1)
            await peers.scan(20)
            assert valid(peers.listener) == 1
            assert peers.listener.load().connections <= 2 + 2 * RESERVE_FACTOR
            assert await exchange(client, REQUESTS[protocol])

    asyncio.run(main())


@pytest.mark.parametrize("protocol", ["modbus", "iec104", "hl7"])
def test_a_new_client_replaces_the_longest_idle_one_with_its_first_request(
    protocol: str, tmp_path: Path
) -> None:
    async def main() -> None:
        async with server_of(protocol, tmp_path) as peers:
            first, second = await peers.connect(), await peers.connect()
            for sock in (first, second, first):
                assert await exchange(sock, REQUESTS[protocol])
            await peers.scan(10)
            assert valid(peers.listener) == 2
            assert await exchange(await peers.connect(), REQUESTS[protocol])
            assert await read(second) == b""
            assert await exchange(first, REQUESTS[protocol])

    asyncio.run(main())


def test_one_host_cannot_lock_others_out_of_a_modbus_server(tmp_path: Path) -> None:
    async def main() -> None:
        async with server_of("modbus", tmp_path, without=", full: drop_idle") as peers:
            clients = [await peers.connect(), await peers.connect()]
            for client in clients:
                assert await exchange(client, REQUESTS["modbus"])
            for client in (await peers.connect("127.0.0.3"), *clients):
                assert await exchange(client, REQUESTS["modbus"])

    asyncio.run(main())


def test_a_modbus_server_learns_the_rhythm_of_a_slow_poller(tmp_path: Path) -> None:
    async def main() -> None:
        clock = ManualClock()
        async with server_of("modbus", tmp_path, without=", full: drop_idle", clock=clock) as peers:
            slow = await peers.connect()
            assert await exchange(slow, REQUESTS["modbus"])
            clock.advance(30)
            assert await exchange(slow, REQUESTS["modbus"])
            for _ in range(2):  # the second replaces the first, which has been silent for less long
                clock.advance(12)
                assert await exchange(await peers.connect(), REQUESTS["modbus"])
            assert await exchange(slow, REQUESTS["modbus"])

    asyncio.run(main())


def test_a_control_centre_that_reconnects_replaces_only_its_own_connection(tmp_path: Path) -> None:
    start = bytes.fromhex("68 04 07 00 00 00")

    async def main() -> None:
        async with server_of("iec104", tmp_path) as peers:
            standby = await peers.connect()
            assert await exchange(standby, REQUESTS["iec104"])
            for _ in range(2):
                assert await exchange(await peers.connect(), start)
            assert peers.listener.load().turned_away == 0
            assert await exchange(standby, REQUESTS["iec104"])

    asyncio.run(main())


@pytest.mark.parametrize("keys", [{"connections": 1}, {"connections_per_peer": 1}])
def test_a_sender_that_waits_for_its_acknowledgement_is_not_evicted(keys: dict[str, int]) -> None:
    async def main() -> None:
        intake = Intake()
        intake.is_open.clear()
        async with mllp(intake, **keys) as peers:
            sender = await peers.connect()
            sender.send(REQUESTS["hl7"])
            await until(lambda: valid(peers.listener) == 1)
            assert await read(await peers.connect()) == b""
            intake.is_open.set()
            assert b"MSA|AA" in await read(sender)

    asyncio.run(main())


def test_idle_connection_above_limit_times_out(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("gateway.aio.server.listener._RESERVE_CHECK_S", 0.01)

    async def main() -> None:
        clock = ManualClock()
        async with mllp(clock=clock, connections=1) as peers:
            sender = await peers.connect()
            assert await exchange(sender, REQUESTS["hl7"])
            idle = await peers.connect(SCANNER)
            await until(lambda: peers.listener.load().connections == 2)
            clock.now_ns += FIRST_REQUEST_NS
            assert await read(idle) == b""
            assert await exchange(sender, REQUESTS["hl7"])

    asyncio.run(main())


def test_a_scanner_at_mllp_is_logged_once_per_reason(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        async with mllp() as peers:
            for number in range(20):
                for probe in (b"\x16\x03\x01\x02\x00", b"x" * (5000 + number)):
                    assert await exchange(await peers.connect(SCANNER), probe) == b""
            await peers.scan(20)

    asyncio.run(main())
    assert len([record for record in caplog.records if record.levelno >= logging.WARNING]) == 3


def test_opcua_channels_without_session_are_evicted(tmp_path: Path) -> None:
    asyncua = pytest.importorskip("asyncua")

    async def main() -> None:
        clock = ManualClock()
        clock.now_ns = SystemClock().wall_ns()
        async with running(tmp_path, modes=[SecurityMode.NONE], clock=clock) as server:
            quiet = asyncua.Client(url_of(server), timeout=scaled_timeout(20), watchdog_intervall=3600)
            quiet.set_user(USER[0])
            quiet.set_password(USER[1])
            await quiet.connect()
            channels = [asyncua.Client(url_of(server)) for _ in range(CONNECTIONS_MAX - 1)]
            for channel in channels:
                await channel.connect_socket()
                await channel.send_hello()
                await channel.open_secure_channel()
            assert valid(server.listener) == 1
            clock.now_ns += FIRST_REQUEST_NS
            async with asyncua.Client(url_of(server), timeout=scaled_timeout(20)):
                assert valid(server.listener) == 2
            await quiet.disconnect()
            for channel in channels:
                channel.disconnect_socket()

    asyncio.run(main())


def test_idle_connections_do_not_lock_clients_out_of_cluster() -> None:
    class Member:
        def leader(self) -> int:
            return 1

    async def main() -> None:
        incoming = IncomingConnections(
            Identity("plant", 1), "127.0.0.1", 0, receiver=Member(), memory=None, clock=SystemClock()
        )
        async with running_listener(incoming.listener.serve(), lambda: incoming.listener) as peers:
            for _ in range(3):  # each batch is smaller than the socket's backlog
                await peers.scan(97)
            assert await exchange(await peers.connect(), encode_frame(ClientHello(1, "plant")))
            assert (incoming.clients, valid(incoming.listener)) == (1, 1)

    asyncio.run(main())


@reaches("gateway.cluster.storage.sites.wire.line_session.UNACCEPTED_BYTES_MAX")
def test_a_site_that_is_not_accepted_cannot_send_much() -> None:
    remote, local = line_session.LineSession(), line_session.LineSession()
    local.is_accepted = False
    remote.send_hello(Hello(VERSION, "x" * 200_000, "south", "line"))

    def send_all() -> None:
        for _ in range(100):
            for data in remote.to_send(0):
                local.receive(data, 0)
            remote.sent(0)

    with pytest.raises(RemoteProtocolError, match="more than 65536 bytes"):
        send_all()


def test_idle_dicom_caller_is_evicted_but_association_is_not() -> None:
    table, second_ns = Associations(2, per_caller=2), 1_000_000_000
    near, remote = socket.socketpair()
    with near, remote, socket.socket() as unused:
        assert table.admit(1, unused, "modality", 0)
        assert table.request_received(1, 0)
        assert table.admit(2, near, SCANNER, 0)
        assert not table.admit(3, unused, "other", 0)
        assert table.admit(4, unused, "other", second_ns)
        assert remote.recv(1) == b""
        assert not table.request_received(2, second_ns)
        assert table.request_received(4, second_ns)
        assert not table.admit(5, unused, "third", 1000 * second_ns)


@pytest.mark.parametrize("factory", [asyncio.new_event_loop, loop_factory()])
def test_fhir_server_evicts_connections_that_never_start_tls(tmp_path: Path, factory: Any) -> None:
    async def main() -> None:
        async with serving(tmp_path, connections=2) as site:
            with Peers(site.server.listener) as peers:
                oldest = await peers.connect(SCANNER)
                await until(lambda: peers.listener.load().connections == 1)
                await peers.scan(10)
                assert await read(oldest) == b""
                assert (await site.request("GET", "metadata")).status == 200

    with asyncio.Runner(loop_factory=factory) as runner:
        runner.run(main())


@reaches(
    "drivers.fhir.server.http_session.BODY_BYTES_MAX", "drivers.fhir.server.http_session.HEADER_BYTES_MAX"
)
def test_the_fhir_server_names_its_limits(tmp_path: Path) -> None:
    async def main() -> None:
        async with serving(tmp_path, write=["Patient"]) as site:
            response = await site.request("POST", "Patient", b"x" * 20_000_000)
            assert (response.status, b"at most 4194304 bytes (4 MiB)" in response.body) == (413, True)
            response = await site.request("GET", "Patient", Padding="x" * 600_000)
            assert (response.status, b"at most 32768 bytes" in response.body) == (431, True)

    asyncio.run(main())


@reaches("drivers.fhir.server.http_session.UNCHECKED_BYTES_MAX")
def test_a_long_fhir_body_is_read_only_with_a_valid_token(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(client_connection, "LINGER_S", 0.05)
    head = b"POST /fhir/Patient HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer a.b.c\r\nContent-Length: 4000000"

    async def main() -> None:
        async with serving(tmp_path, write=["Patient"]) as site:
            reader, writer = await asyncio.open_connection(
                "127.0.0.1", site.port, ssl=verifying_context(file=site.ca)
            )
            writer.write(head + b"\r\n\r\n" + b" " * (http_session.UNCHECKED_BYTES_MAX + 1))
            assert (await reader.read()).startswith(b"HTTP/1.1 401")
            writer.close()
            body = json.dumps({"resourceType": "Patient"}).encode() + b" " * 1_000_000
            assert (await site.request("POST", "Patient", body)).status == 201

    asyncio.run(main())


@reaches("drivers.fhir.server.http_session.REQUEST_TIMEOUT_NS")
def test_more_bytes_do_not_extend_the_time_for_a_fhir_request() -> None:
    session = http_session.ServerSession()
    session.receive(b"GET /", 0)
    session.receive(b"f", http_session.REQUEST_TIMEOUT_NS - 1)
    assert session.deadline_ns() == http_session.REQUEST_TIMEOUT_NS
    with pytest.raises(RemoteProtocolError, match="within 30 s"):
        session.on_deadline(http_session.REQUEST_TIMEOUT_NS)
