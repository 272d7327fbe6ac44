"""The records of all keys that a site shares, in the order in which it learned of their changes."""

from __future__ import annotations

import asyncio
from bisect import bisect_right, insort
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Final, TypeAlias

import msgspec

from gateway.cluster.storage.sites.changes.fields import LostField, lost_fields
from gateway.cluster.storage.sites.changes.records import Content, Record
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.ports import Urgency

STREAMS: Final = tuple(range(2 * len(Urgency)))
"""To each other site there are two of each class: what was changed here, and what was heard from a third."""


def stream_of(record: Record) -> int:
    """In which of them it goes."""
    return 2 * record.urgency + bool(record.source)


class Entry(msgspec.Struct, frozen=True):
    """A key as it was when its record was made: so what was changed at once can be sent as it was."""

    record: Record
    content: Content


Lacks: TypeAlias = Callable[[bytes, Entry], bool]


class ChangeTable:
    """Kept up by whoever writes the records."""

    def __init__(self, rules: KeyRules) -> None:
        self._rules: Final = rules
        self._entries: Final[dict[bytes, Entry]] = {}
        self._order: Final[dict[int, list[tuple[int, bytes]]]] = {stream: [] for stream in STREAMS}
        self._sets: Final[dict[int | bytes, dict[bytes, None]]] = {}
        self._changed = asyncio.Event()
        self.place = 0  # of the last change
        self.removed: Final[dict[bytes, None]] = {}  # keys that are not there any more, for good
        self.conflicts: Final[dict[bytes, None]] = {}  # keys that wait for a decision
        self.lost_fields: Final[dict[bytes, list[LostField]]] = {}
        self._progress: asyncio.Event | None = None

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, key: bytes) -> Entry | None:
        """What is remembered of a key."""
        return self._entries.get(key)

    def items(self) -> Iterable[tuple[bytes, Entry]]:
        """All of them, in no order."""
        return self._entries.items()

    def put(self, key: bytes, entry: Entry) -> None:
        """Its record is in the store."""
        before = self._entries.get(key)
        if before is not None:
            self._leave_sets(key, before)
        self._entries[key] = entry
        if entry.record.is_removed and not entry.record.version.is_open:
            self.removed[key] = None
        else:
            self.removed.pop(key, None)
        if entry.record.version.is_open:
            self.conflicts[key] = None
        else:
            self.conflicts.pop(key, None)
        if len(entry.record.version.paths) > 1 or self.lost_fields:
            self._note_fields(key, entry)
        for one in self._sets_of(key, entry):
            self._sets.setdefault(one, {})[key] = None
        if before is None or before.record.place != entry.record.place:
            order = self._order[stream_of(entry.record)]
            insort(order, (entry.record.place, key))
            if len(order) > 1000 and len(order) > 4 * len(self._entries):
                order[:] = [one for one in order if self._is_current(*one)]
        self.place = max(self.place, entry.record.place)
        self.tell()

    def _note_fields(self, key: bytes, entry: Entry) -> None:
        self.lost_fields.pop(key, None)
        rule = self._rules.shared(key)
        if rule is not None and (lost := list(lost_fields(key, entry.record.version, rule.both_changed))):
            self.lost_fields[key] = lost

    def forget(self, key: bytes) -> None:
        """Its record is gone."""
        self.lost_fields.pop(key, None)
        self.conflicts.pop(key, None)
        self.removed.pop(key, None)
        entry = self._entries.pop(key, None)
        if entry is not None:
            self._leave_sets(key, entry)

    def _sets_of(self, key: bytes, entry: Entry) -> Iterator[int | bytes]:
        yield from entry.record.sets
        rule = self._rules.shared(key)
        if rule is not None and (name := rule.set_of(key)):
            yield name

    def _leave_sets(self, key: bytes, entry: Entry) -> None:
        for one in self._sets_of(key, entry):
            keys = self._sets.get(one, {})
            keys.pop(key, None)
            if not keys:
                self._sets.pop(one, None)

    def _is_current(self, place: int, key: bytes) -> bool:
        entry = self._entries.get(key)
        return entry is not None and entry.record.place == place

    def after(self, stream: int, place: int) -> Iterator[tuple[bytes, Entry]]:
        """What a stream has behind a place, in order; to be used before the next `await`."""
        order = self._order[stream]
        for at in range(bisect_right(order, place, key=lambda one: one[0]), len(order)):
            current, key = order[at]
            if self._is_current(current, key):
                entry = self._entries[key]
                if stream_of(entry.record) == stream:
                    yield key, entry

    def together_with(self, key: bytes, entry: Entry, lacks: Lacks) -> dict[bytes, Entry]:
        """The key, and all that must show up with it at a site that `lacks` them."""
        found, waiting = {key: entry}, [(key, entry)]
        while waiting:
            for one in self._sets_of(*waiting.pop()):
                for other in self._sets.get(one, {}):
                    if other not in found and lacks(other, self._entries[other]):
                        found[other] = self._entries[other]
                        waiting.append((other, found[other]))
        return found

    def tell(self) -> None:
        """Wake all who wait for changes."""
        self._changed.set()
        self._changed = asyncio.Event()
        self.note_progress()

    def note_progress(self) -> None:
        """Wake `wait_for_progress`."""
        if self._progress is not None:
            self._progress.set()
            self._progress = None

    async def wait(self, for_s: float) -> None:
        """Until a record changes, at most for `for_s`."""
        await _wait(self._changed, for_s)

    async def wait_for_progress(self, for_s: float) -> None:
        """As `wait`, but also until another site acknowledges something."""
        self._progress = self._progress or asyncio.Event()
        await _wait(self._progress, for_s)


async def _wait(event: asyncio.Event, for_s: float) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(for_s):
            await event.wait()
