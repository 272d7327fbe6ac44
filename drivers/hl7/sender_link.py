"""Keeps a source connected to a sender that listens, such as a laboratory analyser."""

from __future__ import annotations

import asyncio
import codecs
import ssl
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from drivers.hl7.config import Hl7Source
from drivers.hl7.inbound import InboundConnection
from gateway.aio.link_log import LinkLog
from gateway.aio.server.accepted import Connection, Peer
from gateway.aio.tasks.backoff import DEVICE_LIMIT_S, Backoff
from gateway.aio.tasks.detached_worker import DetachedWorker
from gateway.aio.transport.dns_lookup import Lookup
from gateway.aio.transport.error_text import explain
from gateway.aio.transport.pump import Pump
from gateway.aio.transport.tcp import connect_receiver
from gateway.core.clock import Clock
from gateway.core.errors import LinkError
from gateway.kit.link_keys import tls_files
from gateway.kit.one_shot import CONNECT_S, load_client_context

REJECTION_S: Final = 1.0  # a sender that closes this soon, without a message, has rejected the gateway
FIRST_MESSAGE_BYTES_MAX: Final = 1 << 20


class SenderLink:
    """The connection of a source with `host`.

    Unlike an `Endpoint`, it gives each connection its own session, so that the acknowledgement of a message
    is never sent on a later connection.
    """

    def __init__(
        self,
        model: Hl7Source,
        create_owner: Callable[[Connection], InboundConnection],
        clock: Clock,
        worker: DetachedWorker,
    ) -> None:
        assert model.host is not None
        self.last_error = ""
        self.is_starting = True  # the first attempt has no result yet
        self._model: Final = model
        self._host: Final = model.host
        self._create_owner: Final = create_owner
        self._clock: Final = clock
        self._worker: Final = worker
        self._lookup: Final = Lookup(model.host.host, model.host.port)
        self._log: Final = LinkLog("hl7", str(model.host))

    async def serve(self) -> None:
        """Connect and reconnect until cancelled. It is no error if the sender closes between messages."""
        backoff = Backoff(first_s=0.1, limit_s=DEVICE_LIMIT_S)
        while True:
            try:
                first_message = await self._first_message()
                connection, owner, pump = await self._connect()
                if first_message:
                    owner.session.send(first_message)
                    connection.flush()
                await self._receive(connection, owner, pump)
            except LinkError as error:
                self.last_error, self.is_starting = str(error), False
                self._log.down(self.last_error)
            else:
                backoff.reset()
            await asyncio.sleep(backoff.wait_s())

    async def _first_message(self) -> bytes:
        path = self._model.first_message_file
        return b"" if path is None else await self._worker.run(partial(_read_message, Path(path)))

    async def _connect(self) -> tuple[Connection, InboundConnection, Pump]:
        tls = load_client_context(tls_files(self._model)) if self._model.transport == "tls" else None
        try:
            async with asyncio.timeout(CONNECT_S):
                return await self._lookup.try_addresses(partial(self._connect_to, tls))
        except TimeoutError:
            awaited = "DNS response" if self._lookup.is_in_progress else "connection"
            reason = f"no {awaited} within {CONNECT_S:g} s"
        except OSError as error:
            reason = explain(error)
        raise LinkError(f"cannot connect to {self._host}: {reason}")

    async def _connect_to(
        self, tls: ssl.SSLContext | None, address: str
    ) -> tuple[Connection, InboundConnection, Pump]:
        connection = Connection(Peer(address, self._host.port), self._clock.monotonic_ns())
        owner = self._create_owner(connection)
        pump = connection.start(owner, self._clock)
        pump.set_probing(
            is_enabled=True
        )  # the source sends only responses, so only probes find a dead sender
        await connect_receiver(pump, tls, self._host.host, host=address, port=self._host.port)
        return connection, owner, pump

    async def _receive(self, connection: Connection, owner: InboundConnection, pump: Pump) -> None:
        """Wait until the connection ends. Raises `LinkError` if it was rejected or broke the protocol."""
        try:
            await asyncio.wait([pump.lost], timeout=REJECTION_S)
            is_accepted = connection.is_valid or not pump.lost.done()
            if is_accepted:
                self.last_error, self.is_starting = "", False
                self._log.up()
            await self._wait_closed(connection, pump)
        finally:
            await connection.stop()
        if pump.error is not None:
            raise pump.error
        if owner.session.is_broken:
            raise LinkError(f"{self._host}: {pump.lost.result()}")
        if not is_accepted:
            raise LinkError(f"{self._host} accepted the connection, then ended it: {pump.lost.result()}")

    async def _wait_closed(self, connection: Connection, pump: Pump) -> None:
        idle_ns = self._model.idle_ns
        while idle_ns and not pump.lost.done():
            left_ns = connection.last_read_ns + idle_ns - self._clock.monotonic_ns()
            if left_ns <= 0:
                pump.drop(f"idle timeout: no data received for {idle_ns / 1e9:g} s")
                break
            await asyncio.wait([pump.lost], timeout=left_ns / 1e9)
        await asyncio.wait([pump.lost])


def _read_message(path: Path) -> bytes:
    """Return the message in a file that any editor has saved. Blocks, and raises `LinkError`."""
    try:
        with path.open("rb") as file:
            data = file.read(FIRST_MESSAGE_BYTES_MAX + 1)
    except OSError as error:
        raise LinkError(f"cannot read first_message_file {path}: {error.strerror}") from error
    segments = [line for line in data.removeprefix(codecs.BOM_UTF8).splitlines() if line.strip()]
    headers = [index for index, line in enumerate(segments) if line.startswith(b"MSH")]
    if headers != [0] or len(data) > FIRST_MESSAGE_BYTES_MAX:
        raise LinkError(
            f"first_message_file {path}: expected one message of at most 1 MB that starts with MSH, "
            "not saved as UTF-16"
        )
    return b"\r".join([*segments, b""])
