"""Replicate chunks to the configured number of members."""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import Final, TypeAlias

from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL, REASON_UNAVAILABLE
from gateway.cluster.storage.objects.disk import ChunkDisk
from gateway.cluster.storage.objects.members import ChunkHolder, Members, MemberUnavailableError, rank
from gateway.core.errors import GatewayError, StorageError, StorageFull

_log = logging.getLogger("gateway.storage")

Holder: TypeAlias = ChunkDisk | ChunkHolder


class Replicas:
    """Stores and reads the copies of chunks, preferring this member's disk to the other members."""

    def __init__(self, disk: ChunkDisk, members: Members, *, copies: int, copies_min: int) -> None:
        """Create the replica set.

        `copies` is the number of disks that store each chunk. `copies_min` copies suffice if no more members
        are reachable.
        """
        self.disk: Final = disk
        self.members: Final = members
        self.copies = copies
        self.copies_min = min(copies_min, copies)
        self.has_failed_download = False  # a download has not found a chunk; `Census` resets this

    async def keep(self, digest: bytes, data: bytes) -> list[Holder]:
        """Sync the chunk to `copies` disks, and return them. Raises `Failure`."""
        return await self._replicate(digest, data, self._targets_without((), digest), held=0)

    async def discard(self, digest: bytes, holders: Sequence[Holder]) -> None:
        """Undo a `keep` that returned `holders`. The sweep removes a copy that cannot be discarded now."""
        for holder in holders:
            if isinstance(holder, ChunkDisk) or holder in self.members.rank_for_chunk(digest):
                try:
                    await holder.discard(digest)
                except GatewayError as error:
                    _log.info(
                        "cannot discard an unused chunk now; it will be removed later",
                        extra={"reason": str(error)},
                    )

    async def _replicate(
        self, digest: bytes, data: bytes, targets: Sequence[Holder], *, held: int, copies: int = 0
    ) -> list[Holder]:
        """Copy a chunk to `targets` until there are enough copies, and return the new holders.

        `held` is the number of disks that already have the chunk, and are not leaving. `copies` replaces both
        configured numbers.
        """
        copies, copies_min, had_copy = copies or self.copies, copies or self.copies_min, held > 0
        waiting, errors = list(targets), list[Exception]()
        holders: list[Holder] = []
        while held < copies and waiting:
            batch = waiting[: copies - held]
            del waiting[: len(batch)]
            results = await asyncio.gather(
                *[target.keep(digest, data) for target in batch], return_exceptions=True
            )
            for target, result in zip(batch, results, strict=True):
                if isinstance(result, GatewayError):
                    errors.append(result)
                elif isinstance(result, BaseException):
                    raise result
                else:
                    held += 1
                    holders.append(target)
        if not had_copy and all(map(self._is_leaving, holders)):
            held = 0
        if held < copies_min:
            is_full = any(isinstance(error, StorageFull) for error in errors)
            reasons = "; ".join(map(str, errors)) or self._no_peers_reason()
            text = f"the chunk is stored on only {held} of the required {copies_min} members: {reasons}"
            raise Failure(REASON_FULL if is_full else REASON_UNAVAILABLE, text)
        return holders

    def _no_peers_reason(self) -> str:
        if self.members.leaving():
            return "no other member is reachable and stays in the cluster"
        if self.members.others():
            return "no other member is reachable"
        return (
            "no other member has joined. Every member must be able to reach the `storage: {listen: …}` "
            "address of every other"
        )

    async def read(self, digest: bytes) -> bytes | None:
        """Return a chunk from any member, or None if no reachable member has an intact copy.

        A damaged local copy is repaired if the disk allows it.
        """
        data = await self.disk.read(digest)
        if data is None:
            data = await self._fetch(digest)
            if data is not None and digest in self.disk.damaged:
                try:
                    await self.disk.keep(digest, data)
                except StorageError as error:
                    _log.warning("cannot repair a damaged chunk", extra={"reason": str(error)})
        return data

    async def stored_digests(self, first_byte: int, /) -> list[bytes]:
        """As `Scrubbed.stored_digests`."""
        folders = range(first_byte, first_byte + 1)
        return sorted(await self.disk.reader.run(lambda: self.disk.files.digests(folders)))

    async def check_copy(self, digest: bytes, /) -> int:
        """As `Scrubbed.check_copy`."""
        data = await self.disk.read(digest)
        if data is None and digest in self.disk.damaged and (data := await self._fetch(digest)) is not None:
            await self.disk.keep(digest, data)  # if this fails, the scrub is repeated sooner
        return len(data or b"")

    async def hash_into(self, object_hash: hashlib._Hash, digest: bytes, *, is_checked: bool) -> int:
        """Feed a chunk into an object's hash and return the chunk's size.

        Raises `Failure` if no member has it.

        `is_checked` verifies the chunk's own digest. Without it, damage still shows in the object's hash.
        """

        def add() -> int:
            data = self.disk.files.read(digest, checked=False)
            object_hash.update(data or b"")
            return len(data or b"")

        if not is_checked and (size := await self.disk.reader.run(add)):
            return size
        data = await self.read(digest)
        if data is None:
            raise Failure(REASON_UNAVAILABLE, f"chunk {digest.hex()} is not on any reachable member")
        await self.disk.reader.run(lambda: object_hash.update(data))
        return len(data)

    async def add_copies(self, digest: bytes, holders: Collection[str], *, copies: int) -> int:
        """Copy a chunk that the members `holders` have, until `copies` members that stay have it.

        All members choose the same targets. Return the chunk's size. Raises `GatewayError`.
        """
        candidates = [target for target in self._targets_without((), digest) if not self._is_leaving(target)]
        targets = [target for target in candidates if self._name_of(target) not in holders]
        if not targets:
            raise GatewayError(self._no_peers_reason())
        targets.sort(key=lambda target: rank(digest, self._name_of(target)))
        data = await self.read(digest)
        if data is None:
            raise GatewayError(f"chunk {digest.hex()} is not intact on any reachable member")
        await self._replicate(digest, data, targets, held=len(candidates) - len(targets), copies=copies)
        return len(data)

    async def is_intact_on(self, digest: bytes, names: Collection[str], *, copies: int = 1) -> bool:
        """Return whether a chunk can be read back from `copies` of these members.

        Call this before any other copy is given up: a member lists a chunk until it notices the damage.
        """
        for holder in self._targets_without((), digest):
            if copies and self._name_of(holder) in names:
                with suppress(MemberUnavailableError):
                    copies -= await holder.read(digest) is not None
        return not copies

    async def _fetch(self, digest: bytes) -> bytes | None:
        for holder in self.members.rank_for_chunk(digest):
            try:
                data = await holder.read(digest)
            except GatewayError:  # the holder has marked itself as unreachable
                continue
            if data is not None:
                return data
        return None

    async def claim(self, digests: Sequence[bytes]) -> set[bytes]:
        """Ensure that the chunks are on `copies` disks and reserve them for a commit.

        Return those that no member has.

        Raises `Failure` if too few members are reachable.
        """
        holders = await self._claim_on_members(digests)
        staying = [holder for holder in holders if not self._is_leaving(holder)]
        missing: set[bytes] = set()
        for digest in dict.fromkeys(digests):
            current_holders = [holder for holder in staying if digest in holders[holder]]
            targets = self._targets_without(current_holders, digest)
            if len(current_holders) >= (self.copies if targets else self.copies_min):
                continue
            data = await self.read(digest)
            if data is None:
                missing.add(digest)
                continue
            await self._replicate(digest, data, targets, held=len(current_holders))
        return missing

    def _targets_without(self, current_holders: Sequence[Holder], digest: bytes) -> list[Holder]:
        """Return the disks that can take a copy, in order of preference. Leaving members come last."""
        targets: list[Holder] = [self.disk] if self.members.is_member else []
        targets += self.members.rank_for_chunk(digest)
        return sorted((target for target in targets if target not in current_holders), key=self._is_leaving)

    def _name_of(self, holder: Holder) -> str:
        return self.members.own if holder is self.disk else holder.name

    def _is_leaving(self, holder: Holder) -> bool:
        name = self._name_of(holder)
        return name in self.members.leaving() or not self.members.includes(name)

    async def _claim_on_members(self, digests: Sequence[bytes]) -> dict[Holder, set[bytes]]:
        """Claim the chunks on every reachable member, and return the digests that each member has."""
        targets: list[Holder] = [
            self.disk,
            *(member for member in self.members.others() if not member.is_away),
        ]
        results = await asyncio.gather(*[target.claim(digests) for target in targets], return_exceptions=True)
        holders: dict[Holder, set[bytes]] = {}
        for target, result in zip(targets, results, strict=True):
            if isinstance(result, set):
                holders[target] = result
            elif not isinstance(result, GatewayError):
                raise result
        return holders
