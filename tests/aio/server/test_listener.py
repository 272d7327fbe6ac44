"""The listener: which clients are accepted, why others are rejected, and isolation between peers."""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import socket
import ssl
import subprocess
from pathlib import Path
from typing import Any

import pytest

from gateway.aio.clock import SystemClock
from gateway.aio.server.listener import EvictionPolicy, Limits, Listener, Medium, RejectionReason
from gateway.aio.tasks.backoff import Backoff
from gateway.aio.tls import TlsFileError, TlsFiles, client_context, server_context
from gateway.core.errors import InvariantError
from tests.aio.listener_rig import LOOPS, ConnectionRig, Factory, files, run_listener
from tests.aio.memory import until
from tests.support.certificates import Authority
from tests.support.manual_clock import ManualClock
from tests.support.peers import require


async def is_closed(reader: asyncio.StreamReader) -> bool:
    """Return whether the peer has closed or reset the connection."""
    try:
        return await reader.read(100) == b""
    except ConnectionError:
        return True


@LOOPS
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_each_connection_has_its_own_session(factory: Factory, host: str) -> None:
    async def script(listener: Listener, hall: ConnectionRig) -> None:
        lines = [await hall.connect(listener) for _ in range(3)]
        for number, (reader, writer) in enumerate(lines):
            writer.write(b"%d" % number)
            assert await reader.read(100) == b"%d" % number
        assert len(listener.connections) == 3
        lines[0][1].close()
        await until(lambda: len(listener.connections) == 2)

    listener, hall = run_listener(script, factory=factory, host=host)
    assert [owner.events[:2] for owner in hall.owners] == [["up", b"0"], ["up", b"1"], ["up", b"2"]]
    assert hall.owners[0].events[2:] == [("down", "closed by peer")]
    assert (listener.accepted, set(listener.refused.values())) == (3, {0})


@LOOPS
def test_protocol_error_or_internal_error_closes_only_that_connection(
    factory: Factory, caplog: pytest.LogCaptureFixture
) -> None:
    def fail(event: Any) -> None:
        if event == b"fault":
            raise ZeroDivisionError

    async def script(listener: Listener, hall: ConnectionRig) -> None:
        lines = [await hall.connect(listener) for _ in range(3)]
        await until(lambda: len(hall.owners) == 3)
        hall.owners[1].react = fail
        lines[0][1].write(b"GARBAGE")
        lines[1][1].write(b"fault")
        assert await is_closed(lines[0][0])
        assert await is_closed(lines[1][0])
        lines[2][1].write(b"fine")
        assert await lines[2][0].read(100) == b"fine"

    listener, _hall = run_listener(script, factory=factory)
    assert listener.crashes == 1
    (error_record,) = [record for record in caplog.records if record.levelno == logging.ERROR]
    assert error_record.exc_info is not None
    assert error_record.exc_info[0] is ZeroDivisionError


@LOOPS
def test_excess_connections_are_rejected_and_logged_once(
    factory: Factory, caplog: pytest.LogCaptureFixture
) -> None:
    async def script(listener: Listener, hall: ConnectionRig) -> None:
        first, second = await hall.connect(listener), await hall.connect(listener)
        await until(lambda: len(listener.connections) == 2)
        for _ in range(3):
            reader, writer = await hall.connect(listener)
            assert await is_closed(reader)
            writer.close()
        first[1].write(b"still here")
        assert await first[0].read(100) == b"still here"
        first[1].close()
        await until(lambda: len(listener.connections) == 1)
        third = await hall.connect(listener)
        third[1].write(b"room again")
        assert await third[0].read(100) == b"room again"
        second[1].close()
        third[1].close()

    listener, _hall = run_listener(script, factory=factory, limits=Limits(connections_max=2))
    assert listener.refused[RejectionReason.FULL] == 3
    (warning,) = [record for record in caplog.records if record.levelno == logging.WARNING]
    assert warning.__dict__["reason"] == "too many connections: the limit is 2"


def test_drop_idle_policy_evicts_the_longest_idle_connection() -> None:
    async def script(listener: Listener, hall: ConnectionRig) -> None:
        lines = [await hall.connect(listener) for _ in range(2)]
        for reader, writer in (*lines, lines[0]):  # the newer connection ends up idle longest
            writer.write(b"x")
            assert await reader.read(1) == b"x"
        lines.append(await hall.connect(listener))
        lines[2][1].write(b"y")  # only a valid request evicts an established connection
        assert await is_closed(lines[1][0])
        assert await lines[2][0].read(1) == b"y"

    _listener, hall = run_listener(script, limits=Limits(connections_max=2, full=EvictionPolicy.DROP_IDLE))
    assert hall.owners[1].events[-1] == ("down", "closed to free a slot: it was idle longest")


@pytest.mark.parametrize(
    ("allow", "is_in"), [("127.0.0.0/8", True), ("10.0.0.5/32", False), ("::1/128", False)]
)
@pytest.mark.parametrize("host", ["127.0.0.1", "::"])
def test_only_allowed_networks_can_connect(allow: str, is_in: bool, host: str) -> None:
    async def script(listener: Listener, hall: ConnectionRig) -> None:
        reader, writer = await hall.connect(listener)
        writer.write(b"me")
        assert await is_closed(reader) is not is_in
        writer.close()

    listener, hall = run_listener(script, host=host, limits=Limits(allow=(ipaddress.ip_network(allow),)))
    assert listener.refused[RejectionReason.NOT_ALLOWED] == (not is_in)
    assert [connection.peer.host for connection in hall.connections] == (["127.0.0.1"] if is_in else [])


def test_connection_rejected_by_the_protocol_is_closed() -> None:
    async def script(listener: Listener, hall: ConnectionRig) -> None:
        hall.refuse = "a master is already connected"
        reader, writer = await hall.connect(listener)
        assert await is_closed(reader)
        writer.close()

    listener, _hall = run_listener(script)
    assert listener.refused[RejectionReason.OWNER] == 1
    assert listener.accepted == 0


@LOOPS
def test_idle_client_is_disconnected_and_active_client_is_not(factory: Factory) -> None:
    async def script(listener: Listener, hall: ConnectionRig) -> None:
        idle, speaks = await hall.connect(listener), await hall.connect(listener)
        closed = asyncio.get_running_loop().create_task(is_closed(idle[0]))
        while not closed.done():
            speaks[1].write(b".")
            await speaks[0].read(1)
            clock.advance(0.01)
            await asyncio.sleep(0.01)
        assert len(listener.connections) == 1
        idle[1].close()
        speaks[1].close()

    clock = ManualClock()
    listener, _hall = run_listener(script, factory=factory, limits=Limits(idle_ns=200_000_000), clock=clock)
    assert listener.idle == 1


def test_bind_is_retried_until_the_address_is_free(caplog: pytest.LogCaptureFixture) -> None:
    async def main() -> None:
        other = socket.create_server(("127.0.0.1", 0))
        listener = Listener(
            "l", "127.0.0.1", other.getsockname()[1], accept=ConnectionRig().accept, clock=SystemClock(),
            backoff=Backoff(first_s=0.005, limit_s=0.01),
        )  # fmt: skip
        task = asyncio.get_running_loop().create_task(listener.serve())
        await until(lambda: bool(listener.last_error))
        assert "cannot listen on 127.0.0.1:" in listener.last_error
        await asyncio.sleep(0.05)
        other.close()
        await until(lambda: listener.bound is not None)
        assert listener.last_error == ""
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(main())
    assert len([record for record in caplog.records if record.levelno == logging.ERROR]) == 1


# UDP


@LOOPS
def test_each_udp_sender_has_its_own_session_until_it_is_idle(
    factory: Factory,
) -> None:
    async def script(listener: Listener, hall: ConnectionRig) -> None:
        assert listener.bound is not None
        with (
            socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as first,
            socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as second,
        ):
            for near in (first, second):
                near.connect(listener.bound)
                near.setblocking(False)
            first.send(b"1a")
            first.send(b"1b")
            second.send(b"2")
            received: list[bytes] = []

            def all_received() -> bool:
                for near in (first, second):
                    try:
                        received.append(near.recv(100))
                    except BlockingIOError:
                        pass
                return len(received) == 3

            await until(all_received)
            assert sorted(received) == [b"1a", b"1b", b"2"]
            assert len(listener.connections) == 2
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as third:
                third.sendto(b"3", listener.bound)
                await until(lambda: listener.refused[RejectionReason.FULL] == 1)
            await until(lambda: clock.advance(0.05) or not listener.connections)
            second.send(b"again")
            await until(lambda: len(hall.owners) == 3)

    clock, limits = ManualClock(), Limits(connections_max=2, idle_ns=200_000_000)
    listener, hall = run_listener(script, factory=factory, over=Medium.UDP, limits=limits, clock=clock)
    assert [owner.events[:3] for owner in hall.owners[:2]] == [
        ["up", b"1a", b"1b"],
        ["up", b"2", ("down", "idle timeout: no data received for 0.2 s")],
    ]
    assert listener.idle == 2


# TLS


@LOOPS
def test_tls_client_certificate_is_required_and_exposed(factory: Factory, tmp_path: Path) -> None:
    authority = Authority(tmp_path, "site")
    server_files, client_files = files(authority, "us"), files(authority, "them")

    async def script(listener: Listener, hall: ConnectionRig) -> None:
        reader, writer = await hall.connect(listener, ssl=client_context(client_files))
        writer.write(b"hello")
        assert await reader.read(100) == b"hello"
        writer.close()
        anonymous = client_context(TlsFiles(ca=authority.file))
        try:
            reader, writer = await hall.connect(listener, ssl=anonymous)
            writer.write(b"let me in")
            assert await is_closed(reader)
            writer.close()
        except (ssl.SSLError, ConnectionError):
            pass  # with TLS 1.2 the handshake itself fails
        reader, writer = await hall.connect(listener)  # no TLS at all
        writer.write(b"GET / HTTP/1.0\r\n\r\n")
        await is_closed(reader)
        writer.close()
        await until(lambda: listener.refused[RejectionReason.HANDSHAKE] == 2)

    _listener, hall = run_listener(script, factory=factory, over=Medium.TLS, tls=server_context(server_files))
    (connection,) = hall.connections
    assert connection.peer.certificate is not None
    assert client_files.cert is not None
    assert ssl.DER_cert_to_PEM_cert(connection.peer.certificate) == client_files.cert.read_text()


@pytest.mark.interop
@pytest.mark.parametrize("version", ["-tls1_2", "-tls1_3"])
def test_openssl_client_connects_with_tls_12_and_13(tmp_path: Path, version: str) -> None:
    authority = Authority(tmp_path, "site")
    server_files, client_files = files(authority, "us"), files(authority, "them")

    async def script(listener: Listener, hall: ConnectionRig) -> None:
        assert listener.bound is not None
        process = await asyncio.create_subprocess_exec(
            require("openssl"), "s_client", "-connect", f"127.0.0.1:{listener.bound[1]}", version, "-quiet",
            "-CAfile", str(client_files.ca), "-cert", str(client_files.cert),
            "-key", str(client_files.key_file),
            "-verify_return_error",
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL,
        )  # fmt: skip
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(b"hello\n")
        assert await process.stdout.readexactly(6) == b"hello\n"
        process.kill()
        await process.wait()

    run_listener(script, over=Medium.TLS, tls=server_context(server_files))


def test_tls_requires_version_12_and_a_certificate(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "site")
    for context in (server_context(files(authority, "us")), client_context(files(authority, "them"))):
        assert context.minimum_version is ssl.TLSVersion.TLSv1_2
        assert context.verify_mode is ssl.CERT_REQUIRED


def test_unusable_tls_files_are_reported_by_key(tmp_path: Path) -> None:
    authority = Authority(tmp_path, "site")
    good = files(authority, "us")
    assert good.cert is not None
    other = files(authority, "them")
    for invalid, key in (
        (TlsFiles(ca=good.cert.parent / "missing", cert=good.cert, key_file=good.key_file), "ca"),
        (TlsFiles(ca=good.key_file, cert=good.cert, key_file=good.key_file), "ca"),
        (TlsFiles(ca=good.ca, cert=good.cert, key_file=other.key_file), "cert"),
        (TlsFiles(cert=good.cert, key_file=good.key_file), "ca"),
    ):
        with pytest.raises(TlsFileError) as caught:
            server_context(invalid)
        assert caught.value.key == key
    assert good.digest() == files_digest(good)
    assert TlsFiles(ca=tmp_path / "missing").digest() == ""


def files_digest(of: TlsFiles) -> str:
    assert of.cert is not None
    before = of.cert.read_bytes()
    of.cert.write_bytes(before + b"\n")
    changed = of.digest()
    of.cert.write_bytes(before)
    assert changed != of.digest()
    return of.digest()


def test_tls_listener_without_a_context_raises_invariant_error() -> None:
    with pytest.raises(InvariantError):
        Listener("l", "::", 0, accept=ConnectionRig().accept, clock=SystemClock(), over=Medium.TLS)
