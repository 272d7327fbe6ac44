"""Keeps one table the same on both gateways: directly, and for a public table also through the store."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterable
from itertools import count
from typing import Final

import msgspec

from gateway.aio.environment import current_environment
from gateway.aio.tasks.waiting import wait_at_most
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.clock import NS_PER_S
from gateway.core.errors import GatewayError
from gateway.core.pair.shared_state import SharedTable
from gateway.features.redundancy.partner import UNSUPPORTED, PartnerError, PartnerUnreachableError
from gateway.features.redundancy.ports import Pair
from gateway.features.redundancy.sharing.replica import Record, Replica, digest_of
from gateway.features.redundancy.state_file import PairFile

_log = logging.getLogger("gateway.redundancy")

SCAN_S: Final = 2.0
FAILURES: Final = (GatewayError, msgspec.DecodeError)
_SCANS_PER_PULL: Final = 5  # a notification causes a pull at once, but it may be lost
_PAGE_BYTES: Final = 256 << 10
_COMMIT_KEYS: Final = 100
_WARNING_NS: Final = 3600 * NS_PER_S


class _Saved(msgspec.Struct, frozen=True):
    records: list[Record] = []
    seen: dict[str, str] = {}
    conflicts: list[str] = []


class Cursor(msgspec.Struct, frozen=True):
    """A position in the changes of one run of the partner."""

    run: bytes = b""
    position: int = 0


class Page(msgspec.Struct, frozen=True):
    """The response to a pull."""

    records: list[Record]
    cursor: Cursor
    has_more: bool = False


class Replicator:
    """Exchanges the records of one table, and applies them to its owner."""

    def __init__(self, pair: Pair, table: SharedTable) -> None:
        self.table: Final = table
        self._pair: Final = pair
        self._subject: Final = f"state/1/{table.name}/"  # also the prefix in the store; 1 is the format
        self._file: Final = PairFile(pair, table.name, _Saved)
        saved = self._file.read()
        self._replica: Final = Replica(pair.spec.member, saved.records, saved.seen, saved.conflicts)
        self._run: Final = current_environment().random_bytes(8)
        self._cursor = Cursor()
        self.has_pulled = False  # all of the partner's records, at some time in this run
        self._committed: int | None = None  # the position that the store has; None until it was read
        self._trimmed: Final[set[str]] = set()
        self._owner_lock: Final = asyncio.Lock()
        self._store_lock: Final = asyncio.Lock()
        self._has_news: Final = asyncio.Event()
        self.is_current = False  # it has had the partner's changes since the start, or since it was cut off
        self._error = ""
        self._warnings: dict[str, int] = {}  # the end of each warning about a conflict
        pair.partner.serve(self._subject, self._serve)
        pair.partner.subscribe(self._subject, lambda _: self._has_news.set())
        if table.confirm_with is not None:
            table.confirm_with(self.confirm)

    @property
    def error(self) -> str:
        """The reason why the table may differ although the partner is reachable, or an empty string."""
        return self._error or self._file.format_error

    def warnings(self) -> list[str]:
        """Return a warning for each local edit that a concurrent one has recently replaced."""
        now_ns = self._pair.ports.clock.monotonic_ns()
        self._warnings = {text: end_ns for text, end_ns in self._warnings.items() if now_ns < end_ns}
        return list(self._warnings)

    async def run(self) -> None:
        """Exchange changes until cancelled."""
        is_current = False
        for scan in count():
            try:
                if (
                    not (is_current and self.is_current)
                    or self._has_news.is_set()
                    or scan % _SCANS_PER_PULL == 0
                ):
                    self._has_news.clear()
                    is_current = False
                    is_current = await self._pull()
                    if not is_current:
                        await self._reconcile(self._stored())
                else:
                    await self._reconcile()
                if self._pair.role.has_majority:
                    await self._commit()
                self._error = ""
            except FAILURES as error:
                self._error = str(error)
            await wait_at_most(SCAN_S, self._has_news)

    async def catch_up(self) -> None:
        """Apply what the store has, and what the partner has changed without a majority."""
        try:
            await self._reconcile(self._stored())
            self.is_current |= not self._pair.role.is_forced
            await self._pull(timeout_s=0.5)
        except FAILURES as error:
            self._error = str(error)

    async def confirm(self, keys: Collection[str]) -> str:
        """As `gateway.core.pair.shared_state.Confirm`."""
        try:
            await self._reconcile(written=frozenset(keys))
            if self._pair.role.is_forced:
                return ""
            if not self._pair.role.has_majority:
                return "there is no majority"
            await self._commit()
        except FAILURES as error:
            return str(error)
        return ""

    async def _reconcile(self, records: Iterable[Record] = (), written: Collection[str] = ()) -> None:
        replica, owner = self._replica, self.table.owner
        async with self._owner_lock:
            position, revision = replica.position, self._pair.store.revision
            replica.observe(await owner.shared_entries(), revision, written)
            if replica.position != position:
                self._pair.partner.notify(self._subject, b"")
            replica.receive(records)
            if (trimmed := replica.trim()) and self.table.is_public:
                self._trimmed.update(trimmed)
            await self._save()  # first, or a crash would make the replacements look like local changes
            if not written and (changes := replica.replacements()):
                for key in sorted(replica.conflicts & changes.keys()):
                    await self._report_conflict(key, changes[key].old)
                replica.mark_applied(await owner.merge_entries(changes))
                await self._save()

    async def _report_conflict(self, key: str, value: bytes | None) -> None:
        if self.table.on_conflict is None:
            return
        outcome = await self.table.on_conflict(key, value)
        text = (
            f"{self.table.name}: both gateways changed {key}, and the version of gateway "
            f"{self._pair.spec.partner} applies; {outcome}"
        )
        if text not in self._warnings:
            _log.warning("conflicting changes in a pair", extra={"reason": text})
        self._warnings[text] = self._pair.ports.clock.monotonic_ns() + _WARNING_NS

    async def _save(self) -> None:
        replica = self._replica
        if not replica.is_saved:
            records = [
                record if self.table.is_public else msgspec.structs.replace(record, value=None)
                for record in replica.records.values()
            ]
            replica.is_saved = await self._file.write(
                _Saved(records, dict(replica.seen), sorted(replica.conflicts))
            )

    async def _pull(self, timeout_s: float = 3.0) -> bool:
        """Apply the partner's changes, and return whether it was reachable."""
        while self._pair.role.has_partner:
            request = msgspec.msgpack.encode(self._cursor)
            try:
                body = await self._pair.partner.request(self._subject, request, timeout_s=timeout_s)
            except PartnerUnreachableError:
                break
            except PartnerError as error:
                if self._replica.records or not str(error).startswith(UNSUPPORTED):
                    raise
                # The partner lacks the feature of this table, which is empty here.
                self.has_pulled = self.is_current = True
                return True
            page = msgspec.msgpack.decode(body, type=Page)
            await self._reconcile(page.records)
            self._cursor = page.cursor
            if not page.has_more:
                self.has_pulled = self.is_current = True
                return True
        return False

    async def _serve(self, body: bytes) -> bytes:
        cursor = msgspec.msgpack.decode(body, type=Cursor)
        records, size = [], 0
        for position, record in self._replica.after(cursor.position if cursor.run == self._run else 0):
            records.append(record)
            size += len(msgspec.msgpack.encode(record))
            if size >= _PAGE_BYTES:
                return msgspec.msgpack.encode(Page(records, Cursor(self._run, position), has_more=True))
        return msgspec.msgpack.encode(Page(records, Cursor(self._run, self._replica.position)))

    def _stored(self) -> list[Record]:
        items = self._pair.store.items(self._subject.encode())
        return [msgspec.msgpack.decode(item.value, type=Record) for item in items.values()]

    def _key(self, key: str) -> bytes:
        """Return this member's key for an entry. With one for each member, a commit needs no condition."""
        return f"{self._subject}{self._pair.spec.member}/{digest_of(key.encode())}".encode()

    async def _commit(self) -> None:
        """Put this gateway's changes into the store. Raises `StoreUnavailableError`."""
        replica, store = self._replica, self._pair.store
        if not self.table.is_public or not replica.records:
            return
        async with self._store_lock:
            if self._committed is None:  # after a restore, the store has newer records of this member
                await store.sync()
                await self._reconcile(self._stored())
                self._committed = 0
            position, trimmed = replica.position, sorted(self._trimmed)
            changes: list[Put | Delete] = [Delete(self._key(key)) for key in trimmed]
            for _, record in replica.after(self._committed):
                put = Put(self._key(record.key), msgspec.msgpack.encode(record))
                item = store.get(put.key)
                if record.stamp.rank == replica.rank and (item is None or item.value != put.value):
                    changes.append(put)
            for start in range(0, len(changes), _COMMIT_KEYS):
                await store.commit(changes[start : start + _COMMIT_KEYS])
            self._committed = position
            self._trimmed.difference_update(trimmed)
