"""The gateways of a site, one of which is asked, with a token where they want one."""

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

PORT: Final = 7410  # of a gateway that nobody gave another one
GATEWAYS_MAX: Final = 64  # that are remembered
CONNECT_S: Final = 3.0  # until another gateway is tried
RENEW_AT: Final = 0.8  # of a token's life
_OPTIONS: Final = (
    ("grpc.keepalive_time_ms", 10_000),  # a gateway that stands still is noticed
    ("grpc.keepalive_timeout_ms", 5_000),
    ("grpc.http2.max_pings_without_data", 0),  # any number: subscriptions can be quiet for long
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 1_000),
    ("grpc.max_reconnect_backoff_ms", 2_000),
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_retries", 0),  # it would repeat without asking
)


class Gateway:
    """One of them. It connects when it is asked for the first time."""

    def __init__(self, address: str, credentials: grpc.ChannelCredentials | None) -> None:
        self.address: Final = address
        self._credentials: Final = credentials
        self._channel: grpc.aio.Channel | None = None
        self._methods: Final[dict[str, Any]] = {}
        self.writes: Final = SharedWrites(self.call)

    @property
    def channel(self) -> grpc.aio.Channel:
        """Belongs to the loop that asks first."""
        if self._channel is None:
            self._channel = self._open(_OPTIONS)
        return self._channel

    def _open(self, options: Sequence[tuple[str, int]]) -> grpc.aio.Channel:
        if self._credentials is None:
            return grpc.aio.insecure_channel(self.address, options)
        return grpc.aio.secure_channel(self.address, self._credentials, options)

    async def connect(self, within_s: float) -> None:
        """Return once it answers. Raises `Unavailable`: then nothing was sent."""
        channel = self.channel
        state = channel.get_state(try_to_connect=True)
        if state is grpc.ChannelConnectivity.READY:
            return
        try:
            async with asyncio.timeout(within_s):
                while state is not grpc.ChannelConnectivity.READY:
                    if state is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                        raise Unavailable(f"{self.address} cannot be reached: {await self._trouble()}")
                    await channel.wait_for_state_change(state)
                    state = channel.get_state(try_to_connect=True)
        except TimeoutError:
            raise Unavailable(f"{self.address} did not answer within {within_s:.1f} s") from None

    async def is_frozen(self, within_s: float) -> bool:
        """Whether it neither accepts nor refuses a new connection within this time."""
        # gRPC also uses this option as the time limit of a handshake, which must not end first.
        options = dict(_OPTIONS) | {"grpc.min_reconnect_backoff_ms": round(2000 * within_s)}
        second = self._open([*options.items()])
        settled = (grpc.ChannelConnectivity.READY, grpc.ChannelConnectivity.TRANSIENT_FAILURE)
        try:
            async with asyncio.timeout(within_s):
                while (state := second.get_state(try_to_connect=True)) not in settled:
                    await second.wait_for_state_change(state)
        except TimeoutError:
            return True
        finally:
            await second.close(None)
        return False

    async def _trouble(self) -> str:
        """Why it cannot be reached, such as a wrong certificate: only a call that fails says so."""
        try:
            await self.call("ApplicationService/GetKeys")(GetKeysRequest(), timeout=CONNECT_S)
        except grpc.aio.AioRpcError as failed:
            return failed.details() or failed.code().name
        return "now it can"

    def call(self, name: str) -> Any:
        """What calls a method, as `StorageService/Read`."""
        if name not in self._methods:
            method = METHODS[name]
            make = getattr(self.channel, method.kind)
            self._methods[name] = make(method.path, method.serialize, method.deserialize)
        return self._methods[name]

    async def close(self) -> None:
        """Ends what is under way."""
        if self._channel is not None:
            await self._channel.close(None)


class Tokens:
    """One at a time, renewed before it ends."""

    def __init__(self, application: str, secret: str) -> None:
        self._request: Final = GetTokenRequest(id=application, secret=secret)
        self._renewing: Final = asyncio.Lock()
        self._metadata: tuple[tuple[str, str], ...] = ()
        self._renew_s = self._ends_s = 0.0

    async def metadata(self, gateway: Gateway, within_s: float) -> tuple[tuple[str, str], ...]:
        """Return the metadata for a call, after a login if one is due. Raises `EdgeGatewayError`."""
        if not self._request.id:
            return ()
        now_s = time.monotonic()
        if now_s < self._renew_s or (now_s < self._ends_s and self._renewing.locked()):
            return self._metadata
        if now_s < self._ends_s:
            within_s /= 2  # the call can do without this login
        try:
            async with asyncio.timeout(within_s), self._renewing:
                if time.monotonic() >= self._renew_s:
                    await self._renew(gateway)
        except TimeoutError:
            if time.monotonic() >= self._ends_s:
                raise Unavailable(
                    f"{gateway.address} did not answer a login within {within_s:.1f} s"
                ) from None
        return self._metadata

    async def _renew(self, gateway: Gateway) -> None:
        begun_s = time.monotonic()
        try:
            answer = await gateway.call("ApplicationService/GetToken")(self._request, timeout=CONNECT_S)
        except grpc.aio.AioRpcError as failed:
            error = error_of(failed)
            if begun_s < self._ends_s and isinstance(error, Unavailable | Unknown):
                return  # it holds a little longer
            raise error from None
        life_s = answer.expires_in.seconds
        self._metadata = (("authorization", f"Bearer {answer.token}"),)
        self._renew_s, self._ends_s = begun_s + RENEW_AT * life_s, begun_s + life_s

    def forget(self, metadata: tuple[tuple[str, str], ...]) -> None:
        """A gateway did not accept this one."""
        if metadata is self._metadata:
            self._renew_s = self._ends_s = 0.0


class Gateways:
    """Asks the first of the addresses, and the next one once that fails."""

    def __init__(
        self, addresses: Sequence[str], *, application: str, secret: str, authority: str | Path | None
    ) -> None:
        """As `AsyncClient`."""
        if not addresses:
            raise ValueError('found no address, expected one such as "10.0.0.11:7410"')
        if bool(application) != bool(secret):
            raise ValueError("found one of `application` and `secret`, expected both or none")
        roots = None if authority is None else _roots_of(Path(authority))
        self._roots: Final = roots
        places = [address_of(address) for address in addresses]
        self._gateways: Final = [Gateway(place, _credentials(place, roots)) for place in places]
        self._at = 0
        self.is_closed = False
        self.tokens: Final = Tokens(application, secret)

    def __len__(self) -> int:
        return len(self._gateways)

    @property
    def current(self) -> Gateway:
        """Whom to ask."""
        return self._gateways[self._at]

    def after_current(self, steps: int) -> Gateway:
        """Return the gateway that would be asked after so many failures."""
        return self._gateways[(self._at + steps) % len(self._gateways)]

    def prefer(self, gateway: Gateway) -> None:
        """Send the next requests to `gateway`, which has just answered."""
        self._at = self._gateways.index(gateway)

    def leave(self, gateway: Gateway) -> None:
        """It failed: others are asked from now on."""
        if gateway is self.current:
            self._at = (self._at + 1) % len(self._gateways)

    def learn(self, error: EdgeGatewayError) -> None:
        """A gateway that is taken out of service names others."""
        if error.field == "gateway":
            known = {gateway.address for gateway in self._gateways}
            for place in error.expected.split(", "):
                if place and place not in known and len(known) < GATEWAYS_MAX:
                    known.add(place)
                    self._gateways.append(Gateway(place, _credentials(place, self._roots)))

    async def close(self) -> None:
        """All connections."""
        self.is_closed = True
        await asyncio.gather(*[gateway.close() for gateway in self._gateways])


def address_of(text: Any) -> str:
    """With a port. Raises `ValueError`."""
    if not isinstance(text, str) or not re.fullmatch(r"[^\s/]+", text):
        raise ValueError(f'address: found {text!r}, expected HOST or HOST:PORT, such as "10.0.0.11:{PORT}"')
    if re.search(r"(^[^:]+|\]):\d+$", text):
        return text
    is_bare = ":" in text and not text.startswith("[")  # IPv6
    return f"[{text}]:{PORT}" if is_bare else f"{text}:{PORT}"


def _roots_of(authority: Path) -> bytes:
    found = authority.read_bytes()
    if b"-----BEGIN CERTIFICATE-----" not in found:
        raise ValueError(f"{authority}: found no certificate, expected a PEM file such as authority.pem")
    return found


def _credentials(address: str, roots: bytes | None) -> grpc.ChannelCredentials | None:
    """TLS, but for a gateway on this machine that nobody named an authority for."""
    if roots is None and _is_here(address):
        return None
    return grpc.ssl_channel_credentials(roots)


def _is_here(address: str) -> bool:
    host = address.rpartition(":")[0].strip("[]")
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
