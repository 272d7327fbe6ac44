"""The log of all changes: a stream of JetStream that only we write to, with a number for each message."""

from __future__ import annotations

import asyncio
import base64
import contextlib
from collections import deque
from collections.abc import AsyncGenerator, Mapping
from typing import Any, Final, NamedTuple

import msgspec
from nats import errors
from nats.aio.msg import Msg

from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.engines.nats_link import Connection, NatsLink, Refused
from gateway.core.clock import NS_PER_S
from gateway.core.errors import GatewayError

WORD_S: Final = 1.0  # of silence, then the leader is asked whether there is more
SILENCE_S: Final = 4.0  # without a message that the leader has, until a new subscription
GONE_S: Final = 10.0  # that no server knows a stream, until it counts as deleted
HEARTBEAT_S: Final = 30  # flow control wants one
_MISSING: Final = 10059  # as the server's errors.json says it
_NO_MESSAGE: Final = 10037


class Gap(GatewayError):
    """What comes next is not in the log: it went into a snapshot, or the log is another one."""


class Entry(NamedTuple):
    """One message of the log."""

    number: int  # from 1, each one above the last
    data: bytes


class StreamState(msgspec.Struct, frozen=True):
    """What the leader says of a stream."""

    created: str
    first: int  # one above `last` where there is none
    last: int
    servers: frozenset[str]  # that keep it


class JetStream:
    """A stream with one subject for each purpose. It is made where there is none."""

    def __init__(self, link: NatsLink, name: str, subjects: tuple[str, ...], *, replicas: int) -> None:
        self._link: Final = link
        self._name: Final = name
        self._wanted: Final[Mapping[str, Any]] = {
            "name": name,
            "subjects": list(subjects),
            "retention": "limits",
            "storage": "file",
            "discard": "new",
            "max_msgs": -1,
            "max_age": 0,
            "max_msgs_per_subject": -1,
            "deny_delete": True,
            "num_replicas": replicas,
        }
        self._created = ""  # when, once this process knows it
        self._missing_since_s: float | None = None
        self._last: Entry | None = None  # that `follow` has yielded

    async def state(self) -> StreamState:
        """Raises `GatewayError` where it is gone, or set so that messages may be lost."""
        info = await self._info()
        if info is None and not self._created:
            await self._link.ask(f"$JS.API.STREAM.CREATE.{self._name}", self._wanted)
            info = await self._info()
        if info is None:
            raise self._missing()
        self._missing_since_s = None
        if not self._created:
            info = await self._check(info)
        self._created = self._created or info["created"]
        cluster, state = info.get("cluster") or {}, info["state"]
        servers = [cluster.get("leader", ""), *(one["name"] for one in cluster.get("replicas") or ())]
        return StreamState(info["created"], state["first_seq"], state["last_seq"], frozenset(servers) - {""})

    async def _info(self) -> dict[str, Any] | None:
        try:
            return await self._link.ask(f"$JS.API.STREAM.INFO.{self._name}")
        except Refused as error:
            if error.number != _MISSING:
                raise
            return None

    def _missing(self) -> GatewayError:
        """Servers that come up do not know their streams at once."""
        now_s = asyncio.get_running_loop().time()
        if self._missing_since_s is None:
            self._missing_since_s = now_s
        if self._created and now_s - self._missing_since_s > GONE_S:
            return GatewayError(f"the stream {self._name} was deleted: all keys of this site were in it")
        return NoAnswer(f"NATS does not know the stream {self._name}", may_have_happened=False)

    async def _check(self, info: dict[str, Any]) -> dict[str, Any]:
        config = info["config"]
        for name, wanted in self._wanted.items():
            if config.get(name) != wanted and name != "num_replicas":
                raise GatewayError(
                    f"the stream {self._name} has {name}: {config.get(name)}, expected {wanted}"
                )
        if config.get("persist_mode", "default") != "default":
            raise GatewayError(f"the stream {self._name} has persist_mode: async, expected default")
        if config["num_replicas"] == self._wanted["num_replicas"]:
            return info
        changed = {**config, "num_replicas": self._wanted["num_replicas"]}
        return await self._link.ask(f"$JS.API.STREAM.UPDATE.{self._name}", changed)

    async def append(self, subject: str, data: bytes, *, after: int | None = None) -> int:
        """The number of the message, once it is on the disks of a majority.

        `after`: only if that is the last one of its subject, else `Refused`.
        """
        headers = {"Nats-Expected-Stream": self._name}
        if after is not None:
            headers["Nats-Expected-Last-Subject-Sequence"] = str(after)
        number: int = (await self._link.ask(subject, data=data, headers=headers))["seq"]
        return number

    async def read(self, **which: object) -> dict[str, Any]:
        """One message, as the server gives it in JSON. Raises `Refused` where there is none."""
        message: dict[str, Any] = (await self._link.ask(f"$JS.API.STREAM.MSG.GET.{self._name}", which))[
            "message"
        ]
        return message

    async def remove_before(self, number: int) -> None:
        """Older messages than that one."""
        await self._link.ask(f"$JS.API.STREAM.PURGE.{self._name}", {"seq": number})

    async def follow(self, after: int) -> AsyncGenerator[Entry | None]:
        """Messages behind one, in order; None once a second where the leader says that there are no more.

        Ends where another subscription is needed. Raises `Gap`.
        """
        state = await self.state()
        if state.created != self._created:
            self._created = state.created
            raise Gap(f"the stream {self._name} was replaced by another one")
        if state.last < after or state.first > after + 1:
            raise Gap(f"the log has messages {state.first} to {state.last}, expected {after + 1}")
        connection = await self._link.connection()
        if state.first <= after:
            await self._check_last(after)
        subscription = Subscription(connection)
        await subscription.open(self._link, self._name, after + 1)
        try:
            now_s = asyncio.get_running_loop().time
            begun, heard_s = after, now_s()
            while not connection.lost.done():
                for entry in await subscription.take(WORD_S):
                    if entry.number != after + 1:
                        await self._explain_gap(after, entry.number, begun=begun)
                        return
                    after, heard_s, self._last = entry.number, now_s(), entry
                    yield entry
                if now_s() - heard_s < WORD_S:
                    continue
                state = await self.state()
                if state.last < after or state.created != self._created:
                    return  # restored while the connection stayed open: the next call raises `Gap`
                if state.last == after:
                    heard_s = now_s()
                    yield None
                elif now_s() - heard_s > SILENCE_S:
                    return
        finally:
            await subscription.close()

    async def _check_last(self, after: int) -> None:
        """Raise `Gap` if the stream was restored from a backup and has grown past `after` since."""
        last = self._last
        if last is None or last.number != after:
            return
        try:
            message = await self.read(seq=after)
        except Refused as error:
            if error.number != _NO_MESSAGE:
                raise
            return  # purged meanwhile
        if base64.b64decode(message.get("data", "")) != last.data:
            self._last = None
            raise Gap(f"the stream {self._name} was restored: its message {after} is a different one now")

    async def _explain_gap(self, after: int, found: int, *, begun: int) -> None:
        """Lost on its way, or gone into a snapshot: then the next `follow` says so."""
        if after == begun and (await self.state()).first <= after + 1:
            raise GatewayError(
                f"the stream {self._name} lacks messages {after + 1} to {found - 1}, which it confirmed:"
                " its disks are damaged"
            )


class Subscription:
    """What a server sends of a stream from one message on, as fast as it is taken."""

    def __init__(self, connection: Connection) -> None:
        self._connection: Final = connection
        self._messages: Final[deque[Msg]] = deque()
        self._arrived: Final = asyncio.Event()
        connection.lost.add_done_callback(self._wake)

    def _wake(self, _lost: object) -> None:
        self._arrived.set()

    async def open(self, link: NatsLink, stream: str, first: int) -> None:
        """Raises `GatewayError`."""

        async def keep(message: Msg) -> None:
            self._messages.append(message)
            self._arrived.set()

        client = self._connection.client
        inbox = client.new_inbox()
        self._subscription = await client.subscribe(inbox, cb=keep)
        config = {
            "deliver_subject": inbox,
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": first,
            "ack_policy": "none",
            "flow_control": True,
            "idle_heartbeat": HEARTBEAT_S * NS_PER_S,
            "num_replicas": 1,
            "mem_storage": True,
        }
        await link.ask(f"$JS.API.CONSUMER.CREATE.{stream}", {"stream_name": stream, "config": config})

    async def take(self, wait_s: float) -> list[Entry]:
        """What has come, after at most so long."""
        if not self._messages:
            self._arrived.clear()
            try:
                async with asyncio.timeout(wait_s):
                    await self._arrived.wait()
            except TimeoutError:
                return []
        found = []
        while self._messages:
            message = self._messages.popleft()
            if message.headers and "Status" in message.headers:
                await self._go_on(message)
            else:
                found.append(Entry(message.metadata.sequence.stream, message.data))
        return found

    async def _go_on(self, message: Msg) -> None:
        """The server waits for a word until it sends more."""
        stalled = (message.headers or {}).get("Nats-Consumer-Stalled")
        if reply := message.reply or stalled:
            await self._connection.client.publish(reply)

    async def close(self) -> None:
        """The server notices."""
        self._connection.lost.remove_done_callback(self._wake)
        with contextlib.suppress(errors.Error, TimeoutError):
            async with asyncio.timeout(WORD_S):
                await self._subscription.unsubscribe()
