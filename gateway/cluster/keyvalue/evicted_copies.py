"""Keys whose local copy this site has evicted. They still exist at other sites.

A guard on their prefix marks them. A client that needs them puts a request in the store, and the site agent
fetches them and removes the guard.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.cluster.keyvalue.guards import guard_of_prefix
from gateway.cluster.wire.changes import Change, Item, end_of

COPIES: Final = b"\x00sites/copies/given up"  # the agent's record of which copies are evicted
WANTED: Final = b"\x00sites/copies/wanted/"  # followed by a prefix: a client needs these keys at this site
# followed by a prefix: the policy says that these keys are not needed here
NEEDLESS: Final = b"\x00sites/copies/needless/"
EVICTED: Final = b"this site has given up its copy"  # start of the guard text of an evicted prefix
PREFIXES: Final = guard_of_prefix(b"")
PREFIXES_END: Final = end_of(PREFIXES)


def evicted_prefixes(
    guards: Iterable[tuple[bytes, Item]], first: bytes, end: bytes = b""
) -> dict[bytes, str]:
    """Return the evicted prefixes that overlap the keys from `first` to `end`, with their guard texts.

    `guards` are the store's entries from `PREFIXES` onwards. Without `end`, only the key `first` is checked.
    """
    evicted = {}
    for guard, item in guards:
        prefix = guard[len(PREFIXES) :]
        is_touched = first.startswith(prefix) or (bool(end) and first < prefix < end)
        if is_touched and item.value.startswith(EVICTED) and max(first, end) >= b"\x01":
            evicted[prefix] = item.value.decode()
    return evicted


def has_eviction(changes: Iterable[Change], first: bytes, end: bytes) -> bool:
    """Return whether some changes evict a key of a range, which a watch must not report as a deletion."""
    guards = [
        (change.key, change.item) for change in changes if change.item and change.key.startswith(PREFIXES)
    ]
    return bool(evicted_prefixes(guards, first, end))
