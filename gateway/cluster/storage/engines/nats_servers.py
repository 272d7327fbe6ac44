"""Check that the NATS servers sync each write before acknowledging it.

Only the monitoring port reveals this setting.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable, Sequence
from typing import Final
from urllib.parse import urlsplit

import msgspec

from gateway.aio.http.blocking import REQUEST_ERRORS, BoundedHttp
from gateway.aio.tasks.waiting import wait_at_most
from gateway.aio.tls import verifying_context
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.engines.nats_link import TIMEOUT_S as PATIENCE_S
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

TIMEOUT_S: Final = 3.0
RESPONSE_BYTES_MAX: Final = 1 << 20
CHECK_INTERVAL_S: Final = 10.0  # checked repeatedly, because a server can restart with different settings
RETRY_DELAY_S: Final = 1.0  # interval between checks until one passes
EXPECTED: Final = "version 2.12 or later with jetstream {sync_interval: always}"


class _Config(msgspec.Struct):
    sync_always: bool = False


class _JetStream(msgspec.Struct):
    config: _Config | None = None


class _Server(msgspec.Struct):
    """The relevant fields of the `/varz` response."""

    server_name: str
    version: str
    jetstream: _JetStream


_decode: Final = msgspec.json.Decoder(_Server).decode


class ServerCheck:
    """A periodic check of the servers' durability settings.

    Start `run`, and call `require` before every write.
    """

    def __init__(
        self,
        urls: Sequence[str],
        stream_hosts: Callable[[], Awaitable[frozenset[str]]],
        *,
        tls: ssl.SSLContext | None,
    ) -> None:
        """Create the check.

        `stream_hosts` returns the names of the servers that host the gateway's streams.
        """
        self._urls: Final = urls
        self._stream_hosts: Final = stream_hosts
        self._tls: Final = tls
        self._verified: Final[set[str]] = set()  # servers known to sync each write
        self.unreachable: tuple[str, ...] = ()  # the URLs that did not respond to the last check
        self._is_decided: Final = asyncio.Event()
        self._error = "no response from the NATS monitoring endpoint yet"

    async def run(self) -> None:
        """Check the servers periodically until cancelled."""
        while True:
            try:
                self._error = await self._check_servers()
                self._is_decided.set()
            except NoAnswer as error:
                if not self._is_decided.is_set():
                    self._error = str(error)
            except GatewayError as error:
                self._error = str(error)
                self._is_decided.set()
            is_ok = self._is_decided.is_set() and not self._error
            await asyncio.sleep(CHECK_INTERVAL_S if is_ok else RETRY_DELAY_S)

    async def require(self) -> None:
        """Raise `GatewayError` if a server could lose writes that it has acknowledged."""
        if not self._is_decided.is_set():
            await wait_at_most(PATIENCE_S, self._is_decided)
            if not self._is_decided.is_set():
                raise NoAnswer(self._error, may_have_happened=False)
        if self._error:
            raise GatewayError(self._error)

    async def _check_servers(self) -> str:
        """Return a description of a misconfigured server, or an empty string if there is none.

        Raises `NoAnswer` if too few servers respond.
        """
        responses = await asyncio.gather(
            *(asyncio.to_thread(self._fetch_settings, url) for url in self._urls)
        )
        self.unreachable = tuple(
            [url for url, response in zip(self._urls, responses, strict=True) if isinstance(response, str)]
        )
        for server in responses:
            if isinstance(server, _Server):
                if server.jetstream.config is None or not server.jetstream.config.sync_always:
                    return (
                        f"NATS server {server.server_name} (version {server.version}) acknowledges writes "
                        f"that can be lost in a power cut: expected {EXPECTED}"
                    )
                self._verified.add(server.server_name)
        errors = [response for response in responses if isinstance(response, str)]
        if len(errors) == len(responses):
            raise NoAnswer(errors[0], may_have_happened=False)
        hosts = await self._stream_hosts()
        unknown = sorted(hosts - self._verified)
        if len(unknown) > len(errors):
            return f"NATS server {unknown[0]} hosts the gateway's keys but is not listed in `monitoring`"
        if 2 * len(unknown) >= len(hosts):
            reason = errors[0] if errors else "the log has no leader"
            raise NoAnswer(reason, may_have_happened=False)
        return ""

    def _fetch_settings(self, url: str) -> _Server | str:
        """Fetch a server's settings (blocking). On failure, return the reason as a string."""
        parts = urlsplit(url)
        try:
            context = (self._tls or verifying_context()) if parts.scheme == "https" else None
            connection = BoundedHttp(
                parts.netloc, timeout_s=TIMEOUT_S, bytes_max=RESPONSE_BYTES_MAX, tls=context
            )
            try:
                server = _decode(connection.fetch("GET", f"{parts.path}/varz").body)
            finally:
                connection.close()
        except (*REQUEST_ERRORS, *DECODE_ERRORS) as error:
            return f"no response from the NATS monitoring endpoint {url}/varz: {error}"
        if server.jetstream.config is None:
            return f"JetStream is not enabled on NATS server {server.server_name}"
        return server
