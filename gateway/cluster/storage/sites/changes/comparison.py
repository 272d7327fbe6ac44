"""Finds the keys that another site does not have as this one does, by digests of ranges.

A range of keys, by their hashes, is asked for with the digest of all versions in it. Where the other site has
the same digest it has the same. Small ranges that differ are listed, large ones are asked for in parts.
"""

from __future__ import annotations

import asyncio
import hashlib
from bisect import bisect_left
from collections.abc import Iterable, Sequence
from typing import ClassVar, Final

import msgspec

from gateway.cluster.storage.sites.changes.records import Version
from gateway.cluster.storage.sites.ports import SiteLines, SiteRequest
from gateway.core.errors import GatewayError

HASH_BYTES: Final = 7
END: Final = 1 << 8 * HASH_BYTES
PARTS: Final = 16  # of a range
LEVELS_MAX: Final = 2 * HASH_BYTES
LISTED_MAX: Final = 24  # versions in a range: more are asked for in parts
RANGES_MAX: Final = 2048  # in one question
WITHIN_S: Final = 30.0
_STEP: Final = 2000  # versions hashed before others have their turn
_encode: Final = msgspec.msgpack.Encoder(order="sorted").encode


class Range(msgspec.Struct, frozen=True, array_like=True):
    """All hashes are range 0 of level 0; each range has 16 parts in the next level."""

    level: int
    number: int
    digest: int = 0

    def bounds(self) -> tuple[int, int]:
        """The first hash, and the one behind the last."""
        width = END >> 4 * self.level
        return self.number * width, (self.number + 1) * width


class Found(msgspec.Struct, frozen=True, array_like=True):
    """For each range: whether it is the same; the hashes of its keys and versions where these are few."""

    ranges: tuple[bytes | bool, ...]


class Compare(SiteRequest, frozen=True, array_like=True):
    """Which of these ranges are the same there."""

    answer: ClassVar = Found
    ranges: tuple[Range, ...]
    is_first: bool = False


class Sums:
    """All versions that two sites share, as one of them has them."""

    def __init__(self) -> None:
        self._items: list[tuple[int, int, bytes]] = []

    async def add(self, versions: Iterable[tuple[bytes, Version]]) -> None:
        """Each key with its version."""
        for number, (key, version) in enumerate(versions, 1):
            self._items.append((_hash(key), _hash(key + b"\x00" + _version(version)), key))
            if number % _STEP == 0:
                await asyncio.sleep(0)
        self._items.sort()

    def _within(self, one: Range) -> Sequence[tuple[int, int, bytes]]:
        first, end = one.bounds()
        return self._items[bisect_left(self._items, (first,)) : bisect_left(self._items, (end,))]

    def answer(self, compare: Compare) -> Found:
        """To the other site. Raises `GatewayError`."""
        if len(compare.ranges) > RANGES_MAX:
            raise GatewayError(f"found {len(compare.ranges)} ranges, expected at most {RANGES_MAX}")
        found: list[bytes | bool] = []
        for one in compare.ranges:
            if not 0 <= one.level <= LEVELS_MAX:
                raise GatewayError(f"found a range of level {one.level}, expected 0 to {LEVELS_MAX}")
            items = self._within(one)
            if _digest(items) == one.digest:
                found.append(True)
            elif len(items) > LISTED_MAX:
                found.append(False)
            else:
                listed = [number.to_bytes(HASH_BYTES, "big") for item in items for number in item[:2]]
                found.append(b"".join(listed))
        return Found(tuple(found))

    def begin(self) -> list[Range]:
        """What to ask first."""
        return self._split(Range(0, 0))

    def _split(self, whole: Range) -> list[Range]:
        """Parts of a range in which there is anything here."""
        numbers = range(whole.number * PARTS, (whole.number + 1) * PARTS)
        parts = [(part := Range(whole.level + 1, number), self._within(part)) for number in numbers]
        return [Range(part.level, part.number, _digest(items)) for part, items in parts if items]

    def judge(self, asked: Sequence[Range], found: Found) -> tuple[list[Range], dict[bytes, bool]]:
        """What to ask next, and the keys that differ: whether the other site has another version of them."""
        again, differing = list[Range](), dict[bytes, bool]()
        for one, listed in zip(asked, found.ranges, strict=True):
            if listed is False:
                again += self._split(one)
            elif listed is not True:
                numbers = [
                    int.from_bytes(listed[at : at + HASH_BYTES], "big")
                    for at in range(0, len(listed), HASH_BYTES)
                ]
                theirs = dict(zip(numbers[::2], numbers[1::2], strict=False))
                for key_hash, version_hash, key in self._within(one):
                    if theirs.get(key_hash) != version_hash:
                        differing[key] = key_hash in theirs
        return again, differing


async def differences(
    lines: SiteLines, site: str, versions: Iterable[tuple[bytes, Version]]
) -> dict[bytes, bool]:
    """The keys whose versions a site lacks, and whether it has another version of each."""
    sums, differing = Sums(), dict[bytes, bool]()
    await sums.add(versions)
    asked, is_first = sums.begin(), True
    while asked:
        some, asked = asked[:RANGES_MAX], asked[RANGES_MAX:]
        found = await lines.ask(site, Compare(tuple(some), is_first), within_s=WITHIN_S)
        is_first = False
        again, more = sums.judge(some, found)
        asked += again
        differing |= more
    return differing


def _hash(data: bytes) -> int:
    return int.from_bytes(hashlib.blake2b(data, digest_size=HASH_BYTES).digest(), "big")


def _version(version: Version) -> bytes:
    return _encode((version.seen, version.paths))


def _digest(items: Iterable[tuple[int, int, bytes]]) -> int:
    found = 0
    for item in items:
        found ^= item[1]
    return found
