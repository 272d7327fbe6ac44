"""The change log: a JetStream stream of numbered messages that only the gateways write to."""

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
from gateway.cluster.storage.engines.nats_link import Connection, NatsError, NatsLink
from gateway.core.clock import NS_PER_S
from gateway.core.errors import GatewayError

POLL_INTERVAL_S: Final = 1.0  # idle time before the stream leader is polled for newer messages
# resubscribe if a message that the leader has is not delivered within this time
DELIVERY_TIMEOUT_S: Final = 4.0
DELETED_AFTER_S: Final = 10.0  # a stream that no server knows for this long is considered deleted
HEARTBEAT_S: Final = 30  # flow control requires a heartbeat
REPLICA_TIMEOUT_NS: Final = 5 * NS_PER_S  # a replica that is silent for longer counts as absent
_MISSING: Final = 10059  # error codes from the server's errors.json
_NO_MESSAGE: Final = 10037


class LogGapError(GatewayError):
    """The next message is not in the log: it was compacted into a snapshot, or the log was replaced."""


class Entry(NamedTuple):
    """One message of the log."""

    number: int  # starts at 1 and has no gaps
    data: bytes


class StreamState(msgspec.Struct, frozen=True):
    """The state of a stream as reported by its leader."""

    created: str
    first: int  # `last + 1` if the stream is empty
    last: int
    servers: frozenset[str]  # names of the servers that host the stream
    absent: tuple[str, ...] = ()  # those of them that the leader does not reach
    has_leader: bool = True


class JetStream:
    """A JetStream stream with one subject per purpose. The stream is created if it does not exist."""

    def __init__(self, link: NatsLink, name: str, subjects: tuple[str, ...], *, replicas: int) -> None:
        self._link: Final = link
        self._name: Final = name
        self._config: Final[Mapping[str, Any]] = {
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
        self._created = ""  # the stream's creation time; empty until this process has read it
        self._missing_since_s: float | None = None
        self._last: Entry | None = None  # the last entry that `follow` yielded

    async def state(self) -> StreamState:
        """Return the stream's state, creating the stream on first use.

        Raises `GatewayError` if the stream was deleted or its settings allow messages to be lost.
        """
        info = await self._info()
        if info is None and not self._created:
            await self._link.request(f"$JS.API.STREAM.CREATE.{self._name}", self._config)
            info = await self._info()
        if info is None:
            raise self._missing_error()
        self._missing_since_s = None
        if not self._created:
            info = await self._check(info)
        self._created = self._created or info["created"]
        cluster, state = info.get("cluster") or {}, info["state"]
        replicas = cluster.get("replicas") or ()
        servers = frozenset([cluster.get("leader", ""), *(replica["name"] for replica in replicas)]) - {""}
        has_leader = bool(cluster.get("leader")) or not replicas  # otherwise all seem silent, even this one
        down = filter(_is_absent, replicas) if has_leader else (r for r in replicas if r.get("offline"))
        absent = tuple(sorted(replica["name"] for replica in down))
        return StreamState(
            info["created"], state["first_seq"], state["last_seq"], servers, absent, has_leader
        )

    async def _info(self) -> dict[str, Any] | None:
        try:
            return await self._link.request(f"$JS.API.STREAM.INFO.{self._name}")
        except NatsError as error:
            if error.number != _MISSING:
                raise
            return None

    def _missing_error(self) -> GatewayError:
        """Return the error for a missing stream, allowing for servers that have just started and not yet
        loaded it.
        """
        now_s = asyncio.get_running_loop().time()
        if self._missing_since_s is None:
            self._missing_since_s = now_s
        if self._created and now_s - self._missing_since_s > DELETED_AFTER_S:
            return GatewayError(f"stream {self._name} was deleted: it held all keys of this site")
        return NoAnswer(f"NATS stream {self._name} not found", may_have_happened=False)

    async def _check(self, info: dict[str, Any]) -> dict[str, Any]:
        config = info["config"]
        for name, expected in self._config.items():
            if config.get(name) != expected and name != "num_replicas":
                raise GatewayError(
                    f"the stream {self._name} has {name}: {config.get(name)}, expected {expected}"
                )
        if config.get("persist_mode", "default") != "default":
            raise GatewayError(f"the stream {self._name} has persist_mode: async, expected default")
        # Never fewer: this gateway may list only some of the servers.
        if config["num_replicas"] >= self._config["num_replicas"]:
            return info
        changed = {**config, "num_replicas": self._config["num_replicas"]}
        return await self._link.request(f"$JS.API.STREAM.UPDATE.{self._name}", changed)

    async def append(self, subject: str, data: bytes, *, after: int | None = None) -> int:
        """Append a message and return its sequence number once a majority of the servers has it on disk.

        If `after` is given, raise `NatsError` unless that is the number of the subject's last message.
        """
        headers = {"Nats-Expected-Stream": self._name}
        if after is not None:
            headers["Nats-Expected-Last-Subject-Sequence"] = str(after)
        number: int = (await self._link.request(subject, data=data, headers=headers))["seq"]
        return number

    async def read(self, **selector: object) -> dict[str, Any]:
        """Return one message in the server's JSON form. Raises `NatsError` if it does not exist."""
        message: dict[str, Any] = (
            await self._link.request(f"$JS.API.STREAM.MSG.GET.{self._name}", selector)
        )["message"]
        return message

    async def remove_before(self, number: int) -> None:
        """Purge all messages with a sequence number below `number`."""
        await self._link.request(f"$JS.API.STREAM.PURGE.{self._name}", {"seq": number})

    async def follow(self, after: int) -> AsyncGenerator[Entry | None]:
        """Yield the messages that follow number `after`, in order.

        Yield None once per second while the leader reports no newer messages. The iteration ends when a new
        subscription is needed. Raises `LogGapError`.
        """
        state = await self.state()
        if state.created != self._created:
            self._created = state.created
            raise LogGapError(f"stream {self._name} was replaced")
        if state.last < after or state.first > after + 1:
            raise LogGapError(f"the log has messages {state.first} to {state.last}, expected {after + 1}")
        connection = await self._link.connection()
        if state.first <= after:
            await self._check_last(after)
        subscription = Subscription(connection)
        await subscription.open(self._link, self._name, after + 1)
        try:
            now_s = asyncio.get_running_loop().time
            started_after, last_received_s = after, now_s()
            while not connection.lost.done():
                for entry in await subscription.receive(POLL_INTERVAL_S):
                    if entry.number != after + 1:
                        await self._check_gap(after, entry.number, begun=started_after)
                        return
                    after, last_received_s, self._last = entry.number, now_s(), entry
                    yield entry
                if now_s() - last_received_s < POLL_INTERVAL_S:
                    continue
                state = await self.state()
                if state.last < after or state.created != self._created:
                    return  # restored while the connection stayed open: the next call raises `LogGapError`
                if state.last == after:
                    last_received_s = now_s()
                    yield None
                elif now_s() - last_received_s > DELIVERY_TIMEOUT_S and subscription.is_empty:
                    return
        finally:
            await subscription.close()

    async def _check_last(self, after: int) -> None:
        """Raise `LogGapError` if the stream was restored from a backup and has grown past `after` since."""
        last = self._last
        if last is None or last.number != after:
            return
        try:
            message = await self.read(seq=after)
        except NatsError as error:
            if error.number != _NO_MESSAGE:
                raise
            return  # purged meanwhile
        if base64.b64decode(message.get("data", "")) != last.data:
            self._last = None
            raise LogGapError(f"stream {self._name} was restored: message {after} has changed")

    async def _check_gap(self, after: int, received: int, *, begun: int) -> None:
        """Raise `GatewayError` if a gap in the sequence numbers means that the stream is damaged.

        Otherwise the messages were lost in transit or compacted into a snapshot, and the next `follow`
        handles that.
        """
        if after == begun and (await self.state()).first <= after + 1:
            raise GatewayError(
                f"stream {self._name} is missing the acknowledged messages {after + 1} to {received - 1}: "
                "its disks are damaged"
            )


def _is_absent(replica: Mapping[str, Any]) -> bool:
    silent_ns = replica.get("active", 0)  # 0 if the leader has never had a message from it
    is_silent = silent_ns > REPLICA_TIMEOUT_NS or not (silent_ns or replica.get("current"))
    return bool(replica.get("offline") or is_silent)


class Subscription:
    """A flow-controlled subscription to a stream, starting at a given message."""

    def __init__(self, connection: Connection) -> None:
        self._connection: Final = connection
        self._messages: Final[deque[Msg]] = deque()
        self._arrived: Final = asyncio.Event()
        connection.lost.add_done_callback(self._wake)

    @property
    def is_empty(self) -> bool:
        """Whether no message waits for `receive`."""
        return not self._messages

    def _wake(self, _lost: object) -> None:
        self._arrived.set()

    async def open(self, link: NatsLink, stream: str, first: int) -> None:
        """Subscribe to `stream`, starting at message `first`. Raises `GatewayError`."""

        async def on_message(message: Msg) -> None:
            self._messages.append(message)
            self._arrived.set()

        client = self._connection.client
        inbox = client.new_inbox()
        self._subscription = await client.subscribe(inbox, cb=on_message)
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
        await link.request(f"$JS.API.CONSUMER.CREATE.{stream}", {"stream_name": stream, "config": config})

    async def receive(self, wait_s: float) -> list[Entry]:
        """Return the messages received so far, waiting up to `wait_s` seconds if there are none."""
        if not self._messages:
            self._arrived.clear()
            try:
                async with asyncio.timeout(wait_s):
                    await self._arrived.wait()
            except TimeoutError:
                return []
        entries = []
        while self._messages:
            message = self._messages.popleft()
            if message.headers and "Status" in message.headers:
                await self._acknowledge_flow_control(message)
            else:
                entries.append(Entry(message.metadata.sequence.stream, message.data))
        return entries

    async def _acknowledge_flow_control(self, message: Msg) -> None:
        """Reply to a flow control message. The server sends nothing more until it gets the reply."""
        stalled = (message.headers or {}).get("Nats-Consumer-Stalled")
        if reply := message.reply or stalled:
            await self._connection.client.publish(reply)

    async def close(self) -> None:
        """Unsubscribe. The server detects this and removes the consumer."""
        self._connection.lost.remove_done_callback(self._wake)
        with contextlib.suppress(errors.Error, TimeoutError):
            async with asyncio.timeout(POLL_INTERVAL_S):
                await self._subscription.unsubscribe()
