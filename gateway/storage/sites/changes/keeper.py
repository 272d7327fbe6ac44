"""Writes down what changed at this site, and what is heard from others: a record for each key that is shared.

Nobody who writes a key has to know of it. A key that holds something else than its record says was changed
here since.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import aclosing
from typing import Final

import msgspec

from gateway.cluster.given_up import COPIES
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import OPERATIONS_MAX, VALUE_BYTES_MAX, Check, Delete, Put
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.storage.engine import Compacted, NoAnswer
from gateway.storage.entries import DETAILS, LOCKS
from gateway.storage.sites.agent_store import AgentStore, NotAgent
from gateway.storage.sites.changes import identity, versions
from gateway.storage.sites.changes.chunks import locked_until_ms
from gateway.storage.sites.changes.records import (
    HEARD,
    IDENTITY,
    RECORDS,
    Content,
    Heard,
    Identity,
    Record,
    Version,
    decode_copies,
    digest_of,
    site_of,
)
from gateway.storage.sites.changes.rules import KeyRule, KeyRules
from gateway.storage.sites.changes.table import ChangeTable, Entry
from gateway.storage.sites.changes.versions import Side

_log = logging.getLogger("gateway.sites")

FIRST: Final = b"\x01"  # of the keys that people write
AT_ONCE: Final = (OPERATIONS_MAX - 2) // 4  # keys in one transaction, each with details, a record and a lock
BYTES_AT_ONCE: Final = VALUE_BYTES_MAX - (64 << 10)
RECORDS_AT_ONCE: Final = OPERATIONS_MAX - 2
GATHER_S: Final = 0.05  # that changes wait for others: they are written down together
AGAIN_S: Final = 0.5
SETS_MAX: Final = 8  # changes of several keys that one key remembers

_encode: Final = msgspec.msgpack.Encoder().encode
_heard: Final = msgspec.msgpack.Decoder(Heard).decode
_record: Final = msgspec.msgpack.Decoder(Record).decode


class Pending(msgspec.Struct, frozen=True):
    """What a key is to be."""

    key: bytes
    record: Record
    content: Content
    before: int  # revision of the key that it replaces
    is_new: bool  # the key changes too, not only its record

    @property
    def size(self) -> int:
        """Bytes of values, about."""
        return 200 + len(self.key) + (self.content.size if self.is_new else 0)


class RecordKeeper:
    """`load` it, then `follow`. `lock` is held by whoever reads records to write others."""

    def __init__(
        self,
        store: AgentStore,
        rules: KeyRules,
        *,
        own: str,
        run: str,
        clock: Clock,
        is_known: Callable[[Entry], bool],
    ) -> None:
        """`own`: this site. `run`: a name that none of its agents had before. `is_known`: by all others."""
        self._store: Final = store
        self._rules: Final = rules
        self._clock: Final = clock
        self._is_known: Final = is_known
        self.identity = Identity(own)
        self.run = run
        self.table: Final = ChangeTable(rules)
        self.lock: Final = asyncio.Lock()
        self._unsure: set[bytes] = set()  # nobody knows whether their records were written
        self.upto = 0  # revision: what changed up to there is written down

    @property
    def origin(self) -> str:
        """By which name this site numbers its changes."""
        return self.identity.origin

    def next_place(self) -> int:
        """For another change."""
        return max(self.table.place + 1, self._clock.wall_ns() // 1_000_000)

    def take_place(self) -> int:
        """The next one, which nobody else gets. Hold the `lock`."""
        self.table.place = self.next_place()
        return self.table.place

    # What there is

    def content(self, key: bytes) -> tuple[Content, int]:
        """Of a key, and its revision."""
        copy = self._store.copy
        item = copy.get(key)
        if item is None:
            return Content(), 0
        details = copy.get(DETAILS + key)
        is_current = details is not None and details.changed == item.changed
        return Content(item.value, details.value if details and is_current else b""), item.changed

    def record(self, key: bytes) -> Record | None:
        """Of a key, as the store has it."""
        item = self._store.copy.get(RECORDS + key)
        return None if item is None else _record(item.value)

    def side(self, key: bytes, rule: KeyRule) -> tuple[Side, Record | None, int]:
        """What this site has of a key, with what was changed since its record; its record; its revision."""
        record, (content, revision) = self.record(key), self.content(key)
        version = Version() if record is None else record.version
        if digest_of(content) == (b"" if record is None else record.digest):
            return Side(version, content), record, revision
        # What was there before cannot be told any more: only its digest counts.
        before = Side(version, Content())
        now_ms = self.next_place()
        version = versions.write(before, content, rule.both_changed, origin=self.origin, now_ms=now_ms)
        return Side(version, content), None, revision

    # What changes here

    async def load(self) -> None:
        """All records, and what changed while nobody wrote any. Raises as `AgentStore.change`."""
        async with self.lock:
            copy = self._store.copy
            await copy.catch_up()
            known = copy.get(IDENTITY)
            if known is not None:
                self.identity = identity.decode(known.value)
            if (item := copy.get(COPIES)) is not None:
                copies = decode_copies(item.value)
                self._rules.use(copies)
                self.table.place = max(self.table.place, copies.place)  # its records went with the keys
            self.upto = copy.revision
            records = {
                name[len(RECORDS) :]: _record(item.value)
                for name, item in copy.range(RECORDS, end_of(RECORDS))
            }
            by_place = sorted(records.items(), key=lambda one: one[1].place)
            for key, record in by_place if not len(self.table) else ():
                self.table.place = max(self.table.place, record.place)
                content, _ = self.content(key)
                if self._rules.shared(key) and digest_of(content) == record.digest:
                    self.table.put(key, Entry(record, content))
            if self.run not in self.identity.runs:  # before it writes anything down
                new = identity.begun(self.identity, self.run, self.table.place)
                await self._store.change([Put(IDENTITY, identity.encode(new))])
                self.identity = new
            groups: dict[int, list[bytes]] = {}
            for key, item in copy.range(FIRST):
                if self._rules.shared(key):
                    groups.setdefault(item.changed, []).append(key)
            before: dict[int, list[bytes]] = {}  # nobody knows what was removed at once: what was written so
            for key, record in records.items():
                for number in record.sets or (record.place,):
                    before.setdefault(number, []).append(key)
            await self._write_down([*before.values(), *[groups[revision] for revision in sorted(groups)]])

    async def take_new_name(self, since: int) -> None:
        """The store is from a backup: others know changes after the place `since` that it has lost.

        What was changed here after it has the new name, and all sites are compared. Raises as
        `AgentStore.change`.
        """
        async with self.lock:
            old, run = self.identity, f"{self.run}+"
            new = f"{site_of(old.origin)}~{run}"
            _log.warning("this site was restored from a backup", extra={"origin": new})
            for key, entry in list(self.table.items()):
                place = self.next_place()
                record = identity.renamed(entry.record, old.origin, new, since=since, place=place)
                if record is not None:
                    await self._store.change([Put(RECORDS + key, _encode(record))])
                    self.table.put(key, msgspec.structs.replace(entry, record=record))
            place = self.take_place()
            named = Identity(new, place, {**old.runs, run: place})
            anew = [
                Put(name, _encode(msgspec.structs.replace(_heard(item.value), streams={})))
                for name, item in self._store.copy.range(HEARD, end_of(HEARD))
            ]
            await self._store.change([Put(IDENTITY, identity.encode(named)), *anew])
            self.identity, self.run = named, run

    async def follow(self) -> None:
        """Write down what changes, until cancelled. Raises `NotAgent`."""
        copy = self._store.copy
        while True:
            try:
                changes = copy.subscribe(FIRST, from_revision=self.upto + 1)
                async with aclosing(changes) as updates:
                    async for update in updates:
                        if update.revision > self.upto and update.changes:
                            await asyncio.sleep(GATHER_S)
                            await self.catch_up()
                        elif self._unsure:
                            await self.catch_up()
            except Compacted:
                await self._load_again()
            except NotAgent:
                raise
            except GatewayError as error:
                _log.info("changes are written down later", extra={"reason": str(error)})
                await asyncio.sleep(AGAIN_S)

    async def _load_again(self) -> None:
        try:
            await self.load()
        except NotAgent:
            raise
        except GatewayError:
            await asyncio.sleep(AGAIN_S)

    async def catch_up(self) -> None:
        """Write down all that the copy has. Raises as `AgentStore.change`, and `Compacted`."""
        async with self.lock:
            copy, groups = self._store.copy, list[list[bytes]]()
            if self.upto + 1 < copy.oldest:
                raise Compacted(self.upto + 1, copy.oldest)
            upto = copy.revision
            for revision in range(self.upto + 1, upto + 1):
                keys = [
                    change.key
                    for change in copy.changes_at(revision) or ()
                    if change.key >= FIRST and self._rules.shared(change.key)
                ]
                if keys:
                    groups.append(keys)
            unsure, self._unsure = self._unsure, set()
            self._unsure |= unsure
            await self._write_down([*([key] for key in sorted(unsure)), *groups])
            self._unsure -= unsure
            self.upto = upto

    async def _write_down(self, groups: Sequence[Sequence[bytes]]) -> None:
        """Keys that changed at once are groups. All that is new shows up in the table together."""
        pending: dict[bytes, Pending | None] = {}
        for keys in groups:
            for key in keys:
                if key not in pending:
                    pending[key] = self._changed(key)
            changed = [one for key in dict.fromkeys(keys) if (one := pending[key]) is not None]
            if len(changed) > 1:
                number = min(one.record.place for one in changed)
                urgency = min(one.record.urgency for one in changed)
            for one in changed if len(changed) > 1 else ():
                sets = (*one.record.sets, number)[-SETS_MAX:]
                record = msgspec.structs.replace(one.record, sets=sets, urgency=urgency)
                pending[one.key] = msgspec.structs.replace(one, record=record)
        written = [one for one in pending.values() if one is not None]
        for part in _parts(written, RECORDS_AT_ONCE):
            await self.commit(part)
        for one in written:
            self.table.put(one.key, Entry(one.record, one.content))

    def _changed(self, key: bytes) -> Pending | None:
        """What is to be written down of a key; None where it is as its record says."""
        rule = self._rules.shared(key)
        if rule is None:
            return None
        before = self.record(key)
        if rule.stays(self.content(key)[0]):
            return None
        side, record, revision = self.side(key, rule)
        entry = self.table.get(key)
        if record is not None:
            if entry is not None and entry.record == record:
                return None
            # It was written, but nobody knew: streams may have gone on behind its place.
            record = msgspec.structs.replace(record, place=self.take_place())
            return Pending(key, record, side.content, revision, is_new=False)
        if before is None and side.content.value is None:
            return None
        place = self.take_place()
        sets = () if before is None or entry is None or self._is_known(entry) else before.sets
        names = [one.site for one in side.version.changes]
        beside = {} if before is None else {name: one for name, one in before.beside.items() if name in names}
        record = Record(
            place,
            side.version,
            digest_of(side.content),
            urgency=rule.urgency,
            sets=sets,
            beside=beside,
        )
        return Pending(key, record, side.content, revision, is_new=False)

    # Writing

    async def commit(self, pending: Sequence[Pending], also: Sequence[Put | Delete] = ()) -> bool:
        """All of it at one revision; False where a key changed meanwhile.

        Raises as `AgentStore.change`. Hold the `lock`.
        """
        operations: list[Put | Delete] = [*also]
        checks: list[Check] = []
        for one in pending:
            operations.append(Put(RECORDS + one.key, _encode(one.record)))
            if not one.is_new:
                continue
            checks.append(Check(one.key, revision=one.before))
            if one.content.value is None:
                operations += [Delete(one.key), Delete(DETAILS + one.key)]
            else:
                operations.append(Put(one.key, one.content.value))
                details = DETAILS + one.key
                operations.append(
                    Put(details, one.content.details) if one.content.details else Delete(details)
                )
                if until_ms := locked_until_ms(one.content):  # nobody replaces it here either
                    operations.append(Put(LOCKS + one.key, b"%d" % until_ms))
        try:
            outcome = await self._store.change(operations, checks=checks)
        except NoAnswer:
            self._unsure |= {one.key for one in pending}
            raise
        return outcome is not None


def _parts(pending: Sequence[Pending], count: int) -> Iterator[Sequence[Pending]]:
    """As many as fit one transaction."""
    part: list[Pending] = []
    size = 0
    for one in pending:
        bytes_here = len(_encode(one.record)) + (one.content.size if one.is_new else 0)
        if part and (len(part) == count or size + bytes_here > BYTES_AT_ONCE):
            yield part
            part, size = [], 0
        part.append(one)
        size += bytes_here
    if part:
        yield part


def packed(units: Iterable[Sequence[Pending]]) -> Iterator[list[Pending]]:
    """Whole units, as many as fit one transaction each. One that does not fit at all is cut."""
    part: list[Pending] = []
    size = 0
    for unit in units:
        bytes_here = sum(one.size for one in unit)
        if part and (len(part) + len(unit) > AT_ONCE or size + bytes_here > BYTES_AT_ONCE):
            yield part
            part, size = [], 0
        if len(unit) > AT_ONCE or bytes_here > BYTES_AT_ONCE:
            yield from map(list, _parts(unit, AT_ONCE))
            continue
        part += unit
        size += bytes_here
    if part:
        yield part
