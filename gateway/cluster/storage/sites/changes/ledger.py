"""Track which of this site's records another site has, and which it lacks.

The list of stuck keys is held only in memory, so a marker in the store records that keys were skipped. An
agent that finds the marker compares the sites, which rebuilds the list.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain
from typing import Final

import msgspec

from gateway.cluster.storage.sites.agent_store import AgentStore
from gateway.cluster.storage.sites.changes.messages import ApplyResult, Received
from gateway.cluster.storage.sites.changes.peer import Peer
from gateway.cluster.storage.sites.changes.recorder import ChangeRecorder
from gateway.cluster.storage.sites.changes.records import GAPS, Record
from gateway.cluster.storage.sites.changes.rules import KeyRule, KeyRules
from gateway.cluster.storage.sites.changes.stuck import StuckKeys
from gateway.cluster.storage.sites.changes.table import STREAMS, ChangeEntry, stream_of
from gateway.cluster.storage.sites.changes.unsent import UnsentKeys
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.clock import Clock

AHEAD_MAX: Final = 1000
RECENT_MAX: Final = 10_000  # acknowledgements that are retained after their key has changed again


class Stream(msgspec.Struct):
    """The state of one stream to a site. `missing` holds keys before position `place` that the site lacks."""

    place: int = 0
    confirmed: int | None = None  # the position that the other site has stored
    last_update_s: float = 0.0
    is_unsure: bool = False  # more keys before `place` may be missing
    must_compare: bool = False  # the other site's stored position does not reveal what it lacks
    full_messages: int = 0  # the number of messages that left changes waiting for lack of space
    # the last message carried starved keys, so the next one continues the stream
    has_served_starved: bool = False
    missing: dict[bytes, bool] = {}  # key -> whether the site has a different version of it


class Ledger:
    """The replication state of one other site. The base class of `BatchSelector`."""

    def __init__(
        self,
        site: str,
        record_keeper: ChangeRecorder,
        rules: KeyRules,
        *,
        clock: Clock,
        streams: Mapping[int, int],
    ) -> None:
        self.site: Final = site
        self._table: Final = record_keeper.table
        self.peer = Peer(site, rules)
        self.stuck: Final = StuckKeys(site, clock=clock)
        self._gaps: Final = GapMarker(record_keeper.store, site)
        # by key: the position of the record that the site stored last
        self._recent: Final[dict[bytes, int]] = {}
        # positions of records whose content lost the merge at the site
        self._superseded: dict[bytes, int] = {}
        # by key: the record whose value the site stores as one side of a conflict
        self._conflicting: dict[bytes, Record] = {}
        self._streams: Final = {
            number: Stream(streams.get(number, 0), must_compare=self._gaps.is_set) for number in STREAMS
        }
        self._ahead: Final[dict[bytes, int]] = {}  # keys sent ahead of their stream, with their positions
        # offered keys whose content the site has requested
        self._content_requested: Final[set[bytes]] = set()
        self._origin = ""
        self.is_compared = False  # whether `lacks` is reliable; false until the handshake is complete
        self.unsent: Final = UnsentKeys(site, record_keeper.store, rules, clock=clock)
        self.unsent.load(self.lacking())
        self._table.on_change.append(self._update_age)

    def _update_age(self, key: bytes, before: ChangeEntry | None, entry: ChangeEntry) -> None:
        if not self.lacks(key, entry):
            self.unsent.discard(key)
            return
        if before is not None and key in self._streams[stream_of(before.record)].missing:
            self.unsent.age(key, before)  # the site lacks the previous change too
        self.unsent.record_change(key, full_messages=self._streams[stream_of(entry.record)].full_messages)

    def unsent_entries(self) -> Iterable[tuple[bytes, ChangeEntry]]:
        """Return the entries that count as lag. A comparison in progress does not hide the known ones."""
        if not any(stream.is_unsure for stream in self._streams.values()) or self.is_compared:
            return self.lacking()
        return dict(chain(self._entries(self.unsent), self.lacking())).items()

    def position(self, stream: int) -> int:
        """Return the position up to which the site has all changes of a stream."""
        state = self._streams[stream]
        return 0 if state.is_unsure else state.place

    def rule_for(self, key: bytes) -> KeyRule | None:
        """Return the rule of a key, or None if the key may not be sent to the site."""
        return self.peer.rule_for(key)

    def lacks(self, key: bytes, entry: ChangeEntry) -> bool:
        """Return whether the site lacks this site's current record of a key."""
        record = entry.record
        stream = self._streams[stream_of(record)]
        if self._origin and record.source == self._origin and key not in stream.missing:
            return bool(self.stuck) and self.stuck.is_stuck_at(key, record.place)
        is_behind = record.place > stream.place or key in stream.missing or key in self.stuck
        if not is_behind or self._ahead.get(key) == record.place:
            return False
        rule = self.rule_for(key)
        return rule is not None and not rule.is_local_only(entry.content)

    def lacking(self) -> Iterable[tuple[bytes, ChangeEntry]]:
        """Yield all entries that the site lacks. Consume them before the next `await`."""
        known_missing = dict.fromkeys(
            chain(self.stuck, *[stream.missing for stream in self._streams.values()])
        )
        for key, entry in self._entries(known_missing):
            if entry.record.place <= self._streams[stream_of(entry.record)].place and self.lacks(key, entry):
                yield key, entry
        for number, stream in self._streams.items():
            for key, entry in self._table.after(number, stream.place):
                if self.lacks(key, entry):
                    yield key, entry

    def holds(self, key: bytes, entry: ChangeEntry) -> bool:
        """Return whether the site has stored this content of a key."""
        rule = self.rule_for(key)
        return (
            self.is_compared
            and rule is not None
            and self.peer.rule_for(key) is not None
            and not (
                self.lacks(key, entry)
                or entry.record.version.is_in_conflict
                or rule.is_local_only(entry.content)
            )
            and self._superseded.get(key) != entry.record.place
        )

    def has_stored(self, key: bytes, position: int) -> bool:
        """Return whether the site has recently stored a record of the key at this position or a later one."""
        return (
            self.is_compared and self._recent.get(key, -1) >= position and self.peer.rule_for(key) is not None
        )

    def holds_conflicting(self, key: bytes, position: int) -> bool:
        """Return whether the site stores a key's value at this position or later as a conflicting one."""
        record, entry = self._conflicting.get(key), self._table.get(key)
        if not self.is_compared or record is None or entry is None:
            return False
        return record.place >= position or record.digest == entry.record.digest

    async def tidy(self) -> None:
        """Drop the keys that are no longer stuck or superseded. Raises like `AgentStore.change`."""
        self._drop_resolved()
        self.unsent.retain(self.unsent_entries())
        self._conflicting = {
            key: record
            for key, record in self._conflicting.items()
            if key in self._table.conflicts or key in self._superseded
        }
        self._superseded = {
            key: position
            for key, position in self._superseded.items()
            if (entry := self._table.get(key)) is not None and entry.record.place == position
        }
        await self._gaps.update(self._has_gaps)

    def _drop_resolved(self) -> None:
        for key in list(self.stuck):
            entry = self._table.get(key)
            if entry is None or not self.lacks(key, entry):
                self.stuck.discard(key)

    def _has_gaps(self) -> bool:
        return bool(self.stuck) or any(stream.must_compare for stream in self._streams.values())

    def resend(self, keys: Iterable[bytes]) -> None:
        """Send keys with their content, even if the site has acknowledged them."""
        for key in keys:
            if (entry := self._table.get(key)) is not None:
                self._streams[stream_of(entry.record)].missing[key] = False
                self._ahead.pop(key, None)
                self.stuck.retry_now([key])
        self._table.notify()

    def _mark_stuck(self, key: bytes, entry: ChangeEntry, reason: str) -> None:
        self.stuck.add(key, reason, position=entry.record.place, size=entry.content.size)
        self._streams[stream_of(entry.record)].missing.pop(key, None)

    def _record_response(
        self, sent: Mapping[bytes, ChangeEntry], response: Received
    ) -> Mapping[bytes, ChangeEntry]:
        """Record the outcome of each sent key, and return those that the site accepted."""
        if response.taken is ApplyResult.PARTLY:
            for key in response.rejected.keys() & sent.keys():
                self._mark_stuck(key, sent[key], response.rejected[key])
            self._superseded |= {key: sent[key].record.place for key in response.superseded if key in sent}
            sent = {key: entry for key, entry in sent.items() if key not in response.rejected}
        if len(self._recent) > RECENT_MAX:
            self._recent.clear()
        for key, entry in sent.items():
            self.stuck.discard(key, upto=entry.record.place)
            self.unsent.record_delivery(key, entry)
            self._conflicting.pop(key, None)
            if key in response.conflicting:
                self._conflicting[key] = entry.record
            if self._superseded.get(key) != entry.record.place and not entry.record.version.is_in_conflict:
                self._recent[key] = entry.record.place
            stream = self._streams[stream_of(entry.record)]
            stream.missing.pop(key, None)
            self._content_requested.discard(key)
            if entry.record.place > stream.place:
                self._ahead[key] = entry.record.place
        if len(self._ahead) > AHEAD_MAX:
            oldest = min(stream.place for stream in self._streams.values())
            for key in [key for key, position in self._ahead.items() if position <= oldest]:
                del self._ahead[key]
        self._table.notify_progress()
        return sent

    def _entries(self, keys: Iterable[bytes]) -> Iterator[tuple[bytes, ChangeEntry]]:
        for key in keys:
            entry = self._table.get(key)
            if entry is not None:
                yield key, entry

    def _joins_stuck(self, unit: Mapping[bytes, ChangeEntry]) -> bool:
        """Return whether a unit contains a stuck key.

        If so, all its keys are retried separately from the stream.
        """
        stuck = next((key for key in unit if key in self.stuck), None)
        if stuck is None:
            return False
        for key, entry in unit.items():
            if key not in self.stuck:
                self.stuck.add_dependent(key, stuck, position=entry.record.place)
            elif not self.stuck.is_stuck_at(key, entry.record.place):
                self.stuck.retry_now([key])
        return True


class GapMarker:
    """The gap marker for one other site."""

    def __init__(self, store: AgentStore, site: str) -> None:
        self._store: Final = store
        self._key: Final = GAPS + site.encode()
        self._lock: Final = asyncio.Lock()
        self._is_sure = True  # false after a write whose response was lost

    @property
    def is_set(self) -> bool:
        """Whether the marker exists in the store."""
        return self._store.copy.get(self._key) is not None

    async def update(self, has_gaps: Callable[[], bool]) -> None:
        """Set or remove the marker. Raises like `AgentStore.change`."""
        async with self._lock:
            is_needed = has_gaps()
            if is_needed != self.is_set or not self._is_sure:
                self._is_sure = False
                await self._store.change([Put(self._key, b"") if is_needed else Delete(self._key)])
                self._is_sure = True
