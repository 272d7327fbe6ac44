"""Maintain a record for each shared key, covering both local changes and those received from other sites.

Writers need not know about the records. A key whose content differs from its record has been changed locally.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import aclosing
from typing import Final

import msgspec

from gateway.cluster.keyvalue.evicted_copies import COPIES
from gateway.cluster.storage.engine import Compacted, NoAnswer
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.sites.agent_store import AgentStore, NotAgentError
from gateway.cluster.storage.sites.changes import deletions, identity
from gateway.cluster.storage.sites.changes.arbiter import Arbiter, LocalChange
from gateway.cluster.storage.sites.changes.records import (
    IDENTITY,
    RECEIVED,
    RECORDS,
    Content,
    Identity,
    ReceivedProgress,
    Record,
    Version,
    decode_copies,
    decode_record,
    digest_of,
    site_of,
)
from gateway.cluster.storage.sites.changes.rules import PLAIN, KeyRule, KeyRules
from gateway.cluster.storage.sites.changes.stamping import Stamper
from gateway.cluster.storage.sites.changes.stuck import StuckKeys
from gateway.cluster.storage.sites.changes.table import ChangeEntry, ChangeTable
from gateway.cluster.storage.sites.changes.transactions import (
    OPERATIONS_AT_ONCE,
    Pending,
    pack_batches,
    store_together,
)
from gateway.cluster.storage.sites.changes.versioning import versions
from gateway.cluster.storage.sites.changes.versioning.origins import Origins
from gateway.cluster.storage.sites.changes.versioning.retired import RetiredOrigins
from gateway.cluster.storage.sites.changes.versioning.versions import Side
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete, Put, operation_error
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError

__all__ = ["FIRST", "ChangeRecorder", "Pending", "pack_batches"]

_log = logging.getLogger("gateway.sites")

FIRST: Final = b"\x01"  # lower bound of the user keys
STEP: Final = 1000  # records to load before yielding to other tasks
GATHER_S: Final = 0.05  # how long to wait for more changes, so that they are recorded together
RETRY_DELAY_S: Final = 0.5
SETS_MAX: Final = 8  # maximum number of multi-key changes that one key's record tracks

_encode: Final = msgspec.msgpack.Encoder().encode
_heard: Final = msgspec.msgpack.Decoder(ReceivedProgress).decode


class ChangeRecorder:
    """Records the changes to shared keys. Call `load`, then run `follow`.

    Hold `lock` while reading records in order to write new ones.
    """

    def __init__(
        self,
        store: AgentStore,
        rules: KeyRules,
        *,
        own: str,
        run: str,
        clock: Clock,
        is_known: Callable[[ChangeEntry], bool],
    ) -> None:
        """Create the keeper.

        `own` is this site's name, and `run` is an ID that none of its agents has used before. `is_known`
        returns whether all other sites have an entry.
        """
        self.store: Final = store
        self.arbiters: Final = {PLAIN: Arbiter()}  # by kind of rule
        self.unrecorded: Final = StuckKeys("", clock=clock)  # local changes whose records the store rejects
        self._held: Final[set[bytes]] = set()  # local changes that an arbiter holds back
        self._rules: Final = rules
        self._clock: Final = clock
        self.is_known: Final = is_known
        self.identity = Identity(own)
        self.run = run
        self.table: Final = ChangeTable(rules)
        self.lock: Final = asyncio.Lock()
        self._unconfirmed: set[bytes] = set()  # keys whose record may or may not have been written
        self.origins: Final = Origins(store, own, run)
        self.retired: Final = RetiredOrigins(store)
        self._stamper: Final = Stamper(store.copy, self.origins, rules)
        self._is_loaded = False
        self._undone: Final[set[bytes]] = set()  # see `Stamper.is_undone`
        self.upto = 0  # all changes up to this revision are recorded

    @property
    def origin(self) -> str:
        """The name of this site's store in handshakes. Changes have the names in `origins`."""
        return self.identity.origin

    def next_position(self) -> int:
        """Return the stream position that the next change would get."""
        return max(self.table.position + 1, self._clock.wall_ns() // 1_000_000)

    def reserve_position(self) -> int:
        """Reserve and return the next stream position. Hold `lock`."""
        self.table.position = self.next_position()
        return self.table.position

    # Current state

    def content(self, key: bytes) -> tuple[Content, int]:
        """Return a key's content and its revision."""
        copy = self.store.copy
        item = copy.get(key)
        if item is None:
            return Content(), 0
        details = copy.get(DETAILS + key)
        is_current = details is not None and details.changed == item.changed
        return Content(item.value, details.value if details and is_current else b""), item.changed

    def rule(self, key: bytes) -> KeyRule | None:
        """Return the rule that shares a key, or None."""
        return self._rules.replicated_rule(key)

    def record(self, key: bytes) -> Record | None:
        """Return a key's record from the store, or None."""
        item = self.store.copy.get(RECORDS + key)
        return None if item is None else decode_record(item.value)

    def side(self, key: bytes, rule: KeyRule) -> tuple[Side, Record | None, int]:
        """Return a key's local version and content, its record, and its revision.

        If the key has changed since it was recorded, the version includes that change and the record is None.
        """
        record, (content, revision) = self.record(key), self.content(key)
        version = Version() if record is None else record.version
        if key not in self._undone and digest_of(content) == (b"" if record is None else record.digest):
            return Side(version, content), record, revision
        is_expiry = content.value is None and record is not None and self._has_expired(key, rule, record)
        entry = self.table.get(key)
        change = LocalChange(
            key=key,
            rule=rule,
            before=version,
            content=content,
            revision=revision,
            origin=self.origins.agent,
            now_ms=self.next_position(),
            is_expiry=is_expiry,
            replaced=entry.content
            if entry and entry.record == record and not rule.is_local_only(entry.content)
            else Content(),
        )
        return Side(self._stamper.stamp(change, self.arbiters[rule.kind]), content), None, revision

    def _has_expired(self, key: bytes, rule: KeyRule, record: Record) -> bool:
        entry = self.table.get(key)
        now_ms = self._clock.wall_ns() // 1_000_000
        return deletions.is_expiry(rule, record, None if entry is None else entry.content, now_ms)

    # Local changes

    async def load(self) -> None:
        """Load all records, and record the changes made while no agent was running.

        Raises like `AgentStore.change`.
        """
        async with self.lock:
            copy = self.store.copy
            await copy.catch_up()
            stored = copy.get(IDENTITY)
            if stored is not None:
                self.identity = identity.decode(stored.value)
                self.table.position = max(self.table.position, self.identity.born)
            if (item := copy.get(COPIES)) is not None:
                copies = decode_copies(item.value)
                self._rules.set_evicted(copies)
                # an evicted copy's records were removed with its keys
                self.table.position = max(self.table.position, copies.place)
            self._advance_to(copy.revision)
            records = {}
            for name, item in copy.snapshot().range(RECORDS, end_of(RECORDS)):
                records[name[len(RECORDS) :]] = decode_record(item.value)
                if len(records) % STEP == 0:
                    await asyncio.sleep(0)
            await self._drop_unshared(records)
            is_first = not len(self.table)
            if is_first:
                await self._fill_table(records)
            if self.run not in self.identity.runs:  # register the run before it records anything
                new = identity.with_new_run(self.identity, self.run, self.table.position)
                await self.store.change([Put(IDENTITY, identity.encode(new))])
                self.identity = new
            groups: dict[int, list[bytes]] = {}
            for key, item in copy.range(FIRST):
                if is_first and item.changed <= self.upto and self.table.get(key) is not None:
                    del records[key]  # already verified by `_fill_table`
                elif self._rules.replicated_rule(key):
                    groups.setdefault(item.changed, []).append(key)
            # keys that were written together stay together
            before: dict[int, list[bytes]] = {}
            for key, record in records.items():
                for number in record.sets or (record.place,):
                    before.setdefault(number, []).append(key)
            written = [groups[revision] for revision in sorted(groups)]
            if not self._is_loaded:
                self._stamper.begin_startup(self.origin, self.identity.runs[self.run])
            missing = [key for key, old in records.items() if not old.is_removed and copy.get(key) is None]
            await self._record_groups([*before.values(), *self._stamper.deletion_groups(missing), *written])
            self._stamper.end_startup()
            self._is_loaded = True

    def _advance_to(self, revision: int) -> None:
        """Mark the changes up to a revision as recorded. The store copy retains later ones for the keeper."""
        self.upto = self.store.copy.holds[self] = revision

    async def _fill_table(self, records: Mapping[bytes, Record]) -> None:
        """Fill the table with the keys whose content matches their record."""
        for count, (key, record) in enumerate(sorted(records.items(), key=lambda pair: pair[1].place), 1):
            self.table.position = max(self.table.position, record.place)
            content, _ = self.content(key)
            if self._rules.replicated_rule(key) and digest_of(content) == record.digest:
                self.table.put(key, ChangeEntry(await self._scrub_record(key, record, content), content))
            if count % STEP == 0:
                await asyncio.sleep(0)

    async def _drop_unshared(self, records: dict[bytes, Record]) -> None:
        """Drop the records of keys that disappeared while no rule shared them.

        Other sites keep those keys.
        """
        copy = self.store.copy
        if (operation := deletions.store_rules_operation(copy, self._rules)) is None:
            return
        missing = deletions.missing_unshared_keys(copy, self._rules, records)
        if missing:
            await self.store.change(self._stream_reset_operations())
        operations = deletions.drop_operations(copy, missing, self._rules.own, self.next_position())
        for at in range(0, len(operations), OPERATIONS_AT_ONCE):
            await self.store.change(operations[at : at + OPERATIONS_AT_ONCE])
        for key in missing:
            self.table.position = max(self.table.position, records.pop(key).place)
        await self.store.change([operation])

    async def _scrub_record(self, key: bytes, record: Record, content: Content) -> Record:
        """Remove the field values from the record of a local-only value, so that a later version cannot leak
        them.
        """
        rule = self._rules.replicated_rule(key)
        if rule is None or versions.WHOLE not in record.version.paths or not rule.is_local_only(content):
            return record
        without_fields = versions.in_form_of(versions.ASK, Side(record.version, content)).version
        record = msgspec.structs.replace(record, version=without_fields)
        await self.store.change([Put(RECORDS + key, _encode(record))])
        return record

    def _stream_reset_operations(self) -> list[Put]:
        """Return the operations that reset the stream positions, so that all other sites compare with this
        one.
        """
        return [
            Put(name, _encode(msgspec.structs.replace(_heard(item.value), streams={})))
            for name, item in self.store.copy.range(RECEIVED, end_of(RECEIVED))
        ]

    async def record_restore(self, lost_upto: int = 0) -> None:
        """Rename a restored store, so that all sites are compared. Raises like `AgentStore.change`.

        Positions continue after `lost_upto`, even if the clock has gone back with the store.
        """
        async with self.lock:
            self.table.position = max(self.table.position, lost_upto)
            old, run = self.identity, f"{self.run}+"
            new = f"{site_of(old.origin)}~{run}"
            position = self.reserve_position()
            named = Identity(new, position, {**old.runs, run: position})
            await self.store.change([Put(IDENTITY, identity.encode(named)), *self._stream_reset_operations()])
            self.identity, self.run = named, run

    async def follow(self) -> None:
        """Record local changes as they happen, until cancelled. Raises `NotAgentError`."""
        copy = self.store.copy
        while True:
            try:
                changes = copy.subscribe(FIRST, from_revision=self.upto + 1)
                async with aclosing(changes) as updates:
                    async for update in updates:
                        if update.revision > self.upto and update.changes:
                            await asyncio.sleep(GATHER_S)
                            await self.catch_up()
                        elif self._unconfirmed or self._held or self.unrecorded:
                            await self.catch_up()
            except Compacted:
                await self._reload()
            except NotAgentError:
                raise
            except GatewayError as error:
                _log.info("cannot record local changes, will retry", extra={"reason": str(error)})
                await asyncio.sleep(RETRY_DELAY_S)

    async def _reload(self) -> None:
        try:
            await self.load()
        except NotAgentError:
            raise
        except GatewayError:
            await asyncio.sleep(RETRY_DELAY_S)

    async def catch_up(self) -> None:
        """Record all changes that the store copy has. Raises `Compacted`, and like `AgentStore.change`."""
        async with self.lock:
            copy, groups = self.store.copy, list[list[bytes]]()
            if self.upto + 1 < copy.oldest:
                raise Compacted(self.upto + 1, copy.oldest)
            upto = copy.revision
            for revision in range(self.upto + 1, upto + 1):
                keys, transaction = [], copy.changes_at(revision) or ()
                for change in transaction:
                    if change.key >= FIRST and (rule := self._rules.replicated_rule(change.key)):
                        keys.append(change.key)
                        if rule.kind == PLAIN and self._stamper.is_undone(change, transaction):
                            self._undone.add(change.key)
                if keys:
                    groups.append(keys)
            unsure, self._unconfirmed = self._unconfirmed, set()
            self._unconfirmed |= unsure
            retries = self.unrecorded.due()
            await self._record_groups(
                [*([key] for key in sorted({*unsure, *retries})), list(self._held), *groups]
            )
            self._unconfirmed -= unsure
            self._advance_to(upto)

    async def _record_groups(self, groups: Sequence[Sequence[bytes]]) -> None:
        """Record the changed keys.

        Each group has keys that changed together; all new records enter the table at once.
        """
        pending: dict[bytes, Pending | None] = {}
        for keys in groups:
            for key in keys:
                if key not in pending:
                    pending[key] = self._updated_record(key)
                    self._undone.discard(key)
            changed = [member for key in dict.fromkeys(keys) if (member := pending[key]) is not None]
            if len(changed) > 1:
                number = min(member.record.place for member in changed)
                urgency = min(member.record.urgency for member in changed)
            for member in changed if len(changed) > 1 else ():
                sets = (*member.record.sets, number)[-SETS_MAX:]
                record = msgspec.structs.replace(member.record, sets=sets, urgency=urgency)
                pending[member.key] = msgspec.structs.replace(member, record=record)
        written: list[Pending] = []
        try:
            for part in pack_batches([change] for change in pending.values() if change is not None):
                written += await self._record(part)
        except BaseException:
            self.schedule_recheck(change.key for change in written)
            raise
        self.add_to_table(written)

    async def _record(self, part: Sequence[Pending]) -> Sequence[Pending]:
        """Store records and return those that the store accepted. The others are retried later."""
        try:
            await self.commit(part)
        except (NoAnswer, NotAgentError):
            raise
        except GatewayError as error:
            if len(part) == 1:
                self.unrecorded.add(part[0].key, f"the store rejected its record: {error}")
                return ()
            half = len(part) // 2
            return [*await self._record(part[:half]), *await self._record(part[half:])]
        return part

    def _updated_record(self, key: bytes) -> Pending | None:
        """Return the new record that a key needs, or None if its record is current or it gets
        none for now.
        """
        rule = self._rules.replicated_rule(key)
        if rule is not None and self.arbiters[rule.kind].hold(key):
            self._held.add(key)
            return None
        self._held.discard(key)
        pending = (
            None
            if rule is None or rule.is_local_only(self.content(key)[0])
            else self._stamp_record(key, rule)
        )
        if pending is None:
            self.unrecorded.discard(key)
        return pending

    def _stamp_record(self, key: bytes, rule: KeyRule) -> Pending | None:
        before = self.record(key)
        side, record, revision = self.side(key, rule)
        entry = self.table.get(key)
        if record is not None:
            if entry is not None and entry.record == record:
                return None
            # The record was written but the response was lost, so streams may have passed its position.
            record = msgspec.structs.replace(record, place=self.reserve_position())
            return Pending(key, record, side.content, revision, is_new=False)
        if before is None and side.content.value is None:
            return None
        position, item = self.reserve_position(), self.store.copy.get(key)
        sets = () if before is None or entry is None or self.is_known(entry) else before.sets
        names = [change.site for change in side.version.changes]
        other_values = (
            {} if before is None else {name: text for name, text in before.beside.items() if name in names}
        )
        record = Record(
            position,
            side.version,
            digest_of(side.content),
            urgency=rule.urgency,
            sets=sets,
            beside=other_values,
            is_leased=item is not None and bool(item.lease),
        )
        return Pending(key, record, side.content, revision, is_new=False)

    # Writing

    async def commit(self, pending: Sequence[Pending], also: Sequence[Put | Delete] = ()) -> bool:
        """Store everything in one transaction. Return False if a key changed in the meantime.

        Raises like `AgentStore.change`. Hold `lock`.
        """
        try:
            return await store_together(self.store, pending, also)
        except NoAnswer:
            self.schedule_recheck(change.key for change in pending)
            raise

    @property
    def has_unconfirmed(self) -> bool:
        """Whether the store may have records that the table lacks."""
        return bool(self._unconfirmed)

    def schedule_recheck(self, keys: Iterable[bytes]) -> None:
        """Schedule a recheck of these keys' records, because the response to writing them was lost."""
        self._unconfirmed.update(keys)

    def is_recordable(self, pending: Pending) -> bool:
        """Return whether a record is within the store's limits."""
        return not operation_error(pending.record_operation())

    def add_to_table(self, pending: Iterable[Pending]) -> None:
        """Add committed records to the table."""
        for change in pending:
            self.unrecorded.discard(change.key)
            if change.record.version.paths:
                self.table.put(change.key, ChangeEntry(change.record, change.content))
            else:
                self.table.remove(change.key)
