"""Pure functions for fields that several sites changed concurrently: one change wins, and the others are
listed.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec

from gateway.cluster.storage.sites.changes.records import UNDATED, Version, name_choices
from gateway.cluster.storage.sites.changes.versioning import versions
from gateway.cluster.storage.sites.changes.versioning.versions import WHOLE, Side
from gateway.core.crdt.conflict_resolution import ELEMENT, SPLITTING_RULES, is_number, is_same, overflows
from gateway.core.crdt.replica import Change, Changes, Replica, State


class LostField(msgspec.Struct, frozen=True):
    """A field that has the value of `winner`, although that change had not seen `losers`."""

    key: bytes
    field: str  # a JSON Pointer; empty for the value as a whole
    winner: Change
    losers: Changes
    is_hidden: bool = False  # `winner` removed or replaced an object or list that contained the field


def lost_fields(key: bytes, version: Version, rule: str) -> Iterator[LostField]:
    """Yield the fields of a key in which a change has lost."""
    paths = version.paths
    if rule not in SPLITTING_RULES or WHOLE not in paths:
        return
    hidden = _hidden(paths, rule)
    parents = {path.rpartition("/")[0] for path in hidden}
    for path, changes in paths.items():
        if path in hidden:
            if path not in parents:
                yield LostField(key, path, hidden[path], _present(changes), is_hidden=True)
        elif len(changes) > 1 and path != WHOLE and _is_listed(path, changes):
            winner = _winner(changes, rule)
            if losers := _losers(changes, winner, rule):
                yield LostField(key, path, winner, losers)


def _is_listed(path: str, changes: Changes) -> bool:
    """Return whether concurrent changes to a path are listed as a conflict.

    Adding and removing the same element of a set is not a conflict, unless their order is unknown.
    """
    return f"/{ELEMENT}" not in path or any(change.site.endswith(UNDATED) for change in changes)


def _present(changes: Changes) -> Changes:
    return tuple([change for change in changes if not change.is_removed])


def _winner(changes: Changes, rule: str) -> Change:
    """Return the winning change, as `both_changed.read` picks it.

    Under `sum`, a number wins over a removal, and any other value wins over both.
    """
    if rule != "sum" or len(changes) == 1:
        return changes[-1]
    present = _present(changes)
    return ([change for change in present if not is_number(change.value)] or present or changes)[-1]


def _losers(changes: Changes, winner: Change, rule: str) -> Changes:
    if rule == "sum" and is_number(winner.value):
        return _present(changes)[:-1] if overflows(changes) else ()
    return tuple(
        change
        for change in changes
        if change.is_removed != winner.is_removed or not is_same(change.value, winner.value)
    )


def _hidden(paths: Mapping[str, Changes], rule: str) -> dict[str, Change]:
    """Return the paths that have a value but are absent from the merged value, each with the change that
    hides it.
    """
    hidden: dict[str, Change] = {}
    if len({change.site for changes in paths.values() for change in changes}) <= 1:
        return hidden
    for path in sorted(paths):  # parents first
        parent = path.rpartition("/")[0]
        if not path.startswith("/") or not paths.get(parent) or not paths[path]:
            continue
        winner = _winner(paths[path], rule)
        if winner.is_removed:
            continue
        holder = hidden.get(parent) or _winner(paths[parent], rule)
        # replaced by an object that is stored as a single value
        is_replaced = holder.value and winner.number < holder.number
        if parent in hidden or type(holder.value) is not type(_container_of(path)) or is_replaced:
            hidden[path] = holder
    return hidden


def _container_of(path: str) -> object:
    """Return the empty object or list that the parent of a path must hold."""
    return [] if path.rpartition("/")[2].startswith(ELEMENT) else {}


def choose(side: Side, rule: str, site: str, *, origin: str, now_ms: int) -> Side:
    """Give each conflicting field the value of `site`, or keep the winner if that site did not change the
    field.
    """
    paths = side.version.paths
    hidden = _hidden(paths, rule)
    chosen: dict[str, Change] = {}
    restored: list[str] = []
    for lost in lost_fields(b"", side.version, rule):
        change = name_choices((*lost.losers, lost.winner)).get(site, lost.winner)
        if not lost.is_hidden:
            chosen[lost.field] = change
        elif change is not lost.winner:
            chosen[lost.field] = change
            restored.append(lost.field)
    values = {path: change.value for path, change in chosen.items() if not change.is_removed}
    parents = set()
    for path in restored:
        while path:
            container, path = _container_of(path), path.rpartition("/")[0]
            parents.add(path)
            current = _winner(paths[path], rule).value if paths.get(path) else None
            if path in chosen or path in hidden or type(current) is not type(container):
                values[path] = container
    replica = Replica(State(site=origin, seen=side.version.seen, paths=paths))
    replica.write(values, now_ms, removed=(chosen.keys() | hidden.keys()) - values.keys(), above=parents)
    if replaced := _hidden(replica.state().paths, rule):  # the parts of an object or list that has just lost
        replica.write({}, now_ms, removed=replaced)
    return versions.side_from_replica(replica, side.content, rule, now_ms)
