"""Connections to the gateways of a site, failover between them, and access tokens."""

from __future__ import annotations

import asyncio
import ipaddress
import re
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import grpc

from edge_gateway.errors import EdgeGatewayError, Unavailable, Unknown, error_of
from edge_gateway.generated.application_service_pb2 import GetKeysRequest, GetTokenRequest
from edge_gateway.methods import METHODS
from edge_gateway.shared_writes import SharedWrites

PORT: Final = 7410  # default port of a gateway
GATEWAYS_MAX: Final = 64  # maximum number of gateway addresses to remember
CONNECT_S: Final = 3.0  # connect timeout before another gateway is tried
RENEW_AT: Final = 0.8  # fraction of a token's lifetime
_OPTIONS: Final = (
    ("grpc.keepalive_time_ms", 10_000),  # detects a frozen gateway
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),  # unlimited: subscriptions can be idle for a long time
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 1_000),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_retries", 0),  # the SDK decides itself what may be retried
)


class Gateway:
    """The connection to one gateway, opened on first use."""

    def __init__(
        self, address: str, credentials: grpc.ChannelCredentials | None, *, direct: bool = False
    ) -> None:
        self.address: Final = address
        self._credentials: Final = credentials
        self._is_direct: Final = direct
        self._channel: grpc.aio.Channel | None = None
        self._methods: Final[dict[str, Any]] = {}
        self.writes: Final = SharedWrites(self.call)

    @property
    def channel(self) -> grpc.aio.Channel:
        """The gRPC channel. It is bound to the event loop that first accesses it."""
        if self._channel is None:
            self._channel = self._open(_OPTIONS)
        return self._channel

    def _open(self, options: Sequence[tuple[str, int]]) -> grpc.aio.Channel:
        if self._is_direct:
            options = (*options, ("grpc.enable_http_proxy", 0))
        if self._credentials is None:
            return grpc.aio.insecure_channel(self.address, options)
        return grpc.aio.secure_channel(self.address, self._credentials, options)

    async def connect(self, within_s: float) -> None:
        """Wait until the gateway is connected.

        Raises `Unavailable` on failure, in which case nothing was sent.
        """
        channel = self.channel
        state = channel.get_state(try_to_connect=True)
        if state is grpc.ChannelConnectivity.READY:
            return
        try:
            async with asyncio.timeout(within_s):
                while state is not grpc.ChannelConnectivity.READY:
                    if state is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                        raise Unavailable(f"{self.address} cannot be reached: {await self._connect_error()}")
                    await channel.wait_for_state_change(state)
                    state = channel.get_state(try_to_connect=True)
        except TimeoutError:
            raise Unavailable(f"{self.address} did not respond within {within_s:.1f} s") from None

    async def is_frozen(self, within_s: float) -> bool:
        """Return whether the gateway neither accepts nor refuses a new connection within `within_s`."""
        # gRPC also uses this option as the handshake timeout, which must not expire first.
        options = dict(_OPTIONS) | {"grpc.min_reconnect_backoff_ms": round(2000 * within_s)}
        second = self._open([*options.items()])
        final_states = (grpc.ChannelConnectivity.READY, grpc.ChannelConnectivity.TRANSIENT_FAILURE)
        try:
            async with asyncio.timeout(within_s):
                while (state := second.get_state(try_to_connect=True)) not in final_states:
                    await second.wait_for_state_change(state)
        except TimeoutError:
            return True
        finally:
            await second.close(None)
        return False

    async def _connect_error(self) -> str:
        """Return why the gateway is unreachable, such as a wrong certificate. gRPC reports this only for a
        failed call.
        """
        try:
            await self.call("ApplicationService/GetKeys")(GetKeysRequest(), timeout=CONNECT_S)
        except grpc.aio.AioRpcError as failed:
            return failed.details() or failed.code().name
        return "the connection failed, but has since recovered"

    def call(self, name: str) -> Any:
        """Return the gRPC callable for a method such as `StorageService/Read`."""
        if name not in self._methods:
            method = METHODS[name]
            make = getattr(self.channel, method.kind)
            self._methods[name] = make(method.path, method.serialize, method.deserialize)
        return self._methods[name]

    async def close(self) -> None:
        """Close the connection and cancel the calls in progress."""
        if self._channel is not None:
            await self._channel.close(None)


class Tokens:
    """Holds the application's access token and renews it before it expires."""

    def __init__(self, application: str, secret: str) -> None:
        self._request: Final = GetTokenRequest(id=application, secret=secret)
        self._renewing: Final = asyncio.Lock()
        self._metadata: tuple[tuple[str, str], ...] = ()
        self._renew_s = self._ends_s = 0.0

    async def metadata(self, gateway: Gateway, within_s: float) -> tuple[tuple[str, str], ...]:
        """Return the authorisation metadata for a call, logging in first if that is due.

        Raises `EdgeGatewayError`.
        """
        if not self._request.id:
            return ()
        now_s = time.monotonic()
        if now_s < self._renew_s or (now_s < self._ends_s and self._renewing.locked()):
            return self._metadata
        if now_s < self._ends_s:
            within_s /= 2  # the current token is still valid, so leave time for the call
        try:
            async with asyncio.timeout(within_s), self._renewing:
                if time.monotonic() >= self._renew_s:
                    await self._renew(gateway)
        except TimeoutError:
            if time.monotonic() >= self._ends_s:
                raise Unavailable(
                    f"{gateway.address} did not respond to a login within {within_s:.1f} s"
                ) from None
        return self._metadata

    async def _renew(self, gateway: Gateway) -> None:
        started_s = time.monotonic()
        try:
            response = await gateway.call("ApplicationService/GetToken")(self._request, timeout=CONNECT_S)
        except grpc.aio.AioRpcError as failed:
            error = error_of(failed)
            if started_s < self._ends_s and isinstance(error, Unavailable | Unknown):
                return  # the current token is still valid
            raise error from None
        life_s = response.expires_in.seconds
        self._metadata = (("authorization", f"Bearer {response.token}"),)
        self._renew_s, self._ends_s = started_s + RENEW_AT * life_s, started_s + life_s

    def forget(self, metadata: tuple[tuple[str, str], ...]) -> None:
        """Discard the token in `metadata`, which a gateway has rejected."""
        if metadata is self._metadata:
            self._renew_s = self._ends_s = 0.0


class Gateways:
    """The list of a site's gateways. Requests go to the first one, and fail over to the next."""

    def __init__(
        self,
        addresses: Sequence[str],
        *,
        application: str,
        secret: str,
        authority: str | Path | None,
        direct: bool = False,
    ) -> None:
        """Validate the addresses and credentials. See `AsyncClient` for the parameters."""
        if not addresses:
            raise ValueError('found no address, expected one such as "10.0.0.11:7410"')
        if bool(application) != bool(secret):
            raise ValueError("found only one of `application` and `secret`, expected both or neither")
        roots = None if authority is None else _roots_of(Path(authority))
        self._roots: Final = roots
        self._is_direct: Final = direct
        full_addresses = [address_of(address) for address in addresses]
        self._gateways: Final = [self._gateway_at(address) for address in full_addresses]
        self._at = 0
        self.is_closed = False
        self.tokens: Final = Tokens(application, secret)

    def _gateway_at(self, address: str) -> Gateway:
        return Gateway(address, _credentials(address, self._roots), direct=self._is_direct)

    def __len__(self) -> int:
        return len(self._gateways)

    @property
    def current(self) -> Gateway:
        """The gateway to which requests are currently sent."""
        return self._gateways[self._at]

    def after_current(self, steps: int) -> Gateway:
        """Return the gateway that would be used after `steps` failures."""
        return self._gateways[(self._at + steps) % len(self._gateways)]

    def prefer(self, gateway: Gateway) -> None:
        """Send the next requests to `gateway`, which has just responded."""
        self._at = self._gateways.index(gateway)

    def leave(self, gateway: Gateway) -> None:
        """Fail over from `gateway` to the next one, if it is the current one."""
        if gateway is self.current:
            self._at = (self._at + 1) % len(self._gateways)

    def learn(self, error: EdgeGatewayError) -> None:
        """Add the alternative addresses that a gateway lists in its error when it is taken out of service."""
        if error.field == "gateway":
            addresses = {gateway.address for gateway in self._gateways}
            for address in error.expected.split(", "):
                if address and address not in addresses and len(addresses) < GATEWAYS_MAX:
                    addresses.add(address)
                    self._gateways.append(self._gateway_at(address))

    async def close(self) -> None:
        """Close the connections to all gateways."""
        self.is_closed = True
        await asyncio.gather(*[gateway.close() for gateway in self._gateways])


def address_of(text: Any) -> str:
    """Return the address as HOST:PORT, adding the default port if needed.

    Raises `ValueError` if it is invalid.
    """
    if not isinstance(text, str) or not re.fullmatch(r"[^\s/]+", text):
        raise ValueError(f'address: found {text!r}, expected HOST or HOST:PORT, such as "10.0.0.11:{PORT}"')
    if re.search(r"(^[^:]+|\]):\d+$", text):
        return text
    is_bare = ":" in text and not text.startswith("[")  # IPv6
    return f"[{text}]:{PORT}" if is_bare else f"{text}:{PORT}"


def _roots_of(authority: Path) -> bytes:
    pem = authority.read_bytes()
    if b"-----BEGIN CERTIFICATE-----" not in pem:
        raise ValueError(f"{authority}: found no certificate, expected a PEM file such as authority.pem")
    return pem


def _credentials(address: str, roots: bytes | None) -> grpc.ChannelCredentials | None:
    """Return the TLS credentials, or None for a gateway on this machine if no authority was given."""
    if roots is None and _is_loopback(address):
        return None
    return grpc.ssl_channel_credentials(roots)


def _is_loopback(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
