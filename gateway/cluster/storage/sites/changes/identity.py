"""By what name a site numbers its changes: another one as soon as its store turns out to be from a backup.

Each agent begins a run, and other sites remember the last place that they heard of each. What they heard of a
run that this store does not know, or of one after its end, was lost here.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from gateway.cluster.storage.sites.changes.records import RUNS_MAX, UNDATED, Identity, Record
from gateway.cluster.storage.sites.changes.versions import WHOLE
from gateway.core.replica import Changes, Replica, State

encode: Final = msgspec.msgpack.Encoder().encode
decode: Final = msgspec.msgpack.Decoder(Identity).decode


def begun(identity: Identity, run: str, place: int) -> Identity:
    """With another run, which begins behind a place."""
    runs = dict([*identity.runs.items()][-RUNS_MAX + 1 :])
    return msgspec.structs.replace(identity, runs={**runs, run: place})


def fork_of(identity: Identity, heard: Mapping[str, int]) -> int | None:
    """The place up to which this store and what others heard of it are the same; None where all is.

    `heard`: by run, in the order in which another site heard of them, the last place.
    """
    names = list(identity.runs)
    common = [name for name in heard if name in identity.runs]
    for name, place in heard.items():
        if place <= identity.born:
            continue  # before it got its name
        if name in identity.runs:
            following = names[names.index(name) + 1 :]
            if following and place > identity.runs[following[0]]:
                return identity.runs[following[0]]
        else:
            following = names[names.index(common[-1]) + 1 :] if common else names
            return identity.runs[following[0] if following else names[-1]]
    return None


def renamed(record: Record, old: str, new: str, *, since: int, place: int) -> Record | None:
    """A record whose changes after `since` have the new name; None where it has none of them."""
    version = record.version
    if version.seen.get(old, 0) <= since:
        return None
    if record.is_undated:
        new += UNDATED
    replica = Replica(State(site=old, seen=version.seen, paths=version.paths))
    state = replica.as_another_site(new, since=since).state()
    shown = new if version.shown == old else version.shown
    paths = state.paths
    if record.is_undated and WHOLE in paths:
        paths = {path: _backdated(changes, new, since + 1) for path, changes in paths.items()}
    version = msgspec.structs.replace(version, seen=state.seen, paths=paths, shown=shown)
    return msgspec.structs.replace(record, place=place, source="", version=version, is_undated=False)


def _backdated(changes: Changes, origin: str, number: int) -> Changes:
    """Give the changes of an origin the earliest possible number, so that they lose to their successors."""
    dated = [msgspec.structs.replace(old, number=number) if old.site == origin else old for old in changes]
    return tuple(sorted(dated, key=lambda change: (change.number, change.site)))
