"""Fields that several sites changed independently: the later change wins, the others stay listed. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

from gateway.storage.sites.changes import versions
from gateway.storage.sites.changes.records import Version, site_of
from gateway.storage.sites.changes.versions import WHOLE, Side
from gateway.sync.both_changed import ELEMENT
from gateway.sync.replica import Change, Changes, Replica, State

BY_FIELD: Final = frozenset({"fields", "set"})


class LostField(msgspec.Struct, frozen=True):
    """A field whose value is that of `winner`, although `losers` had not been seen there."""

    key: bytes
    field: str  # a JSON Pointer; empty for the value as a whole
    winner: Change
    losers: Changes


def lost_fields(key: bytes, version: Version, rule: str) -> Iterator[LostField]:
    """The fields of a key in which a change has lost."""
    for path, changes in version.paths.items() if rule in BY_FIELD and WHOLE in version.paths else ():
        if len(changes) > 1 and path != WHOLE and f"/{ELEMENT}" not in path:
            last = changes[-1]
            losers = [old for old in changes if (old.value, old.is_removed) != (last.value, last.is_removed)]
            if losers:
                yield LostField(key, path, last, tuple(losers))


def choose(side: Side, rule: str, site: str, *, origin: str, now_ms: int) -> Side:
    """Give each such field the value of a site, or keep the winner if that site did not change the field."""
    chosen: dict[str, Change] = {}
    for lost in lost_fields(b"", side.version, rule):
        of_site = [change for change in (*lost.losers, lost.winner) if site_of(change.site) == site]
        chosen[lost.field] = of_site[-1] if of_site else lost.winner
    paths = {**side.version.paths, **{path: (change,) for path, change in chosen.items()}}
    replica = Replica(State(site=origin, seen=side.version.seen, paths=paths))
    # An object or list keeps its number: a new one would hide all that it contains.
    leaves = {path: change for path, change in chosen.items() if change.value not in ({}, [])}
    values = {path: change.value for path, change in leaves.items() if not change.is_removed}
    replica.write(values, now_ms, removed=leaves.keys() - values.keys())
    return versions.sealed(replica, side.content, rule, now_ms)
