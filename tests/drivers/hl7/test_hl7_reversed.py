"""A source that connects, and a destination that listens."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Coroutine
from contextlib import ExitStack, asynccontextmanager, closing
from pathlib import Path
from typing import Any

import pytest

from drivers.hl7.config import Hl7Destination, Hl7Source
from drivers.hl7.destination import ListeningHl7Destination
from drivers.hl7.receiver import Hl7Receiver
from drivers.hl7.wire.mllp import frame_message
from gateway.aio.tls import TlsFiles, client_context
from gateway.change.baseline import Baseline
from gateway.change.components import ComponentComparison
from gateway.change.snapshot import ComponentSnapshot, GatewaySnapshot
from gateway.core.errors import LinkError
from gateway.core.health.components import Component, ComponentState
from gateway.features.demo.ports import free_port
from gateway.features.documents.components import destination_component, source_components
from gateway.features.documents.delivery.router import QueueStatus
from gateway.features.documents.views import queue_view
from tests.aio.memory import LoopClock, until
from tests.drivers.hl7.input_rig import Intake
from tests.drivers.hl7.receivers import Caller, message, outgoing
from tests.support.certificates import Authority
from tests.support.virtual_time import run_with_real_waits

pytestmark = pytest.mark.integration
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
END = b"\x1c\r"


@pytest.fixture(autouse=True)
def _short_waits(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drivers.hl7.receiver.POLL_INTERVAL_S", 0.01)
    monkeypatch.setattr("drivers.hl7.sender_link.REJECTION_S", 0.05)
    monkeypatch.setattr("drivers.hl7.receiver_port.PORT_CHECK_S", 0.05)


@asynccontextmanager
async def running(work: Coroutine[None, None, None]) -> AsyncIterator[None]:
    async with asyncio.timeout(20), asyncio.TaskGroup() as tasks:
        task = tasks.create_task(work)
        await asyncio.sleep(0)
        yield
        task.cancel()


class Port:
    """A listening destination, and the connections of its receivers."""

    def __init__(self, number: int = 0, **keys: object) -> None:
        self.number = number or free_port()
        config = {"driver": "hl7", "listen": f"127.0.0.1:{self.number}", "timeout": "300ms", **keys}
        self.destination = ListeningHl7Destination(Hl7Destination.model_validate(config), LoopClock())
        self.adopted = 0
        self._writers = ExitStack()

    @asynccontextmanager
    async def open(self) -> AsyncIterator[Port]:
        def count() -> None:
            self.adopted += 1

        with self._writers, closing(self.destination):
            async with running(self.destination.serve(count)):
                yield self

    async def connect(self, address: str = "127.0.0.1", **options: Any) -> Streams:
        streams = await asyncio.open_connection("127.0.0.1", self.number, local_addr=(address, 0), **options)
        self._writers.callback(lambda writer: writer.transport.abort(), streams[1])  # keeps it open
        return streams

    def send(self) -> asyncio.Task[str | None]:
        return asyncio.create_task(self.destination.send(outgoing(message(1))))


async def acknowledge(receiver: Streams, sending: asyncio.Task[str | None]) -> None:
    assert await receiver[0].readuntil(END) == frame_message(message(1))
    Caller(receiver[1]).acknowledge(message(1))
    assert await sending is None


def connecting_source(port: int, **keys: object) -> Hl7Receiver:
    model = Hl7Source.model_validate({"driver": "hl7", "host": f"127.0.0.1:{port}", **keys})
    return Hl7Receiver(model, LoopClock())


def health(source: Hl7Receiver) -> Component:
    return next(source_components("analyser", source, handled=0, task=""))


def test_restarted_receiver_replaces_its_dead_connection() -> None:
    async def work() -> None:
        async with Port(allow=["127.0.0.1"]).open() as port:
            dead, _ = await port.connect()
            await until(lambda: port.adopted)
            sending = port.send()
            await dead.readuntil(END)
            await acknowledge(await port.connect(), sending)
            assert await dead.read() == b""

    run_with_real_waits(work())


def test_another_receiver_is_served_only_after_a_timeout() -> None:
    async def work() -> None:
        async with Port(allow=["127.0.0.0/29"]).open() as port:
            await port.connect()
            assert await (await port.connect("127.0.0.2"))[0].read() == b""
            with pytest.raises(TimeoutError, match=r"127.0.0.1 \(connected to .*no acknowledgement"):
                await port.send()
            await acknowledge(await port.connect("127.0.0.2"), port.send())
            assert await (await port.connect())[0].read() == b""

    run_with_real_waits(work())


def test_port_check_neither_replaces_the_receiver_nor_acknowledges() -> None:
    async def work() -> None:
        async with Port(allow=["127.0.0.1"]).open() as port:
            receiver, sending = await port.connect(), port.send()
            await until(lambda: port.adopted)
            _, check = await port.connect()
            Caller(check).acknowledge(message(1), "AR")
            check.close()
            await asyncio.sleep(0.1)
            await acknowledge(receiver, sending)
            assert port.adopted == 1

    run_with_real_waits(work())


def test_peer_outside_allow_gets_nothing_and_is_named() -> None:
    async def work() -> None:
        async with Port(allow=["127.0.0.2"], copies=1).open() as port:
            assert await (await port.connect())[0].read() == b""
            with pytest.raises(LinkError, match=r"from 127.0.0.2/32; last rejected: 127.0.0.1 \(address not"):
                await port.send()
            await acknowledge(await port.connect("127.0.0.2"), port.send())  # waiting has used no copy

    run_with_real_waits(work())


def snapshot(port: Port) -> dict[str, ComponentSnapshot]:
    """Return the destination's component while one message is queued."""
    status = port.destination.port_status()
    queue = QueueStatus(
        name="lis", is_configured=True, waiting=1, waiting_bytes=1, oldest_ns=0, delivered=0, refused=0,
        lost=0, held=None, last_error=status.awaited,
    )  # fmt: skip
    view = queue_view(queue, driver="hl7", now_ns=0, counters={})
    facts = destination_component(queue, view, task="", is_uplink=False, port=status)
    component = ComponentSnapshot(
        state=facts.state.value, reason=facts.reason, pending=facts.pending, entrance=facts.listener.entrance
    )
    return {"destination/lis": component}


def test_change_fails_only_if_the_receiver_cannot_return() -> None:
    async def findings(before: Baseline, port: Port) -> list[str]:
        async with port.open():
            now = GatewaySnapshot(pid=1, started="", configuration="", components=snapshot(port))
        return list(map(repr, ComponentComparison(before, now, {}).findings((), is_first_attempt=False)))

    async def work() -> None:
        async with Port(allow=["127.0.0.1"]).open() as old:
            await acknowledge(await old.connect(), old.send())
            before = Baseline(components=snapshot(old))
        assert await findings(before, Port(old.number, allow=["127.0.0.1"], copies=3)) == []
        assert "locks out 127.0.0.1" in (await findings(before, Port(old.number, allow=["127.0.0.2"])))[0]
        with socket.create_server(("127.0.0.1", old.number)):
            assert (
                "is down: cannot listen" in (await findings(before, Port(old.number, allow=["127.0.0.1"])))[0]
            )

    run_with_real_waits(work())


def test_both_roles_use_mutual_tls(tmp_path: Path) -> None:
    authority, intake = Authority(tmp_path, "clinic"), Intake()
    cert, key = authority.issue("gateway", dns="localhost")
    keys = {"transport": "tls", "ca": str(authority.file), "cert": str(cert), "key_file": str(key)}

    async def work() -> None:
        async with Port(**keys, timeout="10s").open() as port:
            sending = port.send()
            await port.connect(ssl=client_context(TlsFiles(ca=authority.file)), server_hostname="localhost")
            await until(lambda: "TLS handshake failed" in port.destination.port_status().awaited)
            source = connecting_source(port.number, host=f"localhost:{port.number}", **keys)
            async with running(source.run(intake)):
                assert await sending is None
            assert (port.adopted, intake.taken) == (1, [message(1)])

    run_with_real_waits(work())


def test_source_reconnects_and_reports_only_failures() -> None:
    async def work() -> None:
        port, intake, accepted = free_port(), Intake(), asyncio.Queue[Streams]()
        source = connecting_source(port, idle="200ms")
        assert health(source).state is ComponentState.STARTING
        async with running(source.run(intake)):
            await until(lambda: "connection refused" in health(source).reason)
            server = await asyncio.start_server(lambda *pair: accepted.put_nowait(pair), "127.0.0.1", port)
            with closing(server):
                (await accepted.get())[1].close()
                await until(lambda: "accepted the connection, then ended it" in health(source).reason)
                assert health(source).state is ComponentState.DOWN
                reader, writer = await accepted.get()
                writer.write(frame_message(message(9))[:-9])  # the sender hangs in a message
                assert await reader.read() == b""
                writer.close()
                for number in range(2):  # it closes after each message
                    reader, writer = await accepted.get()
                    assert health(source).state is ComponentState.OK
                    writer.write(frame_message(message(number)))
                    assert b"MSA|AA|C%d" % number in await reader.readuntil(END)
                    writer.close()
        assert intake.taken == [message(0), message(1)]

    run_with_real_waits(work())


@pytest.mark.parametrize(
    ("model", "keys", "found"),
    [
        (Hl7Source, {}, "no 'listen'"),
        (Hl7Source, {"host": "a", "listen": "127.0.0.1"}, "listen together with host"),
        (Hl7Source, {"host": "a", "protocol": "http"}, "protocol together with host"),
        (Hl7Destination, {"listen": "127.0.0.1"}, "to anyone"),
        (Hl7Destination, {"listen": "127.0.0.1", "allow": ["0.0.0.0/0"]}, "to anyone"),
        (Hl7Destination, {"listen": "127.0.0.1", "transport": "tls"}, "no 'ca'"),
        (Hl7Destination, {"listen": "127.0.0.1", "connections": 2}, "connections together with listen"),
        (Hl7Destination, {"listen": "127.0.0.1", "url": "http://a"}, "listen together with url"),
        (Hl7Destination, {"host": "a", "allow": ["127.0.0.1"]}, "allow without listen"),
    ],
)
def test_contradictory_or_open_settings_are_rejected(model: Any, keys: dict[str, object], found: str) -> None:
    assert found in next(model.model_validate({"driver": "hl7", **keys}).problems()).found


def test_the_first_message_is_sent_after_each_connect(tmp_path: Path) -> None:
    subscription = [b"MSH|^~\\&|GW||||||QRY^R02|1|P|2.3.1", b"QRD|20260101|R|I|Q1"]
    (file := tmp_path / "subscribe.hl7").write_text("QRD|1")
    received = []

    async def monitor(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            received.append(await reader.readuntil(END))

    async def work() -> None:
        async with await asyncio.start_server(monitor, "127.0.0.1", 0) as server:
            source = connecting_source(server.sockets[0].getsockname()[1], first_message_file=str(file))
            async with running(source.run(Intake())):
                await until(lambda: "expected one message" in source.last_error)
                file.write_bytes(b"\xef\xbb\xbf" + b"\r\n".join(subscription) + b"\r\n\r\n")
                await until(lambda: len(received) >= 2)

    run_with_real_waits(work())
    assert set(received) == {frame_message(b"\r".join(subscription) + b"\r")}
