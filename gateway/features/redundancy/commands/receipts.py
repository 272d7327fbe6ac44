"""Receipts for command messages, by which a gateway recognises those that its partner has taken.

An id is not enough: a message may have none, and one that was rejected must not be executed later.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from gateway.aio.environment import current_environment
from gateway.api.ports import UplinkMessages
from gateway.cluster.commanding.executor import BATCH, PREFIX
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.clock import NS_PER_S
from gateway.features.redundancy.cadence import until_tick
from gateway.features.redundancy.ports import Pair
from gateway.features.redundancy.state_file import PairFile
from gateway.pipeline.flow.uplink import CommandMessage

RECEIPTS: Final = PREFIX + b"receipts/"
KEPT_NS: Final = 30 * NS_PER_S
# Limit (Commands): Batches of command messages whose receipts a pair keeps for an absent standby.
# Beyond: The oldest are deleted, so a delayed copy without an id may run again after a failover.
OVERDUE_MAX: Final = 4096
_DELAY_NS: Final = 1000 * NS_PER_S  # Linux ends a connection that it has retried for this long
_PAUSE_NS: Final = 10 * NS_PER_S
_SAVE_NS: Final = KEPT_NS // 3  # an unused receipt is saved at this age or twice it, before it expires
_BACKLOG_NS: Final = 2 * NS_PER_S  # for the messages that were queued during an interruption to arrive


def digest_of(message: CommandMessage) -> str:
    """Return a text that is equal for both gateways' copies of a message."""
    content = msgspec.msgpack.encode((message.uplink, message.topic, message.payload))
    return hashlib.sha256(content).hexdigest()[:24]


class _Connection(NamedTuple):
    number: int  # 0 while the uplink is down
    since_ns: int


class Interruptions:
    """Detects reconnections, pauses and isolation, after which a message may be older than all receipts."""

    def __init__(self, pair: Pair) -> None:
        self._ports: Final = pair.ports
        self._role: Final = pair.role
        self._updated_ns = 0
        self._informed_ns = 0  # the last update at which no receipts were being missed
        self._interrupted_ns = 0  # the last update after a long pause or isolation
        self._alone_ns = 0  # the last update at which the partner may have been missing receipts
        self._connections: dict[str, _Connection] = {}  # by uplink

    def update(self) -> None:
        """Read the connections. Call it every second."""
        now_ns, uplinks = self._ports.clock.monotonic_ns(), self._ports.host(UplinkMessages)
        if now_ns - self._informed_ns >= _PAUSE_NS:
            self._interrupted_ns = self._alone_ns = now_ns
        if self._role.has_majority or self._role.is_forced:
            self._informed_ns = now_ns
        if not self._role.is_partner_ready:
            self._alone_ns = now_ns
        earlier, self._connections, self._updated_ns = self._connections, {}, now_ns
        for name in {rule.uplink for rule in self._ports.site().commands}:
            number, old = uplinks.command_connection(name), earlier.get(name)
            self._connections[name] = old if old and old.number == number else _Connection(number, now_ns)

    @property
    def is_partner_informed(self) -> bool:
        """Whether the partner has had the time to read all expired receipts."""
        return self._updated_ns - self._alone_ns >= _PAUSE_NS

    def may_be_late(self, uplink: str) -> bool:
        """Return whether a message that arrives now may have been queued during an interruption."""
        self.update()
        if (connection := self._connections.get(uplink)) is None:
            return False
        return self._updated_ns - max(connection.since_ns, self._interrupted_ns) < _BACKLOG_NS


class _Unused(NamedTuple):
    seen_ns: int  # when the receipt first appeared
    key: bytes


class Receipts:
    """The recent receipts. Each of the partner's accounts for one local message."""

    def __init__(self, pair: Pair, interruptions: Interruptions) -> None:
        self._pair: Final = pair
        self._interruptions: Final = interruptions
        self._own: Final = RECEIPTS + b"%d/" % pair.spec.member
        self._run: Final = current_environment().random_bytes(8).hex().encode()
        self._serial = 0
        self._dropped: Final[deque[str]] = deque(maxlen=OVERDUE_MAX)  # digests, since the last `read`
        self._seen_ns: dict[bytes, int] = {}  # by key
        self._unused: dict[str, list[_Unused]] = {}  # by digest, oldest first
        self._file: Final = PairFile(pair, "receipts", dict[str, list[bytes]])  # the keys, by digest

    async def load(self) -> None:
        """Expect the messages that the previous run was still expecting."""
        saved, now_ns = await asyncio.to_thread(self._file.read), self._pair.ports.clock.monotonic_ns()
        for digest, keys in saved.items():
            self._unused[digest] = [_Unused(now_ns - _SAVE_NS, key) for key in keys]
            self._seen_ns.update(dict.fromkeys(keys, now_ns))

    async def keep_saved(self) -> None:
        """Save the receipts whose messages are overdue, until cancelled. Normally there are none."""
        saved = {digest: [item.key for item in items] for digest, items in self._unused.items()}
        while True:
            await asyncio.sleep(until_tick(_SAVE_NS / NS_PER_S))
            due_ns = self._pair.ports.clock.monotonic_ns() - _SAVE_NS
            overdue = {
                digest: keys
                for digest, items in self._unused.items()
                if (keys := [item.key for item in items if item.seen_ns <= due_ns])
            }
            if overdue != saved:
                await self._file.write(saved := overdue)

    def read(self) -> None:
        """Update the receipts from the local copy of the store."""
        now_ns, items = self._pair.ports.clock.monotonic_ns(), self._pair.store.items(RECEIPTS)
        self._unused = {
            digest: recent
            for digest, unused in self._unused.items()
            if (recent := [item for item in unused if now_ns - item.seen_ns < _DELAY_NS])
        }
        for key, item in items.items():
            if key not in self._seen_ns and not key.startswith(self._own):
                for digest in item.value.decode().split():
                    self._unused.setdefault(digest, []).append(_Unused(now_ns, key))
        while self._dropped:
            self.use(self._dropped.pop())
        self._seen_ns = {key: self._seen_ns.get(key, now_ns) for key in items}

    def note_dropped(self, digest: str) -> None:
        """Let a discarded message use up its receipt, if that appears at the end of an isolation."""
        self._dropped.append(digest)

    def use(self, digest: str) -> int | None:
        """Use up the partner's newest receipt for a message. Return when it was first seen, or None.

        Older ones are for messages that this gateway has missed. A broker may still deliver those, even on
        a new connection, so their receipts stay for `_DELAY_NS`.
        """
        return unused.pop().seen_ns if (unused := self._unused.get(digest)) else None

    async def commit(self, digests: Sequence[str]) -> None:
        """Take messages. A retry replaces the failed attempt. Raises the errors of `PairRole.commit`."""
        key = b"%s%s-%d" % (self._own, self._run, self._serial)
        await self._pair.role.commit([Put(key, " ".join(digests).encode())])
        self._serial += 1

    def begin_term(self) -> None:
        """Leave a failed attempt of the last term as it is, because the partner may have read it."""
        self._serial += 1

    async def prune(self) -> None:
        """Delete the expired receipts, unless the partner may lack them. Raises `StoreUnavailableError`."""
        now_ns, store = self._pair.ports.clock.monotonic_ns(), self._pair.store
        expired = [
            (item.created, key, now_ns - seen_ns)
            for key, seen_ns in self._seen_ns.items()
            if now_ns - seen_ns >= KEPT_NS and (item := store.get(key)) is not None
        ]
        limit = 0 if self._interruptions.is_partner_informed else OVERDUE_MAX
        deletions = [
            Delete(key)
            for index, (_, key, age_ns) in enumerate(sorted(expired, reverse=True))
            if index >= limit or age_ns >= _DELAY_NS
        ]
        for start in range(0, len(deletions), BATCH):
            await store.commit(deletions[start : start + BATCH])
