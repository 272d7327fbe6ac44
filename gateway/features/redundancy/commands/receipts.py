"""Receipts for command messages, by which a gateway recognises those that its partner has taken.

An id is not enough: a message may have none, and one that was rejected must not be executed later.
"""

from __future__ import annotations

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
from gateway.features.redundancy.ports import Pair
from gateway.pipeline.flow.uplink import CommandMessage

RECEIPTS: Final = PREFIX + b"receipts/"
KEPT_NS: Final = 30 * NS_PER_S
# Limit (Commands): Batches of command messages whose receipts a pair keeps for an absent standby.
# Beyond: The oldest are deleted, so a delayed copy without an id may run again after a failover.
OVERDUE_MAX: Final = 4096
_DELAY_NS: Final = 1000 * NS_PER_S  # Linux ends a connection that it has retried for this long
_PAUSE_NS: Final = 10 * NS_PER_S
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
        self._unused: dict[str, list[int]] = {}  # by digest: when each receipt was first seen

    def read(self) -> None:
        """Update the receipts from the local copy of the store."""
        now_ns, items = self._pair.ports.clock.monotonic_ns(), self._pair.store.items(RECEIPTS)
        self._unused = {
            digest: recent
            for digest, times in self._unused.items()
            if (recent := [seen_ns for seen_ns in times if now_ns - seen_ns < _DELAY_NS])
        }
        for key, item in items.items():
            if key not in self._seen_ns and not key.startswith(self._own):
                for digest in item.value.decode().split():
                    self._unused.setdefault(digest, []).append(now_ns)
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
        return times.pop() if (times := self._unused.get(digest)) else None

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
