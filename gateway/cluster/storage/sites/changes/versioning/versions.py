"""Pure functions that compute a key's version and content after local, remote or concurrent changes.

A version is the replica state of one key and records which changes it replaced. Versions may therefore arrive
in any order, twice, or through a third site.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, cast

import msgspec

from gateway.cluster.storage.sites.changes.records import (
    REVISION,
    UNDATED,
    Content,
    Version,
    digest_of,
    has_content,
    site_of,
)
from gateway.core.crdt import conflict_resolution
from gateway.core.crdt.conflict_resolution import SPLITTING_RULES, BothChanged
from gateway.core.crdt.replica import Change, Changes, Replica, ReplicaUpdate, State
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

ASK: Final = "ask"
NEWEST: Final = "newest"
WHOLE: Final = "~"  # path of the last change to any part; that change's labels apply
UNITED: Final = "~united"  # an entry of `seen` that belongs to no site, see `_seen_with_marker`


class Side(msgspec.Struct, frozen=True):
    """One site's version and content of a key."""

    version: Version
    content: Content


def write(side: Side, content: Content, rule: str, *, origin: str, now_ms: int) -> Version:
    """Return the version for a local write of `content` to a key whose previous state is `side`."""
    if side.version.is_baseline:
        side = Side(Version(), Content())
    if rule in SPLITTING_RULES:
        return _write_parts(in_form_of(rule, side).version, content, rule, origin, now_ms)
    return _whole_value_version(in_form_of(rule, side).version, content, origin, now_ms, decides=False)


def with_revision(version: Version, origin: str, order: int, rule: str) -> Version:
    """Return the version of a local write, with its order among the writes of its origin."""
    name = origin + REVISION
    seen = {**version.seen, name: max(order, version.seen.get(name, 0) + 1)}
    if UNITED in seen and rule in SPLITTING_RULES:  # receivers compute this entry from all the others
        seen = _seen_with_marker(State(site=origin, seen=seen, paths=version.paths), rule)
    return msgspec.structs.replace(version, seen=seen)


def covers(version: Version, other: Version) -> bool:
    """Return whether `version` has seen every change that `other` has seen."""
    return all(number <= version.seen.get(origin, 0) for origin, number in other.seen.items())


def overrule(winner: Side, loser: Side) -> Side:
    """Return the winner with a version that has also seen the loser."""
    seen = dict(winner.version.seen)
    for origin, number in loser.version.seen.items():
        seen[origin] = max(number, seen.get(origin, 0))
    return Side(msgspec.structs.replace(winner.version, seen=seen), winner.content)


def decide(version: Version, content: Content, *, origin: str, now_ms: int) -> Version:
    """Return the version for content that was chosen explicitly. It replaces all conflicting changes."""
    return _whole_value_version(version, content, origin, now_ms, decides=True)


def _whole_value_version(
    version: Version, content: Content, origin: str, now_ms: int, *, decides: bool
) -> Version:
    """Return the version for a write of the whole value.

    In an unresolved conflict, a write replaces only the value that is visible at its site, unless it
    `decides`.
    """
    before = version.changes
    is_open = len(before) > 1 and not decides
    remaining = (
        [candidate for candidate in before if candidate.site not in {version.shown, origin}]
        if is_open
        else []
    )
    number = max([now_ms, version.seen.get(origin, 0) + 1, *[candidate.number + 1 for candidate in before]])
    change = Change(origin, number, digest_of(content), is_removed=content.value is None)
    seen = {**version.seen, origin: number}
    return Version(seen, {"": _sort_changes([*remaining, change])}, origin if remaining else "")


def merge(local: Side, remote: Side, rule: str, *, has_time: bool) -> Side:
    """Merge another site's version and content of a key with the local ones.

    `has_time` says whether the sites' clocks can determine the newest change.
    """
    if local.version.is_baseline or remote.version.is_baseline:
        return max(local, remote, key=_rank_against_baseline)
    for expired, other in ((local, remote), (remote, local)):
        is_unseen = expired.version.is_expiry and not covers(expired.version, other.version)
        if is_unseen and other.content.value is not None:
            return overrule(other, expired)
    merged = _merge(local, remote, rule, has_time=has_time)
    if not (
        local.version.epoch or remote.version.epoch or local.version.is_expiry or remote.version.is_expiry
    ):
        return merged
    surviving = [
        side.version for side in (local, remote) if side.version.paths and side.content == merged.content
    ]
    epoch = max([version.epoch for version in surviving or (local.version, remote.version)])
    is_expiry = not merged.version.is_in_conflict and any(
        version.is_expiry and version.last == merged.version.last for version in surviving
    )
    return Side(msgspec.structs.replace(merged.version, epoch=epoch, is_expiry=is_expiry), merged.content)


def _rank_against_baseline(side: Side) -> tuple[bool, bool, bytes]:
    return bool(side.version.seen), bool(side.version.paths), digest_of(side.content)


def _merge(local: Side, remote: Side, rule: str, *, has_time: bool) -> Side:
    if local.version.is_same(remote.version):
        return local
    forms = {WHOLE in side.version.paths for side in (local, remote) if side.version.paths}
    successors = [a for a, b in ((local, remote), (remote, local)) if covers(a.version, b.version)]
    # Converting renumbers the parts of a value, so only concurrent versions are converted.
    if successors and forms == {False}:
        rule = ASK if rule in SPLITTING_RULES else rule
    elif successors and (len(forms) > 1 or rule not in SPLITTING_RULES):
        return max(successors, key=lambda side: (WHOLE in side.version.paths, digest_of(side.content)))
    local, remote = in_form_of(rule, local), in_form_of(rule, remote)
    replica = Replica(State(site="", seen=local.version.seen, paths=local.version.paths))
    update = ReplicaUpdate(
        sender="", seen=remote.version.seen, paths=remote.version.paths, is_everything=True
    )
    replica.merge(update)
    merged = replica.state()
    if rule in SPLITTING_RULES:
        paths = {**merged.paths, **_renumbered_parts(local.version, remote.version)}
        return _join(local, remote, msgspec.structs.replace(merged, paths=paths), rule)
    changes = merged.paths.get("", ())
    if not changes:  # each replaced the other's change, because the sites had different rules
        changes = _sort_changes([*local.version.changes, *remote.version.changes])[-1:]
    # If the clocks were wrong earlier, only the digest of the winner may be known; then the key stays in
    # conflict.
    for possible in (
        _resolve_by_rule(changes, rule, has_time=has_time),
        _resolve_by_rule(changes, ASK, has_time=False),
    ):
        for side in (local, remote):
            digest = digest_of(side.content)
            visible = next((candidate for candidate in possible if candidate.value == digest), None)
            if visible is not None:
                version = Version(merged.seen, {"": possible}, visible.site if len(possible) > 1 else "")
                return Side(version, side.content)
    raise GatewayError("found a version whose content neither site has")


def in_form_of(rule: str, side: Side) -> Side:
    """Convert a version to the form that a rule uses: whole or in parts.

    The key may have had another rule before.
    """
    version = side.version
    if not version.seen or (WHOLE in version.paths) is (rule in SPLITTING_RULES):
        return side
    last = version.last
    if rule in SPLITTING_RULES:
        bare = Version({last.site: last.number - 1})
        parts = _write_parts(bare, side.content, rule, last.site, last.number)
        return Side(Version(version.seen, parts.paths), side.content)
    change = Change(last.site, last.number, digest_of(side.content), is_removed=side.content.value is None)
    return Side(Version(version.seen, {"": (change,)}), side.content)


def _sort_changes(changes: Iterable[Change]) -> Changes:
    return tuple(sorted(changes, key=lambda candidate: (candidate.number, candidate.site)))


def _resolve_by_rule(changes: Changes, rule: str, *, has_time: bool) -> Changes:
    """Return the changes without duplicates of a newer change's content, and without those that lose by the
    rule.
    """
    changes = _sort_changes({candidate.value: candidate for candidate in changes}.values())
    if rule == ASK or (rule == NEWEST and not has_time):
        return changes
    preferred = [candidate for candidate in changes if site_of(candidate.site) == rule]
    winner = preferred[-1] if preferred else changes[-1]
    return changes if winner.site.endswith(UNDATED) else (winner,)  # the other changes may be its successors


# Values in parts


def _write_parts(version: Version, content: Content, rule: str, origin: str, now_ms: int) -> Version:
    replica = Replica(State(site=origin, seen=version.seen, paths=version.paths))
    conflict_resolution.write(
        replica, "", _parse_json(content.value), cast("BothChanged", rule), now_ms, unites=True
    )
    replica.write({WHOLE: digest_of(content)}, now_ms)
    state = replica.state()
    return Version(_seen_with_marker(state, rule) if UNITED in state.seen else state.seen, state.paths)


def _seen_with_marker(state: State, rule: str) -> dict[str, int]:
    """Return the `seen` of a state, with `UNITED` raised if an early release read another value.

    A site adopts the content of a version that covers its own. The mark makes this version cover the one that
    such a release stored for the same changes. It depends only on those changes, so all sites agree on it.
    """
    if len({change.site for changes in state.paths.values() for change in changes}) <= 1:
        return state.seen
    replica, by = Replica(state), cast("BothChanged", rule)
    if not (rule == "sum" and any(map(conflict_resolution.overflows, state.paths.values()))):
        old, new = (
            conflict_resolution.read(replica, "", by),
            conflict_resolution.read(replica, "", by, unites=True),
        )
        if old is None or new is None or old.value == new.value:
            return state.seen
    total = sum(number for origin, number in state.seen.items() if origin != UNITED)
    return {**state.seen, UNITED: max(total, state.seen.get(UNITED, 0))}


def _renumbered_parts(first: Version, second: Version) -> dict[str, Changes]:
    """Return the parts that only seem to be replaced, because `in_form_of` has renumbered them at one site.

    A replica drops a change that the other side has seen and does not hold. That is right only if the other
    side has something new there: a change of that part or, if it lacks the part, of the whole value.
    """

    def has_news(version: Version, other: Version, path: str) -> bool:
        changes = version.paths.get(path) or version.changes
        return any(not change.is_covered_by(other.seen) for change in changes)

    def without_undone(version: Version, other: Version, path: str) -> Changes:
        """Omit changes from a backup that their origin undid before it had recorded them."""
        return tuple(
            change
            for change in version.paths[path]
            if change in other.paths.get(path, ())
            or not 0 < version.seen.get(change.site + REVISION, 0) < other.seen.get(change.site + REVISION, 0)
        )

    unreplaced = {}
    for path in sorted({*first.paths, *second.paths} - {WHOLE}):
        if first.paths.get(path) == second.paths.get(path):
            continue
        pairs = ((first, second), (second, first))
        holders = [(a, b) for a, b in pairs if path in a.paths and not has_news(b, a, path)]
        candidates = [changes for a, b in holders if (changes := without_undone(a, b, path))]
        if not candidates and len(holders) > 1:
            candidates = [first.paths[path], second.paths[path]]
        if candidates:
            unreplaced[path] = max(
                candidates, key=lambda changes: [(c.number, c.site, repr(c.value)) for c in changes]
            )
    return unreplaced


def _join(local: Side, remote: Side, merged: State, rule: str) -> Side:
    whole_changes = merged.paths.get(WHOLE) or (*local.version.paths[WHOLE], *remote.version.paths[WHOLE])
    last = _sort_changes(whole_changes)[-1]
    version = Version(_seen_with_marker(merged, rule), {**merged.paths, WHOLE: (last,)})
    for side in (local, remote):
        if side.version.is_same(version):
            return Side(version, side.content)
    result = conflict_resolution.read(Replica(merged), "", cast("BothChanged", rule), unites=True)
    if result is None:
        return Side(version, Content())
    value = result.value if isinstance(result.value, bytes) else _encode_json(result.value)
    sides = (local, remote) if last in local.version.paths.get(WHOLE, ()) else (remote, local)
    # An object's details describe its value, so the two are never combined with another value or other
    # details.
    for side in sides:
        if side.content.value == value or not (has_content(Content(value)) or has_content(side.content)):
            return Side(version, Content(value, side.content.details))
    if not has_content(Content(value)):
        return Side(version, Content(value))
    # This value had lost to a change that has since been replaced, and its content is gone.
    root = tuple([change for change in merged.paths[""] if change.value != value])
    return _join(local, remote, msgspec.structs.replace(merged, paths={**merged.paths, "": root}), rule)


def side_from_replica(replica: Replica, before: Content, rule: str, now_ms: int) -> Side:
    """Return the content and version of a key whose parts were edited in a replica.

    Raises `GatewayError` for an object or file that this site does not have.
    """
    result = conflict_resolution.read(replica, "", cast("BothChanged", rule), unites=True)
    content = Content()
    if result is not None:
        content = Content(result.value if isinstance(result.value, bytes) else _encode_json(result.value))
        if content.value == before.value or not (has_content(content) or has_content(before)):
            content = Content(content.value, before.details)
        elif has_content(content):
            raise GatewayError("that value is an object or a file whose content was replaced: write it again")
    replica.write({WHOLE: digest_of(content)}, now_ms)
    state = replica.state()
    return Side(Version(_seen_with_marker(state, rule), state.paths), content)


def _parse_json(value: bytes | None) -> Any:
    """Parse a value as JSON. A value that is not JSON is returned unchanged, and is merged as a whole."""
    if value is None:
        return None
    try:
        parsed = msgspec.json.decode(value)
        msgspec.msgpack.encode(parsed)  # a number may be too large for MessagePack
    except DECODE_ERRORS:
        return value
    return value if parsed is None else parsed


def _encode_json(value: Any) -> bytes:
    return msgspec.json.encode(value, order="sorted")
