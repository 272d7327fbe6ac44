"""The origin name under which a site numbers its changes. It changes when the store turns out to be restored.

Each agent starts a run, and other sites record the last position that they received from each run. If they
know a run that this store does not, or a position after a run's end, this store has lost those changes.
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


def with_new_run(identity: Identity, run: str, position: int) -> Identity:
    """Return the identity with a new run that starts after the position `position`."""
    runs = dict([*identity.runs.items()][-RUNS_MAX + 1 :])
    return msgspec.structs.replace(identity, runs={**runs, run: position})


def find_fork(identity: Identity, received: Mapping[str, int]) -> int | None:
    """Return the position at which this store diverges from what another site received, or None if it does
    not.

    `received` maps each run to its last received position, in the order in which that site learned of the
    runs.
    """
    names = list(identity.runs)
    common = [name for name in received if name in identity.runs]
    for name, position in received.items():
        if position <= identity.born:
            continue  # predates the current origin name
        if name in identity.runs:
            following = names[names.index(name) + 1 :]
            if following and position > identity.runs[following[0]]:
                return identity.runs[following[0]]
        else:
            following = names[names.index(common[-1]) + 1 :] if common else names
            return identity.runs[following[0] if following else names[-1]]
    return None


def rename_origin(record: Record, old: str, new: str, *, since: int, place: int) -> Record | None:
    """Return a record whose changes after `since` have the new origin name, or None if it has no such
    changes.
    """
    version = record.version
    if version.seen.get(old, 0) <= since:
        return None
    if record.is_undated:
        new += UNDATED
    replica = Replica(State(site=old, seen=version.seen, paths=version.paths))
    state = replica.as_another_site(new, since=since).state()
    shown_origin = new if version.shown == old else version.shown
    paths = state.paths
    if record.is_undated and WHOLE in paths:
        paths = {path: _backdate(changes, new, since + 1) for path, changes in paths.items()}
    version = msgspec.structs.replace(version, seen=state.seen, paths=paths, shown=shown_origin)
    return msgspec.structs.replace(record, place=place, source="", version=version, is_undated=False)


def _backdate(changes: Changes, origin: str, number: int) -> Changes:
    """Give the changes of an origin the earliest possible number, so that they lose to their successors."""
    dated = [msgspec.structs.replace(old, number=number) if old.site == origin else old for old in changes]
    return tuple(sorted(dated, key=lambda change: (change.number, change.site)))
