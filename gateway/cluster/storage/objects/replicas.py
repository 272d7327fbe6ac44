"""Chunks on the disks of as many members as the site wants."""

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
    """This member's disk first, then others."""

    def __init__(self, disk: ChunkDisk, members: Members, *, copies: int, copies_min: int) -> None:
        """`copies`: on how many disks each chunk is. `copies_min`: that many do where no more answer."""
        self.disk: Final = disk
        self.members: Final = members
        self.copies: Final = copies
        self.copies_min: Final = min(copies_min, copies)
        self.mended_count = 0

    async def keep(self, digest: bytes, data: bytes) -> list[Holder]:
        """Sync the chunk to `copies` disks, and return them. Raises `Failure`."""
        return await self._spread(digest, data, [self.disk, *self.members.ranked(digest)], held=0)

    async def discard(self, digest: bytes, holders: Sequence[Holder]) -> None:
        """Undo a `keep` that returned `holders`. The sweep removes a copy that cannot be discarded now."""
        for holder in holders:
            if isinstance(holder, ChunkDisk) or holder in self.members.ranked(digest):
                try:
                    await holder.discard(digest)
                except GatewayError as error:
                    _log.info("an unused chunk is removed later", extra={"reason": str(error)})

    async def _spread(
        self, digest: bytes, data: bytes, places: Sequence[Holder], *, held: int
    ) -> list[Holder]:
        """`places`: where the chunk is not yet; `held`: on how many disks it is."""
        waiting, faults = list(places), list[Exception]()
        holders: list[Holder] = []
        while held < self.copies and waiting:
            some = waiting[: self.copies - held]
            del waiting[: len(some)]
            found = await asyncio.gather(*[one.keep(digest, data) for one in some], return_exceptions=True)
            for place, result in zip(some, found, strict=True):
                if isinstance(result, GatewayError):
                    faults.append(result)
                elif isinstance(result, BaseException):
                    raise result
                else:
                    held += 1
                    holders.append(place)
        if held < self.copies_min:
            is_full = any(isinstance(fault, StorageFull) for fault in faults)
            reasons = "; ".join(map(str, faults)) or self._why_alone()
            text = f"{held} of {self.copies_min} members have the chunk: {reasons}"
            raise Failure(REASON_FULL if is_full else REASON_UNAVAILABLE, text)
        return holders

    def _why_alone(self) -> str:
        if self.members.others():
            return "no other one answers"
        return "no other one has joined. All must reach the address in `storage: {listen: …}` of each"

    async def read(self, digest: bytes) -> bytes | None:
        """A good chunk, wherever it is; None where no member that answers has it.

        One that is damaged here is mended.
        """
        data = await self.disk.read(digest)
        if data is None:
            data = await self._fetch(digest)
            if data is not None and digest in self.disk.damaged:
                self.disk.damaged.discard(digest)  # others may read it at the same time: it is mended once
                await self.disk.keep(digest, data)
                self.mended_count += 1
        return data

    async def hash_into(self, whole: hashlib._Hash, digest: bytes, *, is_checked: bool) -> int:
        """Add a chunk to the hash of an object; its size. Raises `Failure` where it is nowhere.

        `is_checked`: whether the chunk has to be good for sure. The hash of the object tells that too.
        """

        def add() -> int:
            data = self.disk.files.read(digest, checked=False)
            whole.update(data or b"")
            return len(data or b"")

        if not is_checked and (size := await self.disk.reader.run(add)):
            return size
        data = await self.read(digest)
        if data is None:
            raise Failure(REASON_UNAVAILABLE, f"no member that answers has the chunk {digest.hex()}")
        await self.disk.reader.run(lambda: whole.update(data))
        return len(data)

    async def bring(self, digest: bytes) -> None:
        """Have a chunk here that others have. Raises `StorageError`."""
        data = await self._fetch(digest)
        if data is not None:
            await self.disk.keep(digest, data)

    async def _fetch(self, digest: bytes) -> bytes | None:
        for holder in self.members.ranked(digest):
            try:
                data = await holder.read(digest)
            except GatewayError:  # it is noted as away
                continue
            if data is not None:
                return data
        return None

    async def claim(self, digests: Sequence[bytes]) -> set[bytes]:
        """Have these chunks on `copies` disks, and kept there for an object to come; those that are nowhere.

        Raises `Failure` where too few members answer.
        """
        holders = await self._claimed(digests)
        missing: set[bytes] = set()
        for digest in dict.fromkeys(digests):
            held = [holder for holder, found in holders.items() if digest in found]
            places = self._places_without(held, digest)
            if len(held) >= (self.copies if places else self.copies_min):
                continue
            data = await self.read(digest)
            if data is None:
                missing.add(digest)
                continue
            await self._spread(digest, data, places, held=len(held))
        return missing

    def _places_without(self, held: Sequence[Holder], digest: bytes) -> list[Holder]:
        places: list[Holder] = [self.disk]
        places += self.members.ranked(digest)
        return [place for place in places if place not in held]

    async def _claimed(self, digests: Sequence[bytes]) -> dict[Holder, set[bytes]]:
        """Who of those that answer has which of them, and keeps it."""
        places: list[Holder] = [self.disk, *(one for one in self.members.others() if not one.is_away)]
        found = await asyncio.gather(*[one.claim(digests) for one in places], return_exceptions=True)
        holders: dict[Holder, set[bytes]] = {}
        for place, result in zip(places, found, strict=True):
            if isinstance(result, set):
                holders[place] = result
            elif not isinstance(result, GatewayError):
                raise result
        return holders
