"""What a key holds after this site, another one or both have changed it. Pure.

A version is the replica of one key: whoever knows it knows which changes it replaced, so it may arrive in
any order, twice, or by way of a third site.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, cast

import msgspec

from gateway.cluster.storage.sites.changes.records import (
    UNDATED,
    Content,
    Version,
    digest_of,
    has_content,
    site_of,
)
from gateway.core import both_changed
from gateway.core.both_changed import IN_PARTS, BothChanged
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError
from gateway.core.replica import Change, Changes, News, Replica, State

ASK: Final = "ask"
NEWEST: Final = "newest"
WHOLE: Final = "~"  # path of the last change of any part: whose labels count
UNITED: Final = "~united"  # an entry of `seen` that belongs to no site, see `_marked`


class Side(msgspec.Struct, frozen=True):
    """What a site has of a key."""

    version: Version
    content: Content


def write(side: Side, content: Content, rule: str, *, origin: str, now_ms: int) -> Version:
    """The version of what was written at a site where the key was as `side` says."""
    if side.version.is_baseline:
        side = Side(Version(), Content())
    if rule in IN_PARTS:
        return _write_parts(in_form_of(rule, side).version, content, rule, origin, now_ms)
    return _write_whole(in_form_of(rule, side).version, content, origin, now_ms, decides=False)


def baseline(content: Content) -> Version:
    """The version of content whose author is unknown. Every other version replaces it."""
    return Version({}, {"": (Change("", 0, digest_of(content), is_removed=content.value is None),)})


def covers(version: Version, other: Version) -> bool:
    """Whether a version has seen every change that the other one has seen."""
    return all(number <= version.seen.get(origin, 0) for origin, number in other.seen.items())


def overrule(winner: Side, loser: Side) -> Side:
    """The winner, with a version that has seen the loser too."""
    seen = dict(winner.version.seen)
    for origin, number in loser.version.seen.items():
        seen[origin] = max(number, seen.get(origin, 0))
    return Side(msgspec.structs.replace(winner.version, seen=seen), winner.content)


def decide(version: Version, content: Content, *, origin: str, now_ms: int) -> Version:
    """The version where somebody has decided for a content: it replaces all others."""
    return _write_whole(version, content, origin, now_ms, decides=True)


def _write_whole(version: Version, content: Content, origin: str, now_ms: int, *, decides: bool) -> Version:
    """Of several values that wait for a decision, a write replaces the one that people see at their site."""
    before = version.changes
    is_open = len(before) > 1 and not decides
    kept = [one for one in before if one.site not in {version.shown, origin}] if is_open else []
    number = max([now_ms, version.seen.get(origin, 0) + 1, *[one.number + 1 for one in before]])
    change = Change(origin, number, digest_of(content), is_removed=content.value is None)
    seen = {**version.seen, origin: number}
    return Version(seen, {"": _ordered([*kept, change])}, origin if kept else "")


def merge(mine: Side, theirs: Side, rule: str, *, has_time: bool) -> Side:
    """What a site has once it hears what another one has.

    `has_time`: whether the clocks of the sites can say which change is the newest.
    """
    if mine.version.is_baseline or theirs.version.is_baseline:
        return max(mine, theirs, key=_rank_beside_baseline)
    for expired, other in ((mine, theirs), (theirs, mine)):
        is_unseen = expired.version.is_expiry and not covers(expired.version, other.version)
        if is_unseen and other.content.value is not None:
            return overrule(other, expired)
    merged = _merge(mine, theirs, rule, has_time=has_time)
    if not (mine.version.epoch or theirs.version.epoch or mine.version.is_expiry or theirs.version.is_expiry):
        return merged
    kept = [side.version for side in (mine, theirs) if side.version.paths and side.content == merged.content]
    epoch = max([version.epoch for version in kept or (mine.version, theirs.version)])
    is_expiry = not merged.version.is_open and any(
        version.is_expiry and version.last == merged.version.last for version in kept
    )
    return Side(msgspec.structs.replace(merged.version, epoch=epoch, is_expiry=is_expiry), merged.content)


def _rank_beside_baseline(side: Side) -> tuple[bool, bool, bytes]:
    return bool(side.version.seen), bool(side.version.paths), digest_of(side.content)


def _merge(mine: Side, theirs: Side, rule: str, *, has_time: bool) -> Side:
    if mine.version.is_same(theirs.version):
        return mine
    forms = {WHOLE in side.version.paths for side in (mine, theirs) if side.version.paths}
    successors = [a for a, b in ((mine, theirs), (theirs, mine)) if covers(a.version, b.version)]
    # Converting renumbers the parts of a value, so only concurrent versions are converted.
    if successors and forms == {False}:
        rule = ASK if rule in IN_PARTS else rule
    elif successors and (len(forms) > 1 or rule not in IN_PARTS):
        return max(successors, key=lambda side: (WHOLE in side.version.paths, digest_of(side.content)))
    mine, theirs = in_form_of(rule, mine), in_form_of(rule, theirs)
    replica = Replica(State(site="", seen=mine.version.seen, paths=mine.version.paths))
    news = News(sender="", seen=theirs.version.seen, paths=theirs.version.paths, is_everything=True)
    replica.merge(news)
    merged = replica.state()
    if rule in IN_PARTS:
        paths = {**merged.paths, **_unreplaced(mine.version, theirs.version)}
        return _join(mine, theirs, msgspec.structs.replace(merged, paths=paths), rule)
    changes = merged.paths.get("", ())
    if not changes:  # each replaced the other's: sites had different rules
        changes = _ordered([*mine.version.changes, *theirs.version.changes])[-1:]
    # Where clocks were wrong before, the one that wins now may be known by its digest alone: then it waits.
    for possible in (_settled(changes, rule, has_time=has_time), _settled(changes, ASK, has_time=False)):
        for side in (mine, theirs):
            digest = digest_of(side.content)
            shown = next((one for one in possible if one.value == digest), None)
            if shown is not None:
                version = Version(merged.seen, {"": possible}, shown.site if len(possible) > 1 else "")
                return Side(version, side.content)
    raise GatewayError("found a version whose content neither site has")


def in_form_of(rule: str, side: Side) -> Side:
    """As a rule keeps it: in one piece, or in parts. Before, the key may have had another one."""
    version = side.version
    if not version.seen or (WHOLE in version.paths) is (rule in IN_PARTS):
        return side
    last = version.last
    if rule in IN_PARTS:
        bare = Version({last.site: last.number - 1})
        parts = _write_parts(bare, side.content, rule, last.site, last.number)
        return Side(Version(version.seen, parts.paths), side.content)
    change = Change(last.site, last.number, digest_of(side.content), is_removed=side.content.value is None)
    return Side(Version(version.seen, {"": (change,)}), side.content)


def _ordered(changes: Iterable[Change]) -> Changes:
    return tuple(sorted(changes, key=lambda one: (one.number, one.site)))


def _settled(changes: Changes, rule: str, *, has_time: bool) -> Changes:
    """Without those that hold the same as a newer one, and those that lose by the rule."""
    changes = _ordered({one.value: one for one in changes}.values())
    if rule == ASK or (rule == NEWEST and not has_time):
        return changes
    preferred = [one for one in changes if site_of(one.site) == rule]
    winner = preferred[-1] if preferred else changes[-1]
    return changes if winner.site.endswith(UNDATED) else (winner,)  # the others may be its successors


# Values in parts


def _write_parts(version: Version, content: Content, rule: str, origin: str, now_ms: int) -> Version:
    replica = Replica(State(site=origin, seen=version.seen, paths=version.paths))
    both_changed.write(replica, "", _parsed(content.value), cast("BothChanged", rule), now_ms, unites=True)
    replica.write({WHOLE: digest_of(content)}, now_ms)
    state = replica.state()
    return Version(_marked(state, rule) if UNITED in state.seen else state.seen, state.paths)


def _marked(state: State, rule: str) -> dict[str, int]:
    """The `seen` of a state, with `UNITED` raised if a site of the previous release reads another value.

    Such a site adopts the content of a version that covers its own. The mark makes this version cover the
    one that the site computes from the same changes. It depends only on them, so all sites agree on it.
    """
    if len({change.site for changes in state.paths.values() for change in changes}) <= 1:
        return state.seen
    replica, by = Replica(state), cast("BothChanged", rule)
    if not (rule == "sum" and any(map(both_changed.overflows, state.paths.values()))):
        old, new = both_changed.read(replica, "", by), both_changed.read(replica, "", by, unites=True)
        if old is None or new is None or old.value == new.value:
            return state.seen
    total = sum(number for origin, number in state.seen.items() if origin != UNITED)
    return {**state.seen, UNITED: max(total, state.seen.get(UNITED, 0))}


def _unreplaced(first: Version, second: Version) -> dict[str, Changes]:
    """Return the parts that only seem to be replaced, because `in_form_of` has renumbered them at one site.

    A replica drops a change that the other side has seen and does not hold. That is right only if the other
    side has something new there: a change of that part or, if it lacks the part, of the whole value.
    """

    def has_news(version: Version, other: Version, path: str) -> bool:
        changes = version.paths.get(path) or version.changes
        return any(not change.is_in(other.seen) for change in changes)

    kept = {}
    for path in sorted({*first.paths, *second.paths} - {WHOLE}):
        if first.paths.get(path) == second.paths.get(path):
            continue
        pairs = ((first, second), (second, first))
        found = [a.paths[path] for a, b in pairs if path in a.paths and not has_news(b, a, path)]
        if found:
            kept[path] = max(found, key=lambda changes: [(c.number, c.site, repr(c.value)) for c in changes])
    return kept


def _join(mine: Side, theirs: Side, merged: State, rule: str) -> Side:
    whole = merged.paths.get(WHOLE) or (*mine.version.paths[WHOLE], *theirs.version.paths[WHOLE])
    last = _ordered(whole)[-1]
    version = Version(_marked(merged, rule), {**merged.paths, WHOLE: (last,)})
    for side in (mine, theirs):
        if side.version.is_same(version):
            return Side(version, side.content)
    found = both_changed.read(Replica(merged), "", cast("BothChanged", rule), unites=True)
    if found is None:
        return Side(version, Content())
    value = found.value if isinstance(found.value, bytes) else _worded(found.value)
    sides = (mine, theirs) if last in mine.version.paths[WHOLE] else (theirs, mine)
    # The details of an object describe its value, so neither goes with anything else.
    for side in sides:
        if side.content.value == value or not (has_content(Content(value)) or has_content(side.content)):
            return Side(version, Content(value, side.content.details))
    if not has_content(Content(value)):
        return Side(version, Content(value))
    # It had lost to a change that is replaced by now, and its content is gone.
    root = tuple([change for change in merged.paths[""] if change.value != value])
    return _join(mine, theirs, msgspec.structs.replace(merged, paths={**merged.paths, "": root}), rule)


def sealed(replica: Replica, before: Content, rule: str, now_ms: int) -> Side:
    """The content and version of a key whose parts were edited in a replica.

    Raises `GatewayError` for an object or file that this site does not have.
    """
    found = both_changed.read(replica, "", cast("BothChanged", rule), unites=True)
    content = Content()
    if found is not None:
        content = Content(found.value if isinstance(found.value, bytes) else _worded(found.value))
        if content.value == before.value or not (has_content(content) or has_content(before)):
            content = Content(content.value, before.details)
        elif has_content(content):
            raise GatewayError("that value is an object or a file whose content was replaced: write it again")
    replica.write({WHOLE: digest_of(content)}, now_ms)
    state = replica.state()
    return Side(Version(_marked(state, rule), state.paths), content)


def _parsed(value: bytes | None) -> Any:
    """What is no JSON counts as a whole."""
    if value is None:
        return None
    try:
        found = msgspec.json.decode(value)
        msgspec.msgpack.encode(found)  # a number may be too large for it
    except DECODE_ERRORS:
        return value
    return value if found is None else found


def _worded(value: Any) -> bytes:
    return msgspec.json.encode(value, order="sorted")
