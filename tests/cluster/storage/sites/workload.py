"""The workload of simulated clients: keys, files and objects whose values suit the merge rule."""

from __future__ import annotations

import hashlib
import json
from typing import Final

import msgspec

from gateway.cluster.storage.entries import DETAILS, Details, LabelValue, Manifest, object_line
from gateway.cluster.wire.commands import Delete, Put, Transaction
from gateway.cluster.wire.files import FileReference
from tests.cluster.storage.sites.combinations import LABEL, SITES, Kind
from tests.cluster.storage.sites.plant import PlantSite

# A private sum includes one of these. All other additions are distinct, smaller powers of two.
_PRIVATE_SUMS: Final = dict(zip(SITES, (7_654_321, 6_543_217, 5_432_176), strict=True))
_SUM_LIMIT: Final = 10**12


def markers_of(site: str) -> list[bytes]:
    """Return the byte strings that identify a site's private data, in text or MessagePack."""
    number = _PRIVATE_SUMS[site] * _SUM_LIMIT
    return [f"secret-{site}".encode(), b"%d" % _PRIVATE_SUMS[site], b"\xcf" + number.to_bytes(8, "big")[:3]]


def next_value(merge: str, before: bytes | None, *, number: int, site: str, is_private: bool) -> bytes:
    """Return a value that no other write has, as an edit of `before` without its private parts."""
    token = f"secret-{site}-{number}" if is_private else f"{site}-{number}"
    if merge == "sum":
        total = json.loads(before or b"0") % _SUM_LIMIT + 2**number
        return b"%d" % (total + is_private * _PRIVATE_SUMS[site] * _SUM_LIMIT)
    if merge == "set":
        members = [member for member in json.loads(before or b"[]") if "secret" not in member]
        return json.dumps([*members[-2:], token]).encode()
    if merge == "fields":
        fields = {name: text for name, text in json.loads(before or b"{}").items() if "secret" not in text}
        return json.dumps({**fields, "abc"[number % 3]: token}).encode()
    return token.encode()


async def writing(site: PlantSite, kind: Kind, key: bytes, content: bytes, label: str = "") -> Transaction:
    """Store the content of a file or object, and return the transaction that writes the key."""
    if kind is Kind.FILE:
        reference = FileReference(site.contents.add_file(content), len(content))
        return Transaction((), (Put(key, reference.line().encode()),))
    value, manifest = content, None
    if kind is Kind.OBJECT:
        digest = hashlib.sha256(content).digest()
        await site.contents.keep(digest, content)
        manifest = Manifest(len(content), digest, digest)
        value = object_line(manifest, "")
    labels: dict[str, LabelValue] = {LABEL: label} if label else {}
    details = Details(labels=labels, written_ms=site.clock.wall_ns() // 10**6, manifest=manifest)
    return Transaction((), (Put(key, value), Put(DETAILS + key, msgspec.msgpack.encode(details))))


def deleting(key: bytes) -> Transaction:
    """Return the transaction that deletes a key with its labels."""
    return Transaction((), (Delete(key), Delete(DETAILS + key)))
