"""Replicate chunks to the configured number of members."""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Sequence
from typing import Final, TypeAlias

from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated.error_pb2 import REASON_FULL, REASON_UNAVAILABLE
from gateway.cluster.storage.objects.disk import ChunkDisk
from gateway.cluster.storage.objects.members import ChunkHolder, Members
from gateway.core.errors import GatewayError, StorageFull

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
        self.copies: Final = copies
        self.copies_min: Final = min(copies_min, copies)
        self.repaired_count = 0

    async def keep(self, digest: bytes, data: bytes) -> list[Holder]:
        """Sync the chunk to `copies` disks, and return them. Raises `Failure`."""
        return await self._replicate(digest, data, [self.disk, *self.members.rank_for_chunk(digest)], held=0)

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
        self, digest: bytes, data: bytes, targets: Sequence[Holder], *, held: int
    ) -> list[Holder]:
        """Copy a chunk to `targets` until there are enough copies, and return the new holders.

        `held` is the number of disks that already have the chunk.
        """
        waiting, errors = list(targets), list[Exception]()
        holders: list[Holder] = []
        while held < self.copies and waiting:
            batch = waiting[: self.copies - held]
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
        if held < self.copies_min:
            is_full = any(isinstance(error, StorageFull) for error in errors)
            reasons = "; ".join(map(str, errors)) or self._no_peers_reason()
            text = f"the chunk is stored on only {held} of the required {self.copies_min} members: {reasons}"
            raise Failure(REASON_FULL if is_full else REASON_UNAVAILABLE, text)
        return holders

    def _no_peers_reason(self) -> str:
        if self.members.others():
            return "no other member is reachable"
        return (
            "no other member has joined. Every member must be able to reach the `storage: {listen: …}` "
            "address of every other"
        )

    async def read(self, digest: bytes) -> bytes | None:
        """Return a chunk from any member, or None if no reachable member has an intact copy.

        A damaged local copy is repaired.
        """
        data = await self.disk.read(digest)
        if data is None:
            data = await self._fetch(digest)
            if data is not None and digest in self.disk.damaged:
                # cleared first, so that concurrent readers do not repair it again
                self.disk.damaged.discard(digest)
                await self.disk.keep(digest, data)
                self.repaired_count += 1
        return data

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

    async def copy_to_local(self, digest: bytes) -> None:
        """Copy a chunk from another member to the local disk. Raises `StorageError`."""
        data = await self._fetch(digest)
        if data is not None:
            await self.disk.keep(digest, data)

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
        missing: set[bytes] = set()
        for digest in dict.fromkeys(digests):
            current_holders = [holder for holder, present in holders.items() if digest in present]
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
        targets: list[Holder] = [self.disk]
        targets += self.members.rank_for_chunk(digest)
        return [target for target in targets if target not in current_holders]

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
