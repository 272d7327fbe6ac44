"""Writes down what changed at this site, and what is heard from others: a record for each key that is shared.

Nobody who writes a key has to know of it. A key that holds something else than its record says was changed
here since.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from typing import Final

import msgspec

from gateway.cluster.given_up import COPIES
from gateway.cluster.storage.engine import Compacted, NoAnswer
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgent
from gateway.cluster.storage.sites.changes import deletions, identity, versions
from gateway.cluster.storage.sites.changes.arbiter import Arbiter, LocalChange
from gateway.cluster.storage.sites.changes.records import (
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
from gateway.cluster.storage.sites.changes.rules import PLAIN, KeyRule, KeyRules
from gateway.cluster.storage.sites.changes.stuck import StuckKeys
from gateway.cluster.storage.sites.changes.table import ChangeTable, Entry
from gateway.cluster.storage.sites.changes.transactions import (
    OPERATIONS_AT_ONCE,
    Pending,
    packed,
    store_together,
)
from gateway.cluster.storage.sites.changes.versions import Side
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put, problem_of
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

__all__ = ["FIRST", "Pending", "RecordKeeper", "packed"]

_log = logging.getLogger("gateway.sites")

FIRST: Final = b"\x01"  # of the keys that people write
STEP: Final = 1000  # records that are loaded before other tasks have their turn
GATHER_S: Final = 0.05  # that changes wait for others: they are written down together
AGAIN_S: Final = 0.5
SETS_MAX: Final = 8  # changes of several keys that one key remembers

_encode: Final = msgspec.msgpack.Encoder().encode
_heard: Final = msgspec.msgpack.Decoder(Heard).decode
_record: Final = msgspec.msgpack.Decoder(Record).decode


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
        self.store: Final = store
        self.arbiters: Final = {PLAIN: Arbiter()}  # by kind of rule
        self.unrecorded: Final = StuckKeys("", clock=clock)  # local changes that the store does not take
        self._held: Final[set[bytes]] = set()  # local changes that an arbiter holds back
        self._rules: Final = rules
        self._clock: Final = clock
        self._is_known: Final = is_known
        self.identity = Identity(own)
        self.run = run
        self.table: Final = ChangeTable(rules)
        self.lock: Final = asyncio.Lock()
        self._unsure: set[bytes] = set()  # nobody knows whether their records were written
        self._first_revision = 0  # of the store when this agent began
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
        copy = self.store.copy
        item = copy.get(key)
        if item is None:
            return Content(), 0
        details = copy.get(DETAILS + key)
        is_current = details is not None and details.changed == item.changed
        return Content(item.value, details.value if details and is_current else b""), item.changed

    def rule(self, key: bytes) -> KeyRule | None:
        """The rule that shares a key."""
        return self._rules.shared(key)

    def record(self, key: bytes) -> Record | None:
        """Of a key, as the store has it."""
        item = self.store.copy.get(RECORDS + key)
        return None if item is None else _record(item.value)

    def side(self, key: bytes, rule: KeyRule) -> tuple[Side, Record | None, int]:
        """What this site has of a key, with what was changed since its record; its record; its revision."""
        record, (content, revision) = self.record(key), self.content(key)
        version = Version() if record is None else record.version
        if digest_of(content) == (b"" if record is None else record.digest):
            return Side(version, content), record, revision
        is_expiry = content.value is None and record is not None and self._has_expired(key, rule, record)
        entry = self.table.get(key)
        change = LocalChange(
            key=key,
            rule=rule,
            before=version,
            content=content,
            revision=revision,
            origin=self.origin,
            now_ms=self._written_ms(key, revision),
            is_expiry=is_expiry,
            replaced=entry.content
            if entry and entry.record == record and not rule.stays(entry.content)
            else Content(),
        )
        return Side(self.arbiters[rule.kind].stamp(change), content), None, revision

    def _written_ms(self, key: bytes, revision: int) -> int:
        """The time of a local change. One from before this agent began may be old: a backup may hold it."""
        now_ms, copy = self.next_place(), self.store.copy
        item = copy.get(key) if 0 < revision <= self._first_revision else None
        details = None if item is None else copy.details(key, item)
        if details is None or not details.written_ms:
            return now_ms
        return min(now_ms, max(details.written_ms, self.identity.runs.get(self.run, 0) + 1))

    def _has_expired(self, key: bytes, rule: KeyRule, record: Record) -> bool:
        entry = self.table.get(key)
        now_ms = self._clock.wall_ns() // 1_000_000
        return deletions.is_expiry(rule, record, None if entry is None else entry.content, now_ms)

    # What changes here

    async def load(self) -> None:
        """All records, and what changed while nobody wrote any. Raises as `AgentStore.change`."""
        async with self.lock:
            copy = self.store.copy
            await copy.catch_up()
            known = copy.get(IDENTITY)
            if known is not None:
                self.identity = identity.decode(known.value)
            if (item := copy.get(COPIES)) is not None:
                copies = decode_copies(item.value)
                self._rules.use(copies)
                self.table.place = max(self.table.place, copies.place)  # its records went with the keys
            self._reach(copy.revision)
            self._first_revision = self._first_revision or copy.revision
            records = {}
            for name, item in copy.snapshot().range(RECORDS, end_of(RECORDS)):
                records[name[len(RECORDS) :]] = _record(item.value)
                if len(records) % STEP == 0:
                    await asyncio.sleep(0)
            await self._forget_unshared(records)
            is_first = not len(self.table)
            if is_first:
                await self._fill_table(records)
            if self.run not in self.identity.runs:  # before it writes anything down
                new = identity.begun(self.identity, self.run, self.table.place)
                await self.store.change([Put(IDENTITY, identity.encode(new))])
                self.identity = new
            groups: dict[int, list[bytes]] = {}
            for key, item in copy.range(FIRST):
                if is_first and item.changed <= self.upto and self.table.get(key) is not None:
                    del records[key]  # it has just been checked
                elif self._rules.shared(key):
                    groups.setdefault(item.changed, []).append(key)
            before: dict[int, list[bytes]] = {}  # nobody knows what was removed at once: what was written so
            for key, record in records.items():
                for number in record.sets or (record.place,):
                    before.setdefault(number, []).append(key)
            written = [groups[revision] for revision in sorted(groups)]
            await self._write_down([*before.values(), *written], is_loading=True)

    def _reach(self, revision: int) -> None:
        """Changes up to a revision are dealt with. The copy keeps later ones for the keeper."""
        self.upto = self.store.copy.holds[self] = revision

    async def _fill_table(self, records: Mapping[bytes, Record]) -> None:
        """With the keys that hold what their records say."""
        for count, (key, record) in enumerate(sorted(records.items(), key=lambda pair: pair[1].place), 1):
            self.table.place = max(self.table.place, record.place)
            content, _ = self.content(key)
            if self._rules.shared(key) and digest_of(content) == record.digest:
                self.table.put(key, Entry(await self._scrubbed(key, record, content), content))
            if count % STEP == 0:
                await asyncio.sleep(0)

    async def _forget_unshared(self, records: dict[bytes, Record]) -> None:
        """Drop the records of keys that vanished while no rule shared them: other sites keep theirs."""
        copy = self.store.copy
        if (operation := deletions.noting_rules(copy, self._rules)) is None:
            return
        gone = deletions.gone_unshared(copy, self._rules, records)
        if gone:
            await self.store.change(self._forgetting_streams())
        for at in range(0, len(gone), OPERATIONS_AT_ONCE):
            await self.store.change([Delete(RECORDS + key) for key in gone[at : at + OPERATIONS_AT_ONCE]])
        for key in gone:
            self.table.place = max(self.table.place, records.pop(key).place)
        await self.store.change([operation])

    async def _scrubbed(self, key: bytes, record: Record, content: Content) -> Record:
        """A record without the fields of a value that stays here: a later version would carry them away."""
        rule = self._rules.shared(key)
        if rule is None or versions.WHOLE not in record.version.paths or not rule.stays(content):
            return record
        whole = versions.in_form_of(versions.ASK, Side(record.version, content)).version
        record = msgspec.structs.replace(record, version=whole)
        await self.store.change([Put(RECORDS + key, _encode(record))])
        return record

    def _forgetting_streams(self) -> list[Put]:
        """Operations after which all other sites compare themselves with this one."""
        return [
            Put(name, _encode(msgspec.structs.replace(_heard(item.value), streams={})))
            for name, item in self.store.copy.range(HEARD, end_of(HEARD))
        ]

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
                    await self.store.change([Put(RECORDS + key, _encode(record))])
                    self.table.put(key, msgspec.structs.replace(entry, record=record))
            place = self.take_place()
            named = Identity(new, place, {**old.runs, run: place})
            await self.store.change([Put(IDENTITY, identity.encode(named)), *self._forgetting_streams()])
            self.identity, self.run = named, run

    async def follow(self) -> None:
        """Write down what changes, until cancelled. Raises `NotAgent`."""
        copy = self.store.copy
        while True:
            try:
                changes = copy.subscribe(FIRST, from_revision=self.upto + 1)
                async with aclosing(changes) as updates:
                    async for update in updates:
                        if update.revision > self.upto and update.changes:
                            await asyncio.sleep(GATHER_S)
                            await self.catch_up()
                        elif self._unsure or self._held or self.unrecorded:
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
            copy, groups = self.store.copy, list[list[bytes]]()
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
            again = self.unrecorded.due()
            await self._write_down([*([key] for key in sorted({*unsure, *again})), list(self._held), *groups])
            self._unsure -= unsure
            self._reach(upto)

    async def _write_down(self, groups: Sequence[Sequence[bytes]], *, is_loading: bool = False) -> None:
        """Keys that changed at once are groups. All that is new shows up in the table together."""
        pending: dict[bytes, Pending | None] = {}
        for keys in groups:
            for key in keys:
                if key not in pending:
                    found = self._changed(key)
                    pending[key] = self._undated(found) if is_loading and found else found
            changed = [one for key in dict.fromkeys(keys) if (one := pending[key]) is not None]
            if len(changed) > 1:
                number = min(one.record.place for one in changed)
                urgency = min(one.record.urgency for one in changed)
            for one in changed if len(changed) > 1 else ():
                sets = (*one.record.sets, number)[-SETS_MAX:]
                record = msgspec.structs.replace(one.record, sets=sets, urgency=urgency)
                pending[one.key] = msgspec.structs.replace(one, record=record)
        written: list[Pending] = []
        try:
            for part in packed([change] for change in pending.values() if change is not None):
                written += await self._record(part)
        except BaseException:
            self.look_again(change.key for change in written)
            raise
        self.enter(written)

    def _undated(self, pending: Pending) -> Pending:
        """Mark a change that was found at the start, unless `newest` knows when it was written."""
        rule, item = self._rules.shared(pending.key), self.store.copy.get(pending.key)
        if rule is None or rule.kind != PLAIN or pending.record.source:
            return pending
        details = None if item is None else self.store.copy.details(pending.key, item)
        if rule.both_changed == versions.NEWEST and details is not None and details.written_ms:
            return pending
        return msgspec.structs.replace(
            pending, record=msgspec.structs.replace(pending.record, is_undated=True)
        )

    async def _record(self, part: Sequence[Pending]) -> Sequence[Pending]:
        """Store records. Returns those that the store took; the others are retried later."""
        try:
            await self.commit(part)
        except (NoAnswer, NotAgent):
            raise
        except GatewayError as error:
            if len(part) == 1:
                self.unrecorded.add(part[0].key, f"the store refuses its record: {error}")
                return ()
            half = len(part) // 2
            return [*await self._record(part[:half]), *await self._record(part[half:])]
        return part

    def _changed(self, key: bytes) -> Pending | None:
        """The record that a key needs; None if it has it, or gets none for now."""
        rule = self._rules.shared(key)
        if rule is not None and self.arbiters[rule.kind].hold(key):
            self._held.add(key)
            return None
        self._held.discard(key)
        pending = None if rule is None or rule.stays(self.content(key)[0]) else self._stamped(key, rule)
        if pending is None:
            self.unrecorded.discard(key)
        return pending

    def _stamped(self, key: bytes, rule: KeyRule) -> Pending | None:
        before = self.record(key)
        side, record, revision = self.side(key, rule)
        entry = self.table.get(key)
        if record is not None:
            if entry is not None and entry.record == record:
                return None
            # It was written, but the answer was lost: streams may have gone on past its place.
            record = msgspec.structs.replace(record, place=self.take_place())
            return Pending(key, record, side.content, revision, is_new=False)
        if before is None and side.content.value is None:
            return None
        place, item = self.take_place(), self.store.copy.get(key)
        sets = () if before is None or entry is None or self._is_known(entry) else before.sets
        names = [change.site for change in side.version.changes]
        beside = (
            {} if before is None else {name: text for name, text in before.beside.items() if name in names}
        )
        record = Record(
            place,
            side.version,
            digest_of(side.content),
            urgency=rule.urgency,
            sets=sets,
            beside=beside,
            is_leased=item is not None and bool(item.lease),
        )
        return Pending(key, record, side.content, revision, is_new=False)

    # Writing

    async def commit(self, pending: Sequence[Pending], also: Sequence[Put | Delete] = ()) -> bool:
        """Store all of it at one revision; False if a key changed meanwhile.

        Raises as `AgentStore.change`. Hold the `lock`.
        """
        try:
            return await store_together(self.store, pending, also)
        except NoAnswer:
            self.look_again(change.key for change in pending)
            raise

    def look_again(self, keys: Iterable[bytes]) -> None:
        """Check the records of these keys later: the answer to a write of them was lost."""
        self._unsure.update(keys)

    def is_recordable(self, pending: Pending) -> bool:
        """Whether a record is within the limits of the store."""
        return not problem_of(pending.record_operation())

    def enter(self, pending: Iterable[Pending]) -> None:
        """Put what was committed into the table."""
        for change in pending:
            self.unrecorded.discard(change.key)
            if change.record.version.paths:
                self.table.put(change.key, Entry(change.record, change.content))
            else:
                self.table.forget(change.key)
