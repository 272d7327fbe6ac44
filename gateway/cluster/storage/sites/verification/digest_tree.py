"""A tree of digests over ranges of key hashes, by which two sites find their differences with little traffic.

Nodes are numbered as in a heap: the root is 1, and the children of `n` are `16 * n` to `16 * n + 15`. The
digest of a node is the sum of the digests of its keys, so it does not depend on their order.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from gateway.cluster.storage.entries import Details
from gateway.cluster.storage.sites.verification.messages import Fingerprint

ROOT: Final = 1
DEPTH: Final = 4  # a million keys give about 15 in each leaf
# replaces the digest of a node with an unreadable object; always counts as different
DAMAGED: Final = b"damaged"
_BITS: Final = 4  # bits of a key's hash per level
_FIRST_LEAF: Final = ROOT << _BITS * DEPTH
_DIGEST_BYTES: Final = 16
_MASK: Final = (1 << 8 * _DIGEST_BYTES) - 1
_encode: Final = msgspec.msgpack.Encoder(order="sorted").encode


def fingerprint_of(value: bytes, details: Details | None) -> Fingerprint:
    """Return the digests of what clients read. Who wrote a key, and when, is not compared."""
    if details is None:
        return Fingerprint(_hash(b"v" + value), b"")
    content = b"v" + value if details.manifest is None else b"o" + _encode(details.manifest)
    has_labels = details.labels or details.content_type
    labels = _hash(_encode((details.content_type, details.labels))) if has_labels else b""
    return Fingerprint(_hash(content), labels)


class DigestTree:
    """The digest tree of one rule's keys at one site."""

    def __init__(self) -> None:
        self._sums: Final[dict[int, int]] = {}
        self._keys: Final[dict[int, list[bytes]]] = {}
        self._damaged: Final[set[int]] = set()  # nodes that contain a damaged key

    def add(self, key: bytes, fingerprint: Fingerprint) -> None:
        """Add a key's digest to its leaf and to all nodes above it."""
        key_hash = _hash(key)
        digest = int.from_bytes(_hash(key_hash + fingerprint.value + fingerprint.labels))
        node, sums = _FIRST_LEAF + int.from_bytes(key_hash) % _FIRST_LEAF, self._sums
        self._keys.setdefault(node, []).append(key)
        while node:
            sums[node] = sums.get(node, 0) + digest
            if fingerprint.is_damaged:
                self._damaged.add(node)
            node >>= _BITS

    def digest(self, node: int = ROOT) -> bytes:
        """Return the digest of a node, which is empty if the node has no keys, or `DAMAGED`."""
        if node in self._damaged:
            return DAMAGED
        total = self._sums.get(node)
        return b"" if total is None else (total & _MASK).to_bytes(_DIGEST_BYTES)

    def children(self, nodes: Iterable[int]) -> dict[int, bytes]:
        """Return the digests of those children of the nodes that have keys."""
        numbers = (child for node in nodes for child in range(node << _BITS, node + 1 << _BITS))
        return {child: self.digest(child) for child in numbers if child in self._sums}

    def keys(self, leaves: Iterable[int]) -> Iterator[bytes]:
        """Yield the keys in these leaves."""
        for leaf in leaves:
            yield from self._keys.get(leaf, ())


def _hash(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=_DIGEST_BYTES).digest()
