"""Find the keys whose versions differ at another site, by comparing the digests of ranges.

Each request names ranges of key hashes, with the digest of all versions in each. Equal digests mean equal
versions. A small range that differs is listed in the response, and a large one is split and compared again.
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
PARTS: Final = 16  # subranges per range
LEVELS_MAX: Final = 2 * HASH_BYTES
LISTED_MAX: Final = 24  # a range with more versions is split instead of listed
RANGES_MAX: Final = 2048  # maximum number of ranges per request
REQUEST_TIMEOUT_S: Final = 30.0
_STEP: Final = 2000  # versions to hash before yielding to other tasks
_encode: Final = msgspec.msgpack.Encoder(order="sorted").encode


class Range(msgspec.Struct, frozen=True, array_like=True):
    """A range of key hashes.

    Range 0 of level 0 covers all hashes, and each range has 16 subranges on the next level.
    """

    level: int
    number: int
    digest: int = 0

    def bounds(self) -> tuple[int, int]:
        """Return the first hash in the range and its exclusive end."""
        width = END >> 4 * self.level
        return self.number * width, (self.number + 1) * width


class CompareResponse(msgspec.Struct, frozen=True, array_like=True):
    """The response to `Compare`, with one item per range.

    An item is True if the range is equal, False if it differs and is large, and otherwise the hashes of its
    keys and versions.
    """

    ranges: tuple[bytes | bool, ...]


class Compare(SiteRequest, frozen=True, array_like=True):
    """A request to compare these ranges with the receiving site's."""

    answer: ClassVar = CompareResponse
    ranges: tuple[Range, ...]
    is_first: bool = False


class VersionHashes:
    """One site's hashes of all the versions that two sites share."""

    def __init__(self) -> None:
        self._items: list[tuple[int, int, bytes]] = []

    async def add(self, versions: Iterable[tuple[bytes, Version]]) -> None:
        """Hash and add pairs of a key and its version."""
        for number, (key, version) in enumerate(versions, 1):
            self._items.append((_hash(key), _hash(key + b"\x00" + _version(version)), key))
            if number % _STEP == 0:
                await asyncio.sleep(0)
        self._items.sort()

    def _within(self, hash_range: Range) -> Sequence[tuple[int, int, bytes]]:
        first, end = hash_range.bounds()
        return self._items[bisect_left(self._items, (first,)) : bisect_left(self._items, (end,))]

    def respond(self, compare: Compare) -> CompareResponse:
        """Return the response to another site's `Compare` request. Raises `GatewayError`."""
        if len(compare.ranges) > RANGES_MAX:
            raise GatewayError(f"found {len(compare.ranges)} ranges, expected at most {RANGES_MAX}")
        results: list[bytes | bool] = []
        for hash_range in compare.ranges:
            if not 0 <= hash_range.level <= LEVELS_MAX:
                raise GatewayError(f"found a range of level {hash_range.level}, expected 0 to {LEVELS_MAX}")
            items = self._within(hash_range)
            if _digest(items) == hash_range.digest:
                results.append(True)
            elif len(items) > LISTED_MAX:
                results.append(False)
            else:
                listed = [number.to_bytes(HASH_BYTES, "big") for item in items for number in item[:2]]
                results.append(b"".join(listed))
        return CompareResponse(tuple(results))

    def initial_ranges(self) -> list[Range]:
        """Return the ranges for the first request."""
        return self._split(Range(0, 0))

    def _split(self, parent: Range) -> list[Range]:
        """Return the subranges of a range that contain any local key."""
        numbers = range(parent.number * PARTS, (parent.number + 1) * PARTS)
        parts = [(part := Range(parent.level + 1, number), self._within(part)) for number in numbers]
        return [Range(part.level, part.number, _digest(items)) for part, items in parts if items]

    def evaluate(
        self, requested: Sequence[Range], response: CompareResponse
    ) -> tuple[list[Range], dict[bytes, bool]]:
        """Evaluate a response, and return the ranges to compare next and the keys that differ.

        Each key maps to whether the other site has a different version of it, rather than none.
        """
        next_ranges, differing = list[Range](), dict[bytes, bool]()
        for hash_range, listed in zip(requested, response.ranges, strict=True):
            if listed is False:
                next_ranges += self._split(hash_range)
            elif listed is not True:
                numbers = [
                    int.from_bytes(listed[at : at + HASH_BYTES], "big")
                    for at in range(0, len(listed), HASH_BYTES)
                ]
                remote_hashes = dict(zip(numbers[::2], numbers[1::2], strict=False))
                for key_hash, version_hash, key in self._within(hash_range):
                    if remote_hashes.get(key_hash) != version_hash:
                        differing[key] = key_hash in remote_hashes
        return next_ranges, differing


async def differences(
    lines: SiteLines, site: str, versions: Iterable[tuple[bytes, Version]]
) -> dict[bytes, bool]:
    """Return the keys whose versions a site lacks, each mapped to whether the site has a
    different version.
    """
    sums, differing = VersionHashes(), dict[bytes, bool]()
    await sums.add(versions)
    pending, is_first = sums.initial_ranges(), True
    while pending:
        batch, pending = pending[:RANGES_MAX], pending[RANGES_MAX:]
        response = await lines.request(site, Compare(tuple(batch), is_first), within_s=REQUEST_TIMEOUT_S)
        is_first = False
        next_ranges, more = sums.evaluate(batch, response)
        pending += next_ranges
        differing |= more
    return differing


def _hash(data: bytes) -> int:
    return int.from_bytes(hashlib.blake2b(data, digest_size=HASH_BYTES).digest(), "big")


def _version(version: Version) -> bytes:
    return _encode((version.seen, version.paths))


def _digest(items: Iterable[tuple[int, int, bytes]]) -> int:
    digest = 0
    for item in items:
        digest ^= item[1]
    return digest
