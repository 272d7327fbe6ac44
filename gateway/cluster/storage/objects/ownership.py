"""Decide whether the chunks on this member's disk, or in the bucket, belong to the store that it follows.

A chunk that no object refers to is garbage only if the index is that of its own store, and is current. So the
store has a random identity, and each member keeps a stamp in it, which it advances when objects change and
copies beside the chunks. An empty, foreign or restored store does not have that stamp.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from enum import StrEnum
from functools import partial
from typing import Final

import msgspec

from gateway.aio.environment import current_environment
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.engine import Engine
from gateway.cluster.storage.entries import IDENTITY, STAMPS
from gateway.cluster.storage.move_record import engine_title, finished_return
from gateway.cluster.storage.objects.census import GROUPS, Census
from gateway.cluster.storage.objects.chunk_files import ChunkFiles, DamagedChunkError
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.objects.s3_chunks import S3Chunks
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.wire.changes import Item, end_of
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError, StorageError

_log = logging.getLogger("gateway.storage")

POLL_S: Final = 2.0
STAMP_EVERY_S: Final = 10.0  # minimum interval between stamps while objects change
CHECK_EVERY_S: Final = 60.0  # interval for reading the bucket's stamps, and for reviewing an objection
REGISTER_TIMEOUT_S: Final = 5.0  # how long the first chunk waits for the first stamp


class Objection(StrEnum):
    """A reason not to delete chunks. The values are stored."""

    FOREIGN = "foreign"
    OLDER = "older"
    RESTORED = "restored"
    UNKNOWN = "unknown"
    DAMAGED = "damaged"


_CAUSES: Final = {
    Objection.FOREIGN: "another store has written chunks there, or this store has lost its data",
    Objection.OLDER: "a newer state of this store has written chunks there, so one of the two was restored",
    Objection.RESTORED: "this store, or another that uses the bucket, seems to be a restored copy",
    Objection.UNKNOWN: "this store referred to none of the chunks that it found there",
    Objection.DAMAGED: "the record of their owner is damaged",
}


class Stamp(msgspec.Struct, frozen=True, omit_defaults=True):
    """A state of a store, as one member has seen it."""

    store: str = ""  # the identity
    member: str = ""
    serial: int = 0
    token: str = ""  # random, so that two copies of a store do not reach the same stamp
    hold: Objection | None = None  # an objection that must outlast its evidence


class _StoreState(msgspec.Struct, frozen=True):
    """The identity and the stamps in the store at one revision."""

    identity: str  # empty until a member needs one
    loads: int
    stamps: dict[str, Item]  # by member

    def objection_to(self, mark: Stamp) -> Objection | None:
        """Return why chunks with this stamp beside them may not be deleted."""
        if mark.hold is not None:
            return mark.hold
        if mark.store != self.identity:
            return Objection.FOREIGN
        stamp = _decode(self.stamps[mark.member].value) if mark.member in self.stamps else Stamp()
        is_known = mark.serial < stamp.serial or (mark.serial, mark.token) == (stamp.serial, stamp.token)
        return None if is_known else Objection.OLDER


class Ownership:
    """The permission to delete chunks. Keep `run` running; call `check`, then read `may_delete`."""

    def __init__(
        self,
        engine: Engine,
        copy: StoreCopy,
        indexer: Indexer,
        replicas: Replicas,
        *,
        census: Census,
        clock: Clock,
        is_first_start: bool = False,
    ) -> None:
        """`is_first_start` says that this machine had no index, so it has not served this store before."""
        self._engine: Final = engine
        self._copy: Final = copy
        self._indexer: Final = indexer
        self._disk: Final = replicas.disk
        self._members: Final = replicas.members
        self._census: Final = census
        self._clock: Final = clock
        self._is_first_start: Final = is_first_start
        files = replicas.disk.files
        self._bucket: Final = files if isinstance(files, S3Chunks) else None
        self._files: Final[ChunkFiles] = files.local_files if isinstance(files, S3Chunks) else files
        self._checking: Final = asyncio.Lock()
        self._objection: Objection | None = None
        self._checked: object = None  # the `_source` of the last check
        self._registered: object = None  # the `_source` whose stamp or hold is beside the chunks
        self._unregistered: Final[set[bytes]] = set()  # chunks stored before that, which prove nothing

    def _source(self) -> tuple[int, str]:
        identity = self._copy.get(IDENTITY)
        return self._copy.loads, "" if identity is None else identity.value.decode(errors="replace")

    @property
    def may_delete(self) -> bool:
        """Whether the last check had no objection, and the store has not been replaced since."""
        is_current = self._checked == self._registered == self._source() and not self._indexer.is_outdated
        return is_current and self._objection is None and self._members.is_member

    @property
    def warning(self) -> str:
        """Why no chunk is deleted and what to do, or an empty string."""
        if self._objection is None:
            return ""
        place, remedy = "on this gateway's disk", "Restore the newest state of the store"
        if self._bucket is not None:
            place, remedy = "in the S3 bucket", "Give each cluster its own bucket or name"
        remedy += "; if no other store or backup needs these chunks, run `gateway cluster adopt-chunks`"
        if (record := finished_return(self._copy.get)) is not None:
            remedy = (
                f"The objects in {engine_title(record.engine)}, from which the site has returned, may need "
                "them: see 'Return' in docs/gateways/moving-the-store.md"
            )
        return f"unused object chunks {place} are not deleted: {_CAUSES[self._objection]}. {remedy}"

    async def run(self) -> None:
        """Advance the stamp when objects change, and watch for another store, until cancelled."""
        await self._copy.wait_for_revision(0)
        stamped, checked_ns, last_error = -1, None, ""
        while True:
            now_ns, changes = self._clock.monotonic_ns(), self._indexer.chunk_changes
            age_s = CHECK_EVERY_S if checked_ns is None else (now_ns - checked_ns) / NS_PER_S
            is_stamp_due = changes != stamped and age_s >= STAMP_EVERY_S
            is_review_due = age_s >= CHECK_EVERY_S and (self._bucket or self._objection or last_error)
            if is_stamp_due or is_review_due or (self._checked != self._source() and not last_error):
                checked_ns = now_ns
                try:
                    await self.check(advance=changes != stamped)
                except GatewayError as error:
                    if str(error) != last_error:
                        _log.warning("cannot check the owner of the chunks", extra={"reason": str(error)})
                    last_error = str(error)
                else:
                    stamped, last_error = changes, ""
            await asyncio.sleep(POLL_S)

    async def register(self, digest: bytes) -> None:
        """Record that this store uses the disk or bucket, before a chunk is stored. Raises `GatewayError`."""
        if self._registered == self._source():
            return
        is_first = not self._unregistered
        self._unregistered.add(digest)
        if not is_first and self._bucket is None:
            return
        try:
            async with asyncio.timeout(REGISTER_TIMEOUT_S), self._checking:
                if self._registered != self._source():
                    await self._check(advance=False)
        except (TimeoutError, GatewayError) as error:
            self._checked = None  # `run` retries, and reports the error
            if self._bucket is not None:  # a disk can wait, because no other store uses it meanwhile
                if isinstance(error, GatewayError):
                    raise
                raise StorageError("this store is not yet registered in the S3 bucket: try again") from None

    async def check(self, *, advance: bool = False) -> None:
        """Compare the stamps beside the chunks with the store. Raises `GatewayError`."""
        async with self._checking:
            await self._check(advance=advance)

    async def adopt(self) -> None:
        """Make this store the only owner of the chunks, as the user has confirmed. Raises `GatewayError`."""
        async with self._checking:
            marks, state = await self._read_state()
            if self._bucket is not None:
                # A new identity, so that a copy which is still running counts as another store.
                first = Stamp(_random_name(), self._members.own)
                await self._write_to_bucket(first)
                await self._write(Put(IDENTITY, first.store.encode()), Delete(STAMPS, end_of(STAMPS)))
                state = self._store_state()
            await self._stamp(await self._with_identity(state), None)
            for name in marks:
                await self._disk.writer.run(partial(self._require_bucket().remove_owner, name))
            _log.warning("this store has adopted all object chunks")
            await self._check(advance=False)

    # Judging

    async def _check(self, *, advance: bool) -> None:
        local = await self._disk.writer.run(self._read_local)
        marks, state = await self._read_state()
        objection = None if local is None else state.objection_to(local)
        is_marked = local is not None and objection is None
        is_user = local is not None
        if not is_marked:
            has_used, has_unused = await self._compare(self._files.digests)
            is_user |= has_used
            if not has_unused:  # there is nothing to protect
                objection = None
            elif local is None and not has_used:
                objection = Objection.UNKNOWN
        if self._bucket is not None:
            await self._check_bucket(marks, state, local, objection, is_user=is_user, advance=advance)
            return
        self._set_objection(objection, state)
        if objection is None and (is_user or self._unregistered):
            if advance or not is_marked:
                state = await self._with_identity(state)
                await self._stamp(state, local)
            self._set_registered(state)
        elif objection is not None and self._unregistered:  # the disk now has chunks of two stores
            await self._write_local(Stamp(hold=objection))
            self._set_registered(state)

    async def _check_bucket(
        self,
        marks: dict[str, Stamp],
        state: _StoreState,
        local: Stamp | None,
        disk_objection: Objection | None,
        *,
        is_user: bool,
        advance: bool,
    ) -> None:
        has_used = has_unused = False
        if not any(mark.store == state.identity for mark in marks.values()):
            has_used, has_unused = await self._compare(self._require_bucket().shared_digests)
            marks, state = await self._read_state()  # another member may have stored the first chunks
        own = [mark for mark in marks.values() if state.identity and mark.store == state.identity]
        hold = next(filter(None, map(state.objection_to, own)), None)
        is_witness = local is not None and local.store == state.identity
        if (
            not hold
            and (own or has_used)
            and not is_witness
            and self._seems_restored(state, is_known=bool(own))
        ):
            hold = Objection.RESTORED
        if not hold and not own:  # the local chunks are about to be moved to the bucket
            is_unknown = has_unused and not has_used and not marks
            hold = disk_objection or (Objection.UNKNOWN if is_unknown else None)
        others = [mark for mark in marks.values() if mark not in own]
        foreign = (Objection.FOREIGN if mark.store else Objection.DAMAGED for mark in others)
        self._set_objection(hold or next(foreign, None), state)
        if not (own or has_used or self._unregistered or (is_user and not marks)):
            return  # a store that does not use the bucket must not stop its owner
        state = await self._with_identity(state)
        if hold is None:
            if advance or not is_witness or not own:
                await self._stamp(state, local)
        elif not any(mark.hold for mark in own):
            await self._write_to_bucket(Stamp(state.identity, hold=hold))
        self._set_registered(state)

    def _seems_restored(self, state: _StoreState, *, is_known: bool) -> bool:
        """Return whether a machine that has no stamp of this store is more than a new member."""
        if not state.stamps:  # its data is from a release without stamps
            return self._is_first_start and not is_known
        return self._members.own in state.stamps or not any(map(self._members.includes, state.stamps))

    async def _compare(self, list_chunks: Callable[[range], set[bytes]]) -> tuple[bool, bool]:
        """Return whether there are chunks that the store refers to, and whether there are others."""
        has_used = has_unused = False
        unindexed: set[bytes] | None = None
        for group in GROUPS:
            chunks = await self._disk.reader.run(partial(list_chunks, group))
            if self._bucket is None:
                chunks -= self._unregistered
            if not chunks:
                continue
            await self._indexer.wait_for_revision(self._copy.revision)
            unindexed = self._census.unindexed_chunks() if unindexed is None else unindexed
            used = await self._census.used_chunks(group, unindexed)
            has_used |= not used.isdisjoint(chunks)
            has_unused |= not chunks <= used
            if has_unused and (has_used or not await self._indexer.call(lambda index: index.has_chunks)):
                break
        return has_used, has_unused

    def _set_objection(self, objection: Objection | None, state: _StoreState) -> None:
        is_new = objection != self._objection
        self._objection, self._checked = objection, (state.loads, state.identity)
        if is_new and objection is not None:
            _log.warning("unused object chunks are not deleted", extra={"reason": _CAUSES[objection]})

    def _set_registered(self, state: _StoreState) -> None:
        self._checked = self._registered = state.loads, state.identity
        self._unregistered.clear()

    # Reading and writing stamps

    def _require_bucket(self) -> S3Chunks:
        assert self._bucket is not None
        return self._bucket

    def _read_local(self) -> Stamp | None:
        try:
            data = self._files.read_owner()
        except DamagedChunkError:
            return Stamp(hold=Objection.DAMAGED)
        return None if data is None else _decode(data)

    async def _read_state(self) -> tuple[dict[str, Stamp], _StoreState]:
        """Return the bucket's stamps by name, and a state of the store that is at least as new."""
        marks = {} if self._bucket is None else await self._disk.reader.run(self._bucket.read_owners)
        await self._copy.catch_up()
        return {name: _decode(data) for name, data in marks.items()}, self._store_state()

    def _store_state(self) -> _StoreState:
        loads, identity = self._source()
        stamps = self._copy.range(STAMPS, end_of(STAMPS))
        return _StoreState(identity, loads, {key[len(STAMPS) :].decode(): item for key, item in stamps})

    async def _with_identity(self, state: _StoreState) -> _StoreState:
        if state.identity:
            return state
        put = Put(IDENTITY, _random_name().encode())
        await self._engine.change(Transaction((Check(IDENTITY, revision=0),), (put,)))
        await self._copy.catch_up()  # another member may have been first
        loads, identity = self._source()
        if loads != state.loads or not identity:
            raise GatewayError("the store was replaced during the check")
        return msgspec.structs.replace(state, identity=identity)

    async def _stamp(self, state: _StoreState, local: Stamp | None) -> None:
        """Advance this member's stamp. The store comes first, so that a crash does not make it look older."""
        member = self._members.own
        item, key = state.stamps.get(member), STAMPS + member.encode()
        if item is None and (local is None or local.store != state.identity):
            await self._write_local(Stamp(state.identity, member))  # see `_seems_restored`
        serial = 1 if item is None else _decode(item.value).serial + 1
        stamp = Stamp(state.identity, member, serial, _random_name())
        unchanged = (
            Check(IDENTITY, value=state.identity.encode()),
            Check(key, revision=item.changed if item else 0),
        )
        await self._write(Put(key, msgspec.json.encode(stamp)), checks=unchanged)
        await self._write_local(stamp)
        if self._bucket is not None:
            await self._write_to_bucket(stamp)

    async def _write(self, *operations: Put | Delete, checks: tuple[Check, ...] = ()) -> None:
        outcome = await self._engine.change(Transaction(checks, operations))
        if not outcome.is_done:
            raise GatewayError("the store's identity has changed during the check")
        await self._copy.wait_for_revision(outcome.revision)

    async def _write_local(self, stamp: Stamp) -> None:
        await self._disk.writer.run(partial(self._files.write_owner, msgspec.json.encode(stamp)))

    async def _write_to_bucket(self, stamp: Stamp) -> None:
        name = f"{stamp.store}.{'hold' if stamp.hold else stamp.member}"
        await self._disk.writer.run(
            partial(self._require_bucket().write_owner, name, msgspec.json.encode(stamp))
        )


def _decode(data: bytes) -> Stamp:
    try:
        return msgspec.json.decode(data, type=Stamp)
    except DECODE_ERRORS:
        return Stamp(hold=Objection.DAMAGED)


def _random_name() -> str:
    return current_environment().random_bytes(12).hex()
