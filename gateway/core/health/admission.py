"""The listener policy: which connections a server admits, and which it closes when it is full.

The module does no I/O, reads no clock and takes no lock. A server reports what its connections do, and
closes the connections that the table returns. When the server is full:

1. A connection that never sent a valid request is evicted: the longest idle one of the peer that holds most.
2. Otherwise the new connection waits in a bounded reserve. Only its first valid request evicts an
   established connection, again the longest idle one of the peer that holds most. A scanner therefore
   displaces nobody. While the reserve has room, connections that open together do not evict each other.
3. A connection in the middle of a request is never evicted. If there is no other, the new one is refused.

`EvictionPolicy.SHARE` is for clients that poll, whose connections are idle between any two requests. It
evicts only a spare connection: one that is overdue by its own rhythm, and whose peer has moved on to a new
one. Until there is one, a peer with fewer connections than another is admitted above the limit.
"""

from __future__ import annotations

import enum
from collections import Counter
from collections.abc import Callable, Hashable, Iterator
from typing import Final, Generic, TypeVar

import msgspec

from gateway.core.health.components import ListenerLoad

_SECOND_NS: Final = 1_000_000_000
# Limit (Listeners): Extra connections above `connections` that have not sent a valid request yet, up to 4
# times that setting.
# Beyond: One of them is closed, from the address with the most connections.
RESERVE_MAX: Final = 128
RESERVE_FACTOR: Final = 4
# Limit (Listeners): Time for the first valid request above `connections`, or unless `full` is `drop_idle`.
# Beyond: The connection is closed if its slot is needed.
FIRST_REQUEST_NS: Final = 10 * _SECOND_NS
# Limit (Listeners): Time for which an incomplete request protects its connection. Each KiB adds a second.
# Beyond: A full listener may close the connection.
RECEIVE_NS: Final = 30 * _SECOND_NS
# Limit (Listeners): Time for which an incomplete first request protects its connection.
# Beyond: A full listener may close the connection.
FIRST_RECEIVE_NS: Final = 5 * _SECOND_NS
# Limit (Listeners): Time after its last request for which a connection is in use, with `full: share`, or 3
# times its longest pause so far.
# Beyond: A full listener may close the connection, once its address opens another.
IN_USE_NS: Final = 10 * _SECOND_NS
PAUSE_FACTOR: Final = 3
# Limit (Listeners): Time for which an address keeps its unused connections if it opens no other, with
# `full: share`.
# Beyond: A full listener may close all but one.
UNUSED_NS: Final = 600 * _SECOND_NS
RECEIVE_BYTES_PER_S: Final = 1024  # each such amount extends the protection by a second
_JUST_OPENED_NS: Final = _SECOND_NS  # the first request may still be on its way

ConnectionT = TypeVar("ConnectionT", bound=Hashable)


class EvictionPolicy(enum.Enum):
    """What happens to established connections when the server is full."""

    REFUSE = "refuse"  # established connections stay open
    DROP_IDLE = "drop_idle"  # an idle one makes room for a new one that has sent a valid request
    SHARE = "share"  # a spare one makes room, and no host can lock out the others


class Phase(enum.Enum):
    """What a connection is doing."""

    IDLE = "idle"
    RECEIVING = "receiving"  # a request is incomplete; protected unless it stalls or trickles
    ANSWERING = "answering"  # the server is working on a request; always protected


class Decision(msgspec.Struct, Generic[ConnectionT], frozen=True):
    """The result of `ConnectionTable.admit`."""

    refusal: str = ""  # why the new connection must be closed; empty if it is admitted
    evicted: ConnectionT | None = None  # already removed from the table; the server closes it


class _Entry:
    __slots__ = ("active_ns", "host", "is_valid", "opened_ns", "pause_ns", "phase", "protected_until_ns")

    def __init__(self, host: str, now_ns: int) -> None:
        self.host = host
        self.opened_ns = self.active_ns = self.protected_until_ns = now_ns
        self.pause_ns = 0  # the longest between two requests
        self.is_valid = False
        self.phase = Phase.IDLE

    def is_busy(self, now_ns: int) -> bool:
        if self.phase is Phase.RECEIVING:
            return now_ns < self.protected_until_ns
        return self.phase is Phase.ANSWERING


class ConnectionTable(Generic[ConnectionT]):
    """The open connections of one server. Methods ignore connections that are no longer in the table."""

    def __init__(
        self,
        connections_max: int,
        *,
        full: EvictionPolicy = EvictionPolicy.DROP_IDLE,
        peer_connections_max: int = 0,
        refresh: Callable[[], None] = lambda: None,
    ) -> None:
        """Create an empty table.

        With `peer_connections_max` 0, one host may use all connections while no other host needs one.
        `refresh` is called before a connection is chosen for eviction: a server can call `update` there
        instead of at each request.
        """
        self.connections_max: Final = connections_max
        self.peer_connections_max: Final = peer_connections_max
        self.reserve_max: Final = min(RESERVE_FACTOR * connections_max, RESERVE_MAX)
        self.refused = 0
        self.evicted = 0
        self._full: Final = full
        self._refresh: Final = refresh
        self._entries: Final[dict[ConnectionT, _Entry]] = {}
        self._connections_by_host: Final[Counter[str]] = Counter()

    def __len__(self) -> int:
        return len(self._entries)

    def __iter__(self) -> Iterator[ConnectionT]:
        return iter(self._entries)

    def __contains__(self, connection: ConnectionT) -> bool:
        return connection in self._entries

    @property
    def is_over_limit(self) -> bool:
        """Whether the reserve is in use. The server then calls `expire` until it no longer is."""
        return len(self._entries) > self.connections_max

    def admit(self, connection: ConnectionT, host: str, now_ns: int) -> Decision[ConnectionT]:
        """Add a new connection from `host`, unless the returned decision rejects it."""
        decision: Decision[ConnectionT] = Decision()
        if 0 < self.peer_connections_max <= self._connections_by_host[host]:
            decision = self._free_slot_of_host(host, now_ns)
        elif len(self._entries) >= self.connections_max:
            decision = self._free_slot(host, now_ns)
        if decision.refusal:
            self.refused += 1
        else:
            self._entries[connection] = _Entry(host, now_ns)
            self._connections_by_host[host] += 1
        return decision

    def update(
        self,
        connection: ConnectionT,
        phase: Phase,
        now_ns: int,
        received_bytes: int = 0,
        *,
        pause_ns: int = 0,
    ) -> None:
        """Record activity at `now_ns`.

        `received_bytes` counts what arrived since the last update. `pause_ns` is a time between two requests.
        """
        entry = self._entries.get(connection)
        if entry is None:
            return
        if phase is Phase.RECEIVING:
            allowed_ns = RECEIVE_NS if entry.is_valid else FIRST_RECEIVE_NS
            if entry.phase is not Phase.RECEIVING:
                entry.protected_until_ns = now_ns + allowed_ns
            earned_ns = received_bytes * _SECOND_NS // RECEIVE_BYTES_PER_S
            entry.protected_until_ns = min(entry.protected_until_ns + earned_ns, now_ns + RECEIVE_NS)
        entry.phase = phase
        entry.pause_ns = max(entry.pause_ns, pause_ns)
        entry.active_ns = now_ns

    def validate(self, connection: ConnectionT, now_ns: int) -> ConnectionT | None:
        """Record a valid request. Return the connection that the server must close for it, if any."""
        entry = self._entries.get(connection)
        if entry is None or entry.is_valid:
            return None
        evicted = None
        if self.is_over_limit and len(self._established()) >= self.connections_max:
            self._refresh()
            candidates = self._replaceable(entry.host, now_ns)
            evicted = self._evict(self._choose_to_evict(candidates, now_ns, entry.host))
        entry.is_valid = True
        entry.active_ns = now_ns
        return evicted

    def expire(self, now_ns: int) -> list[ConnectionT]:
        """Return the connections that the server must close to get back to its limit."""
        expired: list[ConnectionT] = []
        if self.is_over_limit:
            self._refresh()
        while self.is_over_limit:
            chosen = self._choose_to_evict(self._unvalidated(now_ns - FIRST_REQUEST_NS), now_ns)
            if chosen is None and len(self._established()) > self.connections_max:
                chosen = self._choose_to_evict(self._replaceable("", now_ns), now_ns)
            if chosen is None:
                break
            self._evict(chosen)
            expired.append(chosen)
        return expired

    def remove(self, connection: ConnectionT) -> None:
        """Remove a closed connection from the table."""
        entry = self._entries.pop(connection, None)
        if entry is not None:
            self._connections_by_host[entry.host] -= 1
            if not self._connections_by_host[entry.host]:
                del self._connections_by_host[entry.host]

    def load(self) -> ListenerLoad:
        """Return the connection count and limit, for the health model."""
        turned_away = self.refused + self.evicted
        return ListenerLoad(connections=len(self), limit=self.connections_max, turned_away=turned_away)

    def _free_slot(self, host: str, now_ns: int) -> Decision[ConnectionT]:
        self._refresh()
        chosen = self._choose_to_evict(self._unvalidated(self._evictable_before_ns(now_ns)), now_ns, host)
        grace_ns = FIRST_REQUEST_NS if self.is_over_limit else _JUST_OPENED_NS
        is_in_grace = chosen is None or now_ns - self._entries[chosen].opened_ns < grace_ns
        if is_in_grace and self._may_exceed_limit(host, now_ns):
            return Decision()
        if chosen is not None:
            return Decision(evicted=self._evict(chosen))
        return Decision(refusal=f"the limit is {self.connections_max}")

    def _may_exceed_limit(self, host: str, now_ns: int) -> bool:
        """Return whether a full server admits a connection from `host` without closing one first."""
        excess = len(self._entries) - self.connections_max
        if self._full is EvictionPolicy.SHARE:
            own, most = self._connections_by_host[host], max(self._connections_by_host.values())
            # Neither the largest host nor one other can use up the room above the limit.
            used = min(excess, len(self._entries) - most) + own
            if own + 1 < most and used < self.connections_max // 2:
                return True
            return excess < min(self.reserve_max, len(self._replaceable(host, now_ns)))
        is_any_idle = self._choose_to_evict(self._replaceable(host, now_ns), now_ns) is not None
        return excess < self.reserve_max and is_any_idle

    def _replaceable(self, new_host: str, now_ns: int) -> list[ConnectionT]:
        """Return the established connections that the policy gives up for a new one from `new_host`."""
        if self._full is not EvictionPolicy.SHARE:
            return self._established() if self._full is EvictionPolicy.DROP_IDLE else []
        return self._spare(new_host, now_ns)

    def _spare(self, new_host: str, now_ns: int) -> list[ConnectionT]:
        """Return the abandoned connections. Each host keeps the one used last, which may be the new one."""
        entries, hosts_with_newer, spare = self._entries, {new_host}, []
        last_opened_ns = {entry.host: entry.opened_ns for entry in entries.values()} | {new_host: now_ns}
        for connection in sorted(self._established(), key=lambda key: -entries[key].active_ns):
            entry = entries[connection]
            overdue_ns = entry.active_ns + max(IN_USE_NS, PAUSE_FACTOR * entry.pause_ns)
            is_abandoned = overdue_ns <= max(last_opened_ns[entry.host], now_ns - UNUSED_NS)
            if is_abandoned and entry.host in hosts_with_newer and not entry.is_busy(now_ns):
                spare.append(connection)
            hosts_with_newer.add(entry.host)
        return spare

    def _free_slot_of_host(self, host: str, now_ns: int) -> Decision[ConnectionT]:
        """Replace one of the host's own connections; other hosts are not affected."""
        self._refresh()
        groups = [self._unvalidated(self._evictable_before_ns(now_ns))]
        if self._full is EvictionPolicy.DROP_IDLE:
            groups.append(self._established())
        elif self._full is EvictionPolicy.SHARE:
            groups.append(self._spare(host, now_ns))
        for group in groups:
            chosen = self._choose_to_evict(
                [connection for connection in group if self._entries[connection].host == host], now_ns
            )
            if chosen is not None:
                return Decision(evicted=self._evict(chosen))
        return Decision(refusal=f"the limit per peer is {self.peer_connections_max}")

    def _evictable_before_ns(self, now_ns: int) -> int:
        return now_ns if self._full is EvictionPolicy.DROP_IDLE else now_ns - FIRST_REQUEST_NS

    def _unvalidated(self, opened_by_ns: int) -> list[ConnectionT]:
        entries = self._entries.items()
        return [
            connection
            for connection, entry in entries
            if not entry.is_valid and entry.opened_ns <= opened_by_ns
        ]

    def _established(self) -> list[ConnectionT]:
        return [connection for connection, entry in self._entries.items() if entry.is_valid]

    def _choose_to_evict(
        self, among: list[ConnectionT], now_ns: int, new_host: str = ""
    ) -> ConnectionT | None:
        """Return the longest idle connection of the peer with the most connections in `among`, counting the
        new one.
        """
        entries = self._entries
        counts = Counter([new_host, *(entries[connection].host for connection in among)])
        idle = (connection for connection in among if not entries[connection].is_busy(now_ns))
        return min(
            idle,
            key=lambda connection: (-counts[entries[connection].host], entries[connection].active_ns),
            default=None,
        )

    def _evict(self, connection: ConnectionT | None) -> ConnectionT | None:
        if connection is not None:
            self.remove(connection)
            self.evicted += 1
        return connection
