"""What one other site has of this site's records, and what it lacks."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain
from typing import Final

import msgspec

from gateway.cluster.storage.sites.changes.gaps import GapMarker
from gateway.cluster.storage.sites.changes.keeper import RecordKeeper
from gateway.cluster.storage.sites.changes.messages import Received, Taken
from gateway.cluster.storage.sites.changes.peer import Peer
from gateway.cluster.storage.sites.changes.rules import KeyRule, KeyRules
from gateway.cluster.storage.sites.changes.stuck import StuckKeys
from gateway.cluster.storage.sites.changes.table import STREAMS, Entry, stream_of
from gateway.core.clock import Clock

AHEAD_MAX: Final = 1000
RECENT_MAX: Final = 10_000  # acknowledgements that are remembered after their key has changed again


class Stream(msgspec.Struct):
    """Where one is. `missing`: keys from before `place` that the other site turned out to lack."""

    place: int = 0
    confirmed: int | None = None  # as the other site has it
    told_s: float = 0.0
    is_unsure: bool = False  # more may be missing from before it
    must_compare: bool = False  # the place that the other site has does not tell what it lacks
    is_held: bool = False  # something there is not due yet
    missing: dict[bytes, bool] = {}  # whether it has another version of the key


class Ledger:
    """The state of a `SiteSender`."""

    def __init__(
        self, site: str, keeper: RecordKeeper, rules: KeyRules, *, clock: Clock, streams: Mapping[int, int]
    ) -> None:
        self.site: Final = site
        self._table: Final = keeper.table
        self.peer = Peer(site, rules)
        self.stuck: Final = StuckKeys(site, clock=clock)
        self._gaps: Final = GapMarker(keeper.store, site)
        self._recent: Final[dict[bytes, int]] = {}  # the place of each key that the site stored last
        self._superseded: dict[bytes, int] = {}  # places of records whose content the site has not kept
        self._streams: Final = {
            number: Stream(streams.get(number, 0), must_compare=self._gaps.is_set) for number in STREAMS
        }
        self._ahead: Final[dict[bytes, int]] = {}  # sent before their turn, with their places
        self._wanted: Final[set[bytes]] = set()  # of what was only offered
        self._origin = ""
        self.is_compared = False  # whether `lacks` is sure: not before the sites have greeted each other

    @property
    def origin(self) -> str:
        """The name under which the site numbered its changes at its last greeting."""
        return self._origin

    def place(self, stream: int) -> int:
        """Up to which the site has all of a stream."""
        found = self._streams[stream]
        return 0 if found.is_unsure else found.place

    def rule_for(self, key: bytes) -> KeyRule | None:
        """The rule of a key that may go there."""
        return self.peer.rule_for(key)

    def lacks(self, key: bytes, entry: Entry) -> bool:
        """Whether the site does not have what this one knows of a key."""
        record = entry.record
        stream = self._streams[stream_of(record)]
        if self._origin and record.source == self._origin and key not in stream.missing:
            return bool(self.stuck) and self.stuck.is_of(key, record.place)
        is_behind = record.place > stream.place or key in stream.missing or key in self.stuck
        if not is_behind or self._ahead.get(key) == record.place:
            return False
        rule = self.rule_for(key)
        return rule is not None and not rule.stays(entry.content)

    def lacking(self) -> Iterable[tuple[bytes, Entry]]:
        """All of that, to be used before the next `await`."""
        known = dict.fromkeys(chain(self.stuck, *[stream.missing for stream in self._streams.values()]))
        for key, entry in self._entries(known):
            if entry.record.place <= self._streams[stream_of(entry.record)].place and self.lacks(key, entry):
                yield key, entry
        for number, stream in self._streams.items():
            for key, entry in self._table.after(number, stream.place):
                if self.lacks(key, entry):
                    yield key, entry

    def holds(self, key: bytes, entry: Entry) -> bool:
        """Whether the site has stored this content of a key."""
        rule = self.rule_for(key)
        return (
            self.is_compared
            and rule is not None
            and self.peer.stores(key)
            and not (self.lacks(key, entry) or entry.record.version.is_open or rule.stays(entry.content))
            and self._superseded.get(key) != entry.record.place
        )

    def has_stored(self, key: bytes, place: int) -> bool:
        """Whether the site has lately stored a record of a key from this place or a later one."""
        return self.is_compared and self._recent.get(key, -1) >= place and self.peer.stores(key)

    async def tidy(self) -> None:
        """Forget keys that are no longer stuck or superseded. Raises as `AgentStore.change`."""
        self._forget_settled()
        self._superseded = {
            key: place
            for key, place in self._superseded.items()
            if (entry := self._table.get(key)) is not None and entry.record.place == place
        }
        await self._gaps.update(self._has_gaps)

    def _forget_settled(self) -> None:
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
                self.stuck.hurry([key])
        self._table.tell()

    def _set_aside(self, key: bytes, entry: Entry, reason: str) -> None:
        self.stuck.add(key, reason, place=entry.record.place, size=entry.content.size)
        self._streams[stream_of(entry.record)].missing.pop(key, None)

    def _note(self, sent: Mapping[bytes, Entry], answer: Received) -> Mapping[bytes, Entry]:
        """Note what became of each key. Returns those that have arrived."""
        if answer.taken is Taken.PARTLY:
            for key in answer.rejected.keys() & sent.keys():
                self._set_aside(key, sent[key], answer.rejected[key])
            self._superseded |= {key: sent[key].record.place for key in answer.superseded if key in sent}
            sent = {key: entry for key, entry in sent.items() if key not in answer.rejected}
        if len(self._recent) > RECENT_MAX:
            self._recent.clear()
        for key, entry in sent.items():
            self.stuck.discard(key, upto=entry.record.place)
            if self._superseded.get(key) != entry.record.place and not entry.record.version.is_open:
                self._recent[key] = entry.record.place
            stream = self._streams[stream_of(entry.record)]
            stream.missing.pop(key, None)
            self._wanted.discard(key)
            if entry.record.place > stream.place:
                self._ahead[key] = entry.record.place
        if len(self._ahead) > AHEAD_MAX:
            oldest = min(stream.place for stream in self._streams.values())
            for key in [key for key, place in self._ahead.items() if place <= oldest]:
                del self._ahead[key]
        self._table.note_progress()
        return sent

    def _entries(self, keys: Iterable[bytes]) -> Iterator[tuple[bytes, Entry]]:
        for key in keys:
            entry = self._table.get(key)
            if entry is not None:
                yield key, entry

    def _joins_stuck(self, unit: Mapping[bytes, Entry]) -> bool:
        """Whether a unit has a stuck key. Then all its keys are retried apart from the stream."""
        stuck = next((key for key in unit if key in self.stuck), None)
        if stuck is None:
            return False
        for key, entry in unit.items():
            if key not in self.stuck:
                self.stuck.add_beside(key, stuck, place=entry.record.place)
            elif not self.stuck.is_of(key, entry.record.place):
                self.stuck.hurry([key])
        return True
