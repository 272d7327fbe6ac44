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

from edge_gateway.errors import EdgeGatewayError, NotAuthenticated, Silent, Unavailable, Unknown, error_of
from edge_gateway.generated.application_service_pb2 import GetKeysRequest, GetTokenRequest
from edge_gateway.methods import METHODS
from edge_gateway.shared_writes import SharedWrites

PORT: Final = 7410  # of a gateway that nobody gave another one
GATEWAYS_MAX: Final = 64  # that are remembered
CONNECT_S: Final = 3.0  # until another gateway is tried
SILENCES_MAX: Final = 3  # in a row, that a call gets more time for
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
            if self._credentials is None:
                self._channel = grpc.aio.insecure_channel(self.address, _OPTIONS)
            else:
                self._channel = grpc.aio.secure_channel(self.address, self._credentials, _OPTIONS)
        return self._channel

    async def connect(self) -> None:
        """Return once it answers. Raises `Unavailable`: then nothing was sent."""
        channel = self.channel
        state = channel.get_state(try_to_connect=True)
        if state is grpc.ChannelConnectivity.READY:
            return
        try:
            async with asyncio.timeout(CONNECT_S):
                while state is not grpc.ChannelConnectivity.READY:
                    if state is grpc.ChannelConnectivity.TRANSIENT_FAILURE:
                        raise Unavailable(f"{self.address} cannot be reached: {await self._trouble()}")
                    await channel.wait_for_state_change(state)
                    state = channel.get_state(try_to_connect=True)
        except TimeoutError:
            raise Unavailable(f"{self.address} did not answer within {CONNECT_S:g} s") from None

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

    async def metadata(self, gateway: Gateway) -> tuple[tuple[str, str], ...]:
        """For a call. Raises `EdgeGatewayError`."""
        if not self._request.id:
            return ()
        if time.monotonic() >= self._renew_s:
            async with self._renewing:
                if time.monotonic() >= self._renew_s:
                    await self._renew(gateway)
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
        self.tokens: Final = Tokens(application, secret)

    def __len__(self) -> int:
        return len(self._gateways)

    @property
    def current(self) -> Gateway:
        """Whom to ask."""
        return self._gateways[self._at]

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
        await asyncio.gather(*[gateway.close() for gateway in self._gateways])


class Attempts:
    """One call, tried at one gateway after another until it is answered or its time is over."""

    def __init__(self, gateways: Gateways, within_s: float, *, is_change: bool = False) -> None:
        """`is_change`: whether it matters if it happened."""
        self._gateways: Final = gateways
        self._within_s: Final = within_s
        self._is_change: Final = is_change
        self._failures = 0
        self._has_new_token = False
        self.may_have_happened = False
        self.succeeded()

    def succeeded(self, *, is_slow: bool = False) -> None:
        """Something of a stream came: the time begins anew. `is_slow`: silences may still be as long."""
        self._end_s = time.monotonic() + self._within_s
        self._failures, self._has_new_token = 0, False
        if not is_slow:
            self._silences = 0

    def patience_s(self, first_s: float) -> float:
        """How long to wait for a word: twice as long after each silence, as the line may be slow."""
        return float(first_s * 2**self._silences)

    @property
    def left_s(self) -> float:
        """For an attempt. The last one too gets time for its answer: else nobody knows if it happened."""
        return max(min(1.0, self._within_s), self._end_s - time.monotonic())

    async def begin(self) -> tuple[Gateway, tuple[tuple[str, str], ...]]:
        """Whom to ask, with the metadata for it. Raises `EdgeGatewayError` at the end."""
        while True:
            self._gateway = self._gateways.current
            try:
                await self._gateway.connect()
                self._metadata = await self._gateways.tokens.metadata(self._gateway)
            except EdgeGatewayError as error:
                await self.failed(error, was_sent=False)
            else:
                return self._gateway, self._metadata

    async def failed(self, error: EdgeGatewayError, *, was_sent: bool = True) -> None:
        """Return when it is time for the next attempt. Raises `EdgeGatewayError` where that is of no use."""
        if isinstance(error, NotAuthenticated) and was_sent and not self._has_new_token:
            self._has_new_token = True
            self._gateways.tokens.forget(self._metadata)
            return
        if not isinstance(error, Unavailable | Unknown) or error.field == "identity.session":
            raise error
        if isinstance(error, Silent) and self._silences < SILENCES_MAX:
            self._silences += 1
            self._end_s += error.for_s
        self.may_have_happened |= was_sent and isinstance(error, Unknown)
        self._gateways.learn(error)
        self._gateways.leave(self._gateway)
        if time.monotonic() >= self._end_s:
            kind = Unknown if self._is_change and self.may_have_happened else Unavailable
            raise kind(f"no gateway answered within {self._within_s:g} s; the last one: {error}") from None
        self._failures += 1
        if self._failures % len(self._gateways) == 0:  # all of them, in a row
            await asyncio.sleep(min(1.0, 0.05 * self._failures, self._end_s - time.monotonic()))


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
