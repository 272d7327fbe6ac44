"""Keys of which this site has given up its copy: they are not gone, they lie at other sites.

A guard of their prefix says so. Whoever needs them leaves a wish in the store, and the site's agent fetches
them and takes the guard away.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from gateway.cluster.guards import guard_of_prefix
from gateway.cluster.wire.changes import Item, end_of

COPIES: Final = b"\x00sites/copies/given up"  # which are, as the agent remembers it
WANTED: Final = b"\x00sites/copies/wanted/"  # and a prefix: somebody needs these keys here
NEEDLESS: Final = b"\x00sites/copies/needless/"  # and a prefix: the policy says that nobody does
GIVEN_UP: Final = b"this site has given up its copy"  # begins what the guard says
PREFIXES: Final = guard_of_prefix(b"")
PREFIXES_END: Final = end_of(PREFIXES)


def given_up(guards: Iterable[tuple[bytes, Item]], first: bytes, end: bytes = b"") -> dict[bytes, str]:
    """Prefixes that are given up among the keys from `first` up to `end`, and what their guards say.

    `guards`: what the store has from `PREFIXES` on. Without `end`: `first` alone.
    """
    found = {}
    for guard, item in guards:
        prefix = guard[len(PREFIXES) :]
        is_touched = first.startswith(prefix) or (bool(end) and first < prefix < end)
        if is_touched and item.value.startswith(GIVEN_UP) and max(first, end) >= b"\x01":
            found[prefix] = item.value.decode()
    return found
