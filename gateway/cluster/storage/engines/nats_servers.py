"""Whether NATS keeps what it confirms: only its monitoring port says how a server is set."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Sequence
from typing import Final
from urllib.parse import urlsplit

import msgspec

from gateway.aio.http.blocking import REQUEST_ERRORS, BoundedHttp
from gateway.aio.tls import trusting
from gateway.aio.waiting import wait_at_most
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.engines.nats_link import PATIENCE_S
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

TIMEOUT_S: Final = 3.0
ANSWER_BYTES_MAX: Final = 1 << 20
CHECK_S: Final = 10.0  # a server can be started anew with other settings
AGAIN_S: Final = 1.0  # until all is well
EXPECTED: Final = "version 2.12 or later with jetstream {sync_interval: always}"


class _Config(msgspec.Struct):
    sync_always: bool = False


class _JetStream(msgspec.Struct):
    config: _Config | None = None


class _Server(msgspec.Struct):
    """Of the answer of `/varz`."""

    server_name: str
    version: str
    jetstream: _JetStream


_decode: Final = msgspec.json.Decoder(_Server).decode


class ServerCheck:
    """`run` it. Before the first write, and before each one, `require` all to be well."""

    def __init__(
        self,
        urls: Sequence[str],
        keepers: Callable[[], Awaitable[frozenset[str]]],
        *,
        tls: ssl.SSLContext | None,
    ) -> None:
        """`keepers`: names of the servers that have our streams."""
        self._urls: Final = urls
        self._keepers: Final = keepers
        self._tls: Final = tls
        self._known: Final[set[str]] = set()  # that sync each write
        self._is_decided: Final = asyncio.Event()
        self._trouble = "the monitoring of NATS has not answered yet"

    async def run(self) -> None:
        """Until it is cancelled."""
        while True:
            try:
                self._trouble = await self._look()
                self._is_decided.set()
            except NoAnswer as error:
                if not self._is_decided.is_set():
                    self._trouble = str(error)
            except GatewayError as error:
                self._trouble = str(error)
                self._is_decided.set()
            is_well = self._is_decided.is_set() and not self._trouble
            await asyncio.sleep(CHECK_S if is_well else AGAIN_S)

    async def require(self) -> None:
        """Raises `GatewayError` where a server may forget what it confirmed."""
        if not self._is_decided.is_set():
            await wait_at_most(PATIENCE_S, self._is_decided)
            if not self._is_decided.is_set():
                raise NoAnswer(self._trouble, may_have_happened=False)
        if self._trouble:
            raise GatewayError(self._trouble)

    async def _look(self) -> str:
        """Which server is set wrongly; empty where none is. Raises `NoAnswer` where some do not say."""
        answers = await asyncio.gather(*(asyncio.to_thread(self._ask, url) for url in self._urls))
        for server in answers:
            if isinstance(server, _Server):
                if server.jetstream.config is None or not server.jetstream.config.sync_always:
                    return (
                        f"the NATS server {server.server_name} (version {server.version}) confirms writes"
                        f" that a power cut undoes: expected {EXPECTED}"
                    )
                self._known.add(server.server_name)
        silent = [one for one in answers if isinstance(one, str)]
        if len(silent) == len(answers):
            raise NoAnswer(silent[0], may_have_happened=False)
        keepers = await self._keepers()
        unknown = sorted(keepers - self._known)
        if len(unknown) > len(silent):
            return f"the NATS server {unknown[0]} keeps our keys, but `monitoring` does not name it"
        if 2 * len(unknown) >= len(keepers):
            reason = silent[0] if silent else "the log has no leader"
            raise NoAnswer(reason, may_have_happened=False)
        return ""

    def _ask(self, url: str) -> _Server | str:
        """Blocks. A text: why there is no answer."""
        parts = urlsplit(url)
        try:
            context = (self._tls or trusting()) if parts.scheme == "https" else None
            connection = BoundedHttp(
                parts.netloc, timeout_s=TIMEOUT_S, bytes_max=ANSWER_BYTES_MAX, context=context
            )
            try:
                server = _decode(connection.fetch("GET", f"{parts.path}/varz").body)
            finally:
                connection.close()
        except (*REQUEST_ERRORS, *DECODE_ERRORS) as error:
            return f"{url}/varz, the monitoring of NATS, does not answer: {error}"
        if server.jetstream.config is None:
            return f"the NATS server {server.server_name} has no JetStream"
        return server
