"""A session with a server: asyncua has the channel and its ciphers, our codec reads the answers."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeAlias, TypeVar

from asyncua import Client, ua
from asyncua.client import ua_client
from asyncua.crypto import security_policies
from asyncua.ua.ua_binary import struct_to_binary
from cryptography import x509

from drivers.opcua import structures
from drivers.opcua.client.left_session import LeftSession
from drivers.opcua.client.link import OpcUaLink
from drivers.opcua.client.node_source import UnknownNode
from drivers.opcua.client.trust import ServerTrust, read_user
from drivers.opcua.wire.binary import BROKEN
from drivers.opcua.wire.standard_ids import HIERARCHICAL
from drivers.opcua.wire.status_codes import BAD, StatusCode, name_of
from drivers.opcua.wire.values import DataValue, NodeId
from gateway.aio.backports import wait_for
from gateway.aio.pump import explain
from gateway.core.errors import LinkError, RemoteProtocolError
from gateway.core.frames import Way

# asyncua's own raises a subclass of CancelledError, which 3.11's `timeout` and `TaskGroup` do not know.
vars(ua_client)["wait_for"] = wait_for

Note: TypeAlias = Callable[[Way, Callable[[], bytes], str], None]
"""Told of each message: `(way, its octets, why it failed)`. The octets are made only where somebody looks."""

T = TypeVar("T")
R = TypeVar("R")

CURRENT_TIME: Final = NodeId(0, 2258)
PAGES_MAX: Final = 10_000  # of one node's references
BATCH: Final = 1000  # nodes of one request where the server names no limit
RENEW_SHARE: Final = 0.75  # of a token's lifetime (Part 4, 5.5.2.1)
TOKEN_LIFETIME_MS: Final = 3_600_000
SESSION_TIMEOUT_MS: Final = 60_000
SESSION_TIMEOUT_MS_MIN: Final = 1000  # whatever a server answers
IDLE_SHARE: Final = 0.3  # of the time-out that the server gave; a session is idle for twice this at most
FAREWELL_S: Final = 1.0
LOSSES: Final = (ua.UaError,)
_MODES: Final = {
    "sign_encrypt": ua.MessageSecurityMode.SignAndEncrypt,
    "sign": ua.MessageSecurityMode.Sign,
    "none": ua.MessageSecurityMode.None_,
}
_POLICIES: Final = {  # the strongest first
    "Aes256-Sha256-RsaPss": security_policies.SecurityPolicyAes256Sha256RsaPss,
    "Aes128-Sha256-RsaOaep": security_policies.SecurityPolicyAes128Sha256RsaOaep,
    "Basic256Sha256": security_policies.SecurityPolicyBasic256Sha256,
}
_TOO_MUCH: Final = frozenset(
    {
        StatusCode.BadTooManyOperations,
        StatusCode.BadRequestTooLarge,
        StatusCode.BadResponseTooLarge,
        StatusCode.BadEncodingLimitsExceeded,
    }
)

# What it logs is said by the reason for which a link is down, once.
_library_log = logging.getLogger("asyncua")
_library_log.addHandler(logging.NullHandler())
_library_log.propagate = False


class ServerSession:
    """Asks one server. `ask` raises `ua.UaStatusCodeError` where a whole request is refused."""

    def __init__(self, client: Client, url: str, timeout_s: float) -> None:
        self.note: Note = _note_nothing
        self.url: Final = url
        self.timeout_s: Final = timeout_s
        self.requests = 0
        self.is_silent = False  # nobody is there to take leave of
        self._client: Final = client
        self._batches: dict[str, int] = {}  # by kind of request, once it was too long

    async def ask(self, request: Any, *, timeout_s: float | None = None) -> Any:
        """The answer to a request of asyncua's. `timeout_s` 0: whenever it comes."""
        protocol = self._client.uaclient.protocol
        if protocol is None:
            raise LinkError("the server closed the connection")
        self.requests += 1
        # In the next turn the library has filled in the header.
        asyncio.get_running_loop().call_soon(self.note, "sent", partial(struct_to_binary, request), "")
        try:
            data = await protocol.send_request(request, self.timeout_s if timeout_s is None else timeout_s)
        except BROKEN as error:
            raise LinkError(f"the server's answer cannot be read: {error}") from error
        except (OSError, ua.UaError) as error:
            self.note("fault", bytes, f"{type(request).__name__}: {in_words(error)}")
            raise
        answer = bytes(data)
        self.note("received", lambda: answer, "")
        return read_answer(request, answer)

    async def ask_one(self, request: Any) -> Any:
        """The only result of a request about one thing."""
        results = (await self.ask(request)).results
        if len(results) != 1:
            raise LinkError(f"{len(results)} answers to one question")
        return results[0]

    async def ask_all(
        self, kind: str, asked: Sequence[T], ask: Callable[[Sequence[T]], Awaitable[Sequence[R]]], limit: int
    ) -> list[R]:
        """Ask for many, in as few requests as the server takes. `limit`: what it says, 0 for nothing."""
        found: list[R] = []
        while len(found) < len(asked):
            size = min(limit or BATCH, self._batches.get(kind, BATCH))
            part = asked[len(found) : len(found) + size]
            try:
                answers = await ask(part)
            except ua.UaStatusCodeError as error:
                if error.code not in _TOO_MUCH or len(part) == 1:
                    raise
                self._batches[kind] = len(part) // 2
                continue
            if len(answers) != len(part):
                raise LinkError(f"{len(answers)} answers to {len(part)} questions ({kind})")
            found += answers
        return found

    async def read(self, nodes: Sequence[NodeId], *, attribute: int = 13, limit: int = 0) -> list[DataValue]:
        """One attribute of many nodes; 13 is the value."""

        async def ask(part: Sequence[NodeId]) -> Sequence[DataValue]:
            request = ua.ReadRequest()
            request.Parameters.TimestampsToReturn = ua.TimestampsToReturn.Source
            request.Parameters.NodesToRead = [
                ua.ReadValueId(NodeId=library_id(node), AttributeId=ua.AttributeIds(attribute))
                for node in part
            ]
            answer = await self.ask(request)
            results: Sequence[DataValue] = answer.results
            return results

        return await self.ask_all("read", nodes, ask, limit)

    async def read_number(self, node: NodeId) -> int:
        """One of the server's limits; 0 where it names none."""
        (found,) = await self.read([node])
        value = None if found.value is None else found.value.value
        return value if isinstance(value, int) else 0

    async def read_time(self) -> int:
        """What the server's clock says, in ns; 0 where it does not tell."""
        return await self.read_number(CURRENT_TIME)

    async def browse(self, node: NodeId, *, reference: int, inverse: bool = False) -> list[Any]:
        """All references of one kind, as `ReferenceDescription`. Raises UnknownNode."""
        request: Any = ua.BrowseRequest()
        request.Parameters.NodesToBrowse = [_references(node, reference, inverse=inverse)]
        result = await self.ask_one(request)
        if result.status_code >> 31:
            raise UnknownNode(name_of(result.status_code))
        found, seen = [*result.references], {b""}
        while len(seen) < PAGES_MAX and (point := result.continuation_point or b"") not in seen:
            seen.add(point)  # one that repeats is the last
            result = await self.browse_next(point)
            found += result.references
        return found

    async def browse_next(self, point: bytes) -> Any:
        """As `ManyNodes.browse_next`."""
        request: Any = ua.BrowseNextRequest()
        request.Parameters.ContinuationPoints = [point]
        return await self.ask_one(request)

    async def browse_many(self, nodes: Sequence[NodeId]) -> list[Any]:
        """As `ManyNodes.browse_many`."""

        async def ask(part: Sequence[NodeId]) -> Sequence[Any]:
            request: Any = ua.BrowseRequest()
            request.Parameters.NodesToBrowse = [_references(node, HIERARCHICAL) for node in part]
            results: Sequence[Any] = (await self.ask(request)).results
            return results

        return await self.ask_all("browse", nodes, ask, 0)

    async def keep_open(self) -> None:
        """Ask something before the server closes an idle session, until cancelled.

        Reports can be further apart than that, and none is asked for while storage is full.
        """
        while True:
            before = self.requests
            await asyncio.sleep(max(self._client.session_timeout, SESSION_TIMEOUT_MS_MIN) * IDLE_SHARE / 1000)
            if self.requests == before:
                await self.read_time()

    async def renew(self) -> None:
        """Renew the channel's token in time, until cancelled."""
        while True:
            await asyncio.sleep(self._client.secure_channel_timeout * RENEW_SHARE / 1000)
            await self._client.open_secure_channel(renew=True)
            self._client.uaclient.revolve_security_token()


def _note_nothing(_way: Way, _octets: Callable[[], bytes], _fault: str) -> None:
    """Until somebody wants to know."""


def read_answer(request: Any, data: bytes) -> Any:
    """The answer to a request of asyncua's. Raises LinkError for what is none, `ua.UaStatusCodeError`."""
    wanted = type(request).__name__.replace("Request", "Response")
    try:
        answer: Any = structures.decode(data)
    except RemoteProtocolError as error:
        raise LinkError(f"the server's answer cannot be read: {error}") from error
    name = type(answer).__name__
    if name in {wanted, "ServiceFault"} and answer.response_header.service_result & BAD:
        raise ua.UaStatusCodeError(answer.response_header.service_result)
    if name != wanted:
        raise LinkError(f"the server answers with {name}, expected {wanted}")
    return answer


def _references(node: NodeId, reference: int, *, inverse: bool = False) -> ua.BrowseDescription:
    return ua.BrowseDescription(
        NodeId=library_id(node),
        BrowseDirection=ua.BrowseDirection.Inverse if inverse else ua.BrowseDirection.Forward,
        ReferenceTypeId=ua.NodeId(reference, 0),
        IncludeSubtypes=True,
        NodeClassMask=0,
        ResultMask=63,
    )


def library_id(node: NodeId) -> ua.NodeId:
    """As asyncua has it."""
    return ua.NodeId(node.identifier, node.namespace)


@asynccontextmanager
async def open_session(
    model: OpcUaLink, trust: ServerTrust, left: LeftSession
) -> AsyncIterator[ServerSession]:
    """With the first address that answers. Raises `LinkError` with what each of them said.

    `left`: of the session before; this one is kept there where it cannot be closed.
    """
    reasons: list[str] = []
    for url in (model.url, *model.standby):
        try:
            async with asyncio.timeout(wait_s(model)):
                client = await _connect(url, model, trust, left)
            break
        except TimeoutError:
            reasons.append(f"{url}: no answer within {model.timeout_ns / 1e9:g} s")
        except (OSError, LinkError, ua.UaError) as error:
            reasons.append(f"{url}: {in_words(error)}")
    else:
        raise LinkError("; ".join(reasons))
    session = ServerSession(client, url, model.timeout_ns / 1e9)
    try:
        yield session
    finally:
        if not await _leave(client, is_silent=session.is_silent):
            left.keep(client)


def wait_s(model: OpcUaLink) -> float:
    """How long one address may take: finding out about its security, then a session."""
    return 2 * model.timeout_ns / 1e9 + 1


def in_words(error: BaseException) -> str:
    """Status codes by their names."""
    code = getattr(error, "code", None)
    return name_of(code) if isinstance(error, ua.UaStatusCodeError) and code else explain(error)


async def _connect(url: str, model: OpcUaLink, trust: ServerTrust, left: LeftSession) -> Client:
    timeout_s = model.timeout_ns / 1e9
    client = Client(url, timeout=timeout_s)
    client.name = client.description = "Edge Gateway"
    client.secure_channel_timeout = TOKEN_LIFETIME_MS
    client.session_timeout = SESSION_TIMEOUT_MS
    if model.security != "none":
        identity, own, client.application_uri = await asyncio.to_thread(trust.open_identity)
        policy, server = await _agree(url, model, trust, timeout_s)
        client.security_policy = policy(server, own, identity.key, _MODES[model.security])
        client.uaclient.set_security(client.security_policy)
    password = certificate = None
    if model.password_file is not None:
        password = (await asyncio.to_thread(Path(model.password_file).read_text, "utf-8")).rstrip("\r\n")
    if model.cert is not None and model.key_file is not None:
        certificate, key = await asyncio.to_thread(read_user, Path(model.cert), Path(model.key_file))
        client.user_private_key = key
    try:
        await client.connect_socket()
        await client.send_hello()
        await client.open_secure_channel()
        activate = partial(client.activate_session, model.username, password, certificate)
        await left.close(client, activate)
        await client.create_session()
        await activate()
    except BaseException:
        client.disconnect_socket()
        raise
    return client


async def _agree(
    url: str, model: OpcUaLink, trust: ServerTrust, timeout_s: float
) -> tuple[Any, x509.Certificate]:
    """The policy, and the server's certificate. Its endpoints' own addresses do not matter."""
    offered = await Client(url, timeout=timeout_s).connect_and_get_server_endpoints()
    found = {one.SecurityPolicyUri: one for one in offered if one.SecurityMode == _MODES[model.security]}
    for name, policy in _POLICIES.items():
        if policy.URI in found and model.policy in {None, name}:
            certificate = found[policy.URI].ServerCertificate
            return policy, await asyncio.to_thread(trust.check, certificate)
    offers = sorted({f"{_mode(one.SecurityMode)} {_name(one.SecurityPolicyUri)}" for one in offered})
    wanted = f"{model.security} {model.policy or ''}".strip()
    raise LinkError(f"the server does not offer {wanted}; it has {', '.join(offers) or 'nothing'}")


def _mode(mode: ua.MessageSecurityMode) -> str:
    return next((name for name, one in _MODES.items() if one == mode), str(mode))


def _name(policy_uri: str | None) -> str:
    return (policy_uri or "").rpartition("#")[2].replace("_", "-")


async def _leave(client: Client, *, is_silent: bool) -> bool:
    """Close the session, so that the server has room for the next one. Whether the server knows of it."""
    connection, is_closed = client.uaclient, False
    try:
        if not is_silent and connection.protocol is not None and not connection.protocol.is_closed:
            with suppress(OSError, ua.UaError):
                async with asyncio.timeout(FAREWELL_S):
                    await connection.close_session(True)
                    is_closed = True
                    await connection.close_secure_channel()
    finally:
        client.disconnect_socket()
    return is_closed
