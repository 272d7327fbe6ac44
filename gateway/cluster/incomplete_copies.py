"""Reads at a member of keys whose copy is evicted or paused. They ask the site agent for the keys."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.keyvalue.evicted_copies import PREFIXES, PREFIXES_END, WANTED, evicted_prefixes
from gateway.cluster.keyvalue.paused_rules import PAUSED, READS, Counts, PausedKeys
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.server.member import Member
from gateway.cluster.wire.commands import Put

REQUEST_INTERVAL_NS: Final = 10_000_000_000  # between requests to resume a copy; also their timeout
GUARDS_MAX: Final = 10_000


def evicted_in(store: Store, first: bytes, end: bytes) -> dict[bytes, str]:
    """As `evicted_prefixes`, for a member's store."""
    return evicted_prefixes(store.range(PREFIXES, PREFIXES_END, limit=GUARDS_MAX), first, end)


def missing_copy_error(member: Member, first: bytes, end: bytes = b"", *, now_ns: int) -> str:
    """Request the evicted copies of some keys. Return an error message if there are any, otherwise ""."""
    evicted = evicted_in(member.store, first, end)
    for prefix in evicted:
        _request(member, Put(WANTED + prefix, b""), now_ns)
    return "; ".join(
        f"{prefix.decode()}*: {text}. It is being fetched: try again" for prefix, text in evicted.items()
    )


def incomplete_copy_error(member: Member, first: bytes, end: bytes, *, now_ns: int) -> str:
    """As `missing_copy_error`, but also for paused copies, for which the request is a counted read."""
    error = ""
    for site, match in PausedKeys(member.store.get).rules().covering(first, end):
        counts = msgspec.msgpack.encode(Counts(str(now_ns // REQUEST_INTERVAL_NS), {match: 1}))
        _request(member, Put(READS + f"{member.node}/{match}".encode(), counts), now_ns)
        error = f"a policy at {site} has paused this site's copy of {match}, which may be out of date"
    return missing_copy_error(member, first, end, now_ns=now_ns) or error


def was_incomplete(store: Store, first: bytes, end: bytes, revision: int) -> bool:
    """Return whether the copy of some keys may have been paused or evicted at a revision."""
    if evicted_in(store, first, end) or PausedKeys(store.get).rules().covering(first, end):
        return True
    changes = store.changes_after(revision)
    return changes is None or any(
        change.key == PAUSED or (change.item is None and change.key.startswith(PREFIXES))
        for change in changes
    )


def _request(member: Member, put: Put, now_ns: int) -> None:
    """Store a request unless it is pending. If it is lost, the client's retry stores another."""
    if (item := member.store.get(put.key)) is None or item.value != put.value:
        member.submit(put, lambda _response: None, now_ns, until_ns=now_ns + REQUEST_INTERVAL_NS)
