"""Count the copies of object chunks that really exist on the cluster's members."""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from functools import partial
from typing import Final, TypeAlias

import msgspec

from gateway.aio.environment import current_environment
from gateway.api.management.wire import CopyCount
from gateway.cluster.storage.conflicting_values import conflicting_chunks
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import DETAILS, OLD_CHUNKS, decode_details, digests_of
from gateway.cluster.storage.objects.chunk_files import FOLDERS
from gateway.cluster.storage.objects.members import ChunkHolder, MemberUnavailableError
from gateway.cluster.storage.objects.replicas import Replicas
from gateway.cluster.storage.objects.set_aside import set_aside_chunks
from gateway.cluster.storage.search.index import EntryIndex
from gateway.cluster.storage.search.indexer import Indexer
from gateway.cluster.wire.changes import end_of
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.storage")

Holders: TypeAlias = frozenset[str]
_FOLDERS_AT_ONCE: Final = 16
# The chunks are counted in groups, which bounds the memory.
GROUPS: Final = tuple(range(first, first + _FOLDERS_AT_ONCE) for first in range(0, FOLDERS, _FOLDERS_AT_ONCE))
COUNT_EVERY_S: Final = 1.0  # interval for counting the chunks of new objects
RECOUNT_S: Final = 2.0  # interval for recounting groups that lack copies; doubles while nothing changes
RECOUNT_S_MAX: Final = 16.0
REST_FACTOR: Final = 4  # a recount is followed by a pause of this many times its duration
REFRESH_S: Final = 60.0  # interval for recounting everything, which finds deleted objects and chunk files
REFRESH_REST_FACTOR: Final = 200  # the pause is also at least this many times the last count's duration
LATE_S: Final = 3.5  # a count that has stalled for this long promises nothing
OUTDATED_S: Final = 60.0  # a count that has stalled for this long is no longer reported
SAMPLE_CHUNKS: Final = 3  # chunks that are looked up in a bucket every `REFRESH_S`
MOVED_S: Final = 15.0  # delay of the count after a move or start, in which other members report their moves
LOST_NAMES_MAX: Final = 20  # names in the status; `gateway cluster verify` lists the others


class Survey(msgspec.Struct, frozen=True):
    """The members that have each of some chunks."""

    holders: dict[bytes, Holders]
    responded: Holders
    is_complete: bool  # every member that may have a copy has responded


class _Tally(msgspec.Struct):
    """The count of one group."""

    placements: Counter[Holders]  # the number of chunks that exactly these members have
    responded: Holders
    is_complete: bool
    local_chunks: int  # including unused ones
    lost_keys: list[str]


class Census:
    """The number of copies of all chunks. Keep `run` running.

    New chunks are counted once. Everything is recounted periodically, and when a member joins, leaves,
    restarts or finds damage. The groups that lack copies are recounted until they have them.
    """

    def __init__(self, copy: StoreCopy, indexer: Indexer, replicas: Replicas, *, clock: Clock) -> None:
        self._copy: Final = copy
        self._indexer: Final = indexer
        self._replicas: Final = replicas
        self._members: Final = replicas.members
        self._clock: Final = clock
        self._tallies: Final[dict[range, _Tally]] = {}
        self._counting: Final = asyncio.Lock()
        self._circumstances: object = None  # at the last complete count
        self._revision = 0  # the objects up to this revision are counted
        self._counted_ns = 0
        self._refresh_ns = 0  # when the next complete count is due
        self._recount_ns = 0
        self._recount_s = RECOUNT_S
        self._missing_max = 0  # since the last time that no copy was missing
        self._logged_lost = 0
        self._sample_ns = 0  # when the next sample is due
        self._suspects: list[bytes] = []  # the chunks of the last sample that were missing
        self._moved_ns: int | None = clock.monotonic_ns()  # the end of a move that is yet to be verified

    async def run(self, *, is_all_in_bucket: Callable[[], bool] | None = None) -> None:
        """Keep the count up to date, until cancelled.

        With S3, `is_all_in_bucket` returns whether all members have moved their chunks. A count lists the
        whole bucket, so it is made only after a start or a move, after a download or a sample has failed,
        and while chunks are lost.
        """
        last_error = ""
        while True:
            await asyncio.sleep(COUNT_EVERY_S)
            try:
                await (self._update_after_loss(is_all_in_bucket) if is_all_in_bucket else self._update())
            except GatewayError as error:
                if str(error) != last_error:
                    _log.warning("cannot count the copies of objects", extra={"reason": str(error)})
                last_error = str(error)
            else:
                last_error = ""

    async def _update(self) -> None:
        await self._copy.wait_for_revision(0)
        if (
            self._clock.monotonic_ns() >= self._refresh_ns
            or self._circumstances != self._current_circumstances()
            or not await self._count_new_chunks()
        ):
            await self.count_all()
        elif (groups := self.incomplete_groups()) and self._clock.monotonic_ns() >= self._recount_ns:
            async with self._counting:
                await self._count(groups)

    async def _update_after_loss(self, is_all_in_bucket: Callable[[], bool]) -> None:
        is_known = self.lost > 0
        due_ns = self._refresh_ns if is_known else self._recount_ns
        if (is_known or self._replicas.has_failed_download) and self._clock.monotonic_ns() >= due_ns:
            self._replicas.has_failed_download = False
            await self.count_all()
        elif not is_all_in_bucket():
            self._suspects, self._moved_ns = [], self._clock.monotonic_ns()
        elif self._moved_ns is not None and self._clock.monotonic_ns() - self._moved_ns > MOVED_S * NS_PER_S:
            await self.count_all()
            self._moved_ns = None
        elif not is_known and self._clock.monotonic_ns() >= self._sample_ns:
            await self._check_sample()

    async def _check_sample(self) -> None:
        """Look up a few chunks, and count all if one is missing twice.

        Once is not enough, because a member that has just begun its move reports that a little later.
        """
        self._sample_ns = self._clock.monotonic_ns() + int(REFRESH_S * NS_PER_S)
        suspects, self._suspects = self._suspects, []
        first = current_environment().random_bytes(8)
        digests = suspects or await self._indexer.call(
            lambda index: index.chunks_from(first, SAMPLE_CHUNKS) or index.chunks_from(b"", SAMPLE_CHUNKS)
        )
        missing = set(digests) - await self._replicas.disk.has(digests)
        if missing and suspects:
            await self.count_all()
        else:
            self._suspects = sorted(missing)

    def _current_circumstances(self) -> object:
        others = {member.name: member.epoch for member in self._members.responding()}
        return others, self._replicas.disk.epoch, self._copy.loads

    async def count_all(self) -> None:
        """Count all chunks now. Raises `GatewayError`."""
        async with self._counting:
            await self._copy.wait_for_revision(0)
            circumstances, revision = self._current_circumstances(), self._copy.revision
            began_ns = self._clock.monotonic_ns()
            await self._count(GROUPS)
            rest_ns = max(int(REFRESH_S * NS_PER_S), REFRESH_REST_FACTOR * (self._counted_ns - began_ns))
            self._refresh_ns = self._counted_ns + rest_ns
            self._circumstances, self._revision = circumstances, revision

    def recount_soon(self) -> None:
        """Recount the groups that lack copies at the next opportunity."""
        self._recount_ns = 0

    async def _count(self, groups: Iterable[range]) -> None:
        began_ns, before, disk = self._clock.monotonic_ns(), self._placements(), self._replicas.disk
        await self._indexer.wait_for_revision(self._copy.revision)
        unindexed = self.unindexed_chunks()
        for group in groups:
            used = await self.used_chunks(group, unindexed)
            local = await disk.reader.run(partial(disk.files.digests, group))
            survey = await self.survey(used, local=local - disk.damaged)
            if any(len(holders) < self._replicas.copies for holders in survey.holders.values()):
                await self._drop_deleted(survey, [group])
            lost = [digest for digest, holders in survey.holders.items() if not holders][:LOST_NAMES_MAX]
            keys = await self._indexer.call(partial(_keys_using, lost)) if lost else []
            self._tallies[group] = _Tally(
                Counter(survey.holders.values()), survey.responded, survey.is_complete, len(local), keys
            )
            self._counted_ns = self._clock.monotonic_ns()
        is_unchanged = self._placements() == before
        self._recount_s = min(2 * self._recount_s, RECOUNT_S_MAX) if is_unchanged else RECOUNT_S
        rest_ns = max(int(self._recount_s * NS_PER_S), REST_FACTOR * (self._counted_ns - began_ns))
        self._recount_ns = self._counted_ns + rest_ns
        if self.lost > self._logged_lost:
            _log.error("object chunks are missing from all members", extra={"chunks": self.lost})
        self._logged_lost = self.lost

    async def _count_new_chunks(self) -> bool:
        """Add the objects that were written since the last call. Return False if they are unknown."""
        async with self._counting:
            revision, updates = self._copy.revision, self._copy.updates_after(self._revision)
            if updates is None:
                return False
            digests: set[bytes] = set()
            for update in updates:
                for change in update.changes:
                    item = change.item
                    if item is not None and b"manifest" in item.value and change.key.startswith(DETAILS):
                        with suppress(*DECODE_ERRORS):  # the index reports such an entry
                            if manifest := decode_details(item.value).manifest:
                                digests.update(digests_of(manifest.chunks))
            if digests:
                survey = await self.survey(digests)
                if not all(survey.holders.values()):
                    await self._drop_deleted(survey, GROUPS)
                for digest, holders in survey.holders.items():
                    tally = self._tallies[GROUPS[digest[0] // _FOLDERS_AT_ONCE]]
                    tally.placements[holders] += 1
                    tally.responded &= survey.responded
                    tally.is_complete &= survey.is_complete
                    tally.local_chunks += self._members.own in holders
                    if len(holders) < self._replicas.copies:
                        self._recount_s, self._recount_ns = RECOUNT_S, 0
            self._revision, self._counted_ns = revision, self._clock.monotonic_ns()
            return True

    async def _drop_deleted(self, survey: Survey, groups: Iterable[range]) -> None:
        """Remove the chunks of objects that were deleted, and perhaps freed, during a survey."""
        await self._indexer.wait_for_revision(self._copy.revision)
        unindexed = self.unindexed_chunks()
        for group in groups:
            if surveyed := {digest for digest in survey.holders if digest[0] in group}:
                for digest in surveyed - await self.used_chunks(group, unindexed):
                    del survey.holders[digest]
        if lost := [digest for digest, holders in survey.holders.items() if not holders]:
            survey.holders.update((await self.survey(lost)).holders)  # it may have been uploaded again

    # Finding copies

    def unindexed_chunks(self) -> set[bytes]:
        """Return the chunks of set-aside and conflicting objects, and of the old copy of a moved store."""
        lists = self._copy.range(OLD_CHUNKS, end_of(OLD_CHUNKS))
        old_chunks = {digest for _, item in lists for digest in digests_of(item.value)}
        return set_aside_chunks(self._copy) | conflicting_chunks(self._copy) | old_chunks

    async def used_chunks(self, group: range, unindexed: Collection[bytes]) -> set[bytes]:
        """Return the chunks of a group that objects refer to. Raises `StorageError`."""
        used = await self._indexer.call(partial(EntryIndex.used_chunks, folders=group))
        return used | {digest for digest in unindexed if digest[0] in group}

    async def survey(
        self, chunks: Collection[bytes], *, local: set[bytes] | None = None, claim: bool = False
    ) -> Survey:
        """Query the responding members for their copies of some chunks. Raises `StorageError`.

        `local` are this member's intact chunks, if they are known. With `claim`, no member removes a copy
        for a day.
        """
        digests, disk = sorted(chunks), self._replicas.disk
        expected = self._members.possible_holders()
        if local is None:
            local = await (disk.claim if claim else disk.has)(digests)
        present = {self._members.own: local}

        async def query(member: ChunkHolder) -> None:
            with suppress(MemberUnavailableError):  # the member now counts as away
                present[member.name] = await (member.claim if claim else member.has)(digests)

        if digests:
            await asyncio.gather(*map(query, self._members.responding()))
        else:
            present |= {member.name: set() for member in self._members.responding()}
        holders = {
            digest: frozenset(name for name, stored in present.items() if digest in stored)
            for digest in digests
        }
        return Survey(holders, frozenset(present), is_complete=expected <= present.keys())

    # Results

    def _placements(self) -> Counter[Holders]:
        """Return the placements, without the members that have left or stopped responding since the count."""
        available, total = self._members.available(), Counter[Holders]()
        for tally in self._tallies.values():
            for holders, chunks in tally.placements.items():
                total[holders & available] += chunks
        return total

    def _missing(self, placements: Counter[Holders]) -> int:
        copies = self._replicas.copies
        return sum(
            max(0, copies - len(holders)) * chunks for holders, chunks in placements.items() if holders
        )

    def incomplete_groups(self) -> list[range]:
        """Return the groups in which a chunk has too few copies."""
        available, copies = self._members.available(), self._replicas.copies
        return [
            group
            for group, tally in self._tallies.items()
            if any(len(holders & available) < copies for holders in tally.placements)
        ]

    def _conclusive_tallies(self) -> list[_Tally]:
        """Return the tallies that include every member that may still have a chunk."""
        expected = self._members.possible_holders()
        return [
            tally for tally in self._tallies.values() if tally.is_complete and expected <= tally.responded
        ]

    @property
    def lost(self) -> int:
        """The number of chunks that no member has."""
        return sum(tally.placements[frozenset()] for tally in self._conclusive_tallies())

    @property
    def local_chunks(self) -> int:
        """The number of chunks on this member's disk."""
        return sum(tally.local_chunks for tally in self._tallies.values())

    def result(self) -> CopyCount | None:
        """Return the count without any I/O, or None if it is incomplete or outdated."""
        if len(self._tallies) < len(GROUPS):
            return None
        if self._clock.monotonic_ns() - self._counted_ns > OUTDATED_S * NS_PER_S:
            return None
        placements = self._placements()
        missing = self._missing(placements)
        # A chunk whose last holder fails can no longer be repaired, which is not progress.
        absent = missing + self._replicas.copies * placements[frozenset()]
        self._missing_max = max(self._missing_max, absent) if missing else 0
        return CopyCount(
            copies=self._replicas.copies,
            placements=tuple(sorted((tuple(sorted(names)), chunks) for names, chunks in placements.items())),
            missing=missing,
            repaired=max(0, self._missing_max - absent),
            is_late=self._clock.monotonic_ns() - self._counted_ns > LATE_S * NS_PER_S,
        )

    def lost_keys(self) -> tuple[str, ...]:
        """Return the keys of the first objects that have a lost chunk."""
        keys = {key for tally in self._conclusive_tallies() for key in tally.lost_keys}
        return tuple(sorted(keys)[:LOST_NAMES_MAX])


def _keys_using(digests: Iterable[bytes], index: EntryIndex) -> list[str]:
    return sorted({key for digest in digests for key in index.keys_using_chunk(digest)})[:LOST_NAMES_MAX]
