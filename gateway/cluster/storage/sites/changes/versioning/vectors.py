"""Pure functions that remove retired origins from a version, and make two versions comparable.

Besides each origin's number, `Version.seen` has two kinds of entries. `ORIGIN@` orders the origin's writes
by their revision. `SITE~retired` is a generation: the version has seen all changes of the site's origins
that were retired in that generation or earlier.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, TypeAlias

from msgspec.structs import replace

from gateway.cluster.keyvalue.store import RESTORE_SKIP
from gateway.cluster.storage.sites.changes.records import REVISION, Version, site_of
from gateway.cluster.storage.sites.changes.versioning.versions import WHOLE
from gateway.core.crdt.conflict_resolution import add_shares
from gateway.core.crdt.replica import Change, sort_changes

GENERATION: Final = "~retired"

Retired: TypeAlias = Mapping[str, int]
"""The generation in which each origin was retired."""


def is_folded(name: str, version: Version, retired: Retired) -> bool:
    """Return whether a version has seen all changes of an origin, even without an entry for it."""
    generation = retired.get(name.removesuffix(REVISION))
    return generation is not None and generation <= version.seen.get(site_of(name) + GENERATION, 0)


def trim(version: Version, retired: Retired) -> Version:
    """Return a version without the entries of folded origins that have no current change."""
    if not retired:
        return version
    authors = {change.site for changes in version.paths.values() for change in changes}
    seen = {
        name: number
        for name, number in version.seen.items()
        if name.removesuffix(REVISION) in authors or not is_folded(name, version, retired)
    }
    return version if len(seen) == len(version.seen) else replace(version, seen=seen)


def fold(version: Version, site: str, generation: int, retired: Retired, *, is_sum: bool) -> Version:
    """Fold a site's retired origins. Their shares of a sum move to the last one without a new change."""
    version = replace(version, seen={**version.seen, site + GENERATION: generation})
    paths = dict(version.paths)
    for path, changes in version.paths.items() if is_sum else ():
        shares = [
            old for old in changes if site_of(old.site) == site and is_folded(old.site, version, retired)
        ]
        present = [share for share in shares if not share.is_removed]
        if len(shares) > 1 and (total := add_shares([share.value for share in present])) is not None:
            others = [change for change in changes if change not in shares]
            paths[path] = sort_changes([*others, replace(present[-1], value=total)])
    return trim(replace(version, paths=paths), retired)


def align(first: Version, second: Version, retired: Retired) -> tuple[Version, Version]:
    """Return both versions in a form in which their numbers alone say which changes each has seen."""
    first, second = _renumber(first, second), _renumber(second, first)
    if not (retired and first.seen and second.seen):
        return first, second
    return _unfold(first, second, retired), _unfold(second, first, retired)


def may_be_forgotten(version: Version, other: Version, retired: Retired, forgotten_upto: int) -> bool:
    """Return whether `other` may have folded a change of `version` whose origin has left the list."""
    return any(
        change.number <= forgotten_upto
        and change.site not in other.seen
        and not is_folded(change.site, other, retired)
        and version.seen.get(name := site_of(change.site) + GENERATION, 0) < other.seen.get(name, 0)
        for changes in version.paths.values()
        for change in changes
    )


def is_wrongly_covered(version: Version, other: Version) -> bool:
    """Return whether `other` has seen the revision of a version's last write, but no write that recent.

    A writer that does not notice a restore keeps its origin, and reuses the revisions of lost writes.
    """
    origin = version.last.site if version.paths else ""
    is_covered = 0 < version.seen.get(origin + REVISION, 0) <= other.seen.get(origin + REVISION, 0)
    return is_covered and version.seen.get(origin, 0) > other.seen.get(origin, 0)


def has_lost_writes(version: Version, other: Version, *, before_ms: int) -> bool:
    """Return whether `other` has writes from before a time that have the revision of a version's last write,
    or later ones of its origin. The version must be in parts.
    """
    last = version.paths[WHOLE][-1]
    order, other_order = (side.seen.get(last.site + REVISION, 0) for side in (version, other))
    is_reused = order == other_order and any(
        change.site == last.site and change.value != last.value for change in other.paths.get(WHOLE, ())
    )
    return order > 0 and (order < other_order or is_reused) and other.seen.get(last.site, 0) < before_ms


def may_include(version: Version, other: Version) -> bool:
    """Return whether a version may have overwritten a write of `other` that nobody had recorded yet.

    Both writes are from one site, and neither has seen the other, although one is later by revision and by
    time. A write that follows a restore has the earlier revision, or one beyond those that were skipped.
    """
    later, earlier = _unseen_writes(version, other), _unseen_writes(other, version)
    return any(
        site == other_site and 0 <= order - other_order < RESTORE_SKIP and number >= other_number
        for site, order, number in later
        for other_site, other_order, other_number in earlier
    )


def _unseen_writes(version: Version, other: Version) -> list[tuple[str, int, int]]:
    """Return the site, order and number of each origin's last write, unless `other` has seen it."""
    return [
        (site_of(origin), order, number)
        for origin, number in version.seen.items()
        if (order := version.seen.get(origin + REVISION, 0)) > other.seen.get(origin + REVISION, 0)
    ]


def _renumber(version: Version, other: Version) -> Version:
    """Order an origin's numbers by revision. They can disagree if a write in a backup was recorded again."""
    origins = {
        origin
        for origin in version.seen
        if 0 < other.seen.get(origin + REVISION, 0) <= version.seen.get(origin + REVISION, 0)
    }
    if not origins:
        return version
    seen, paths = dict(version.seen), dict(version.paths)
    for origin in origins:
        seen[origin] = max(seen[origin], other.seen.get(origin, 0))
    for path, changes in version.paths.items():
        for change in changes if changes != other.paths.get(path) else ():
            if (
                change.site in origins
                and (number := _aligned_number(change, path, version, other)) > change.number
            ):
                paths[path] = sort_changes(
                    replace(old, number=number) if old is change else old for old in paths[path]
                )
                seen[change.site] = max(number, seen[change.site])
    return replace(version, seen=seen, paths=paths)


def _aligned_number(change: Change, path: str, version: Version, other: Version) -> int:
    """Return the lowest number for a change, given that `other` has seen no later write of its origin."""
    origin = change.site
    twin = next((old for old in other.paths.get(path, ()) if old.site == origin), None)
    if version.seen[origin + REVISION] == other.seen[origin + REVISION]:
        return twin.number if twin else 0
    # a write uses two numbers
    is_unseen = twin != change if twin else change.number >= version.seen[origin] - 1
    return other.seen.get(origin, 0) + 1 if is_unseen else 0


def _unfold(version: Version, other: Version, retired: Retired) -> Version:
    """Restore the folded entries that `other` still has, and adopt the shares that `other` has added up."""
    seen = {name: number for name, number in other.seen.items() if is_folded(name, version, retired)}
    seen |= version.seen
    paths = dict(version.paths)
    for name, generation in other.seen.items():
        if not name.endswith(GENERATION) or generation <= seen.get(name, 0):
            continue
        if WHOLE not in paths or version.is_expiry:  # folding must not look like a concurrent change
            seen[name] = generation
            continue
        for path, changes in paths.items():
            shares, totals = (
                [
                    old
                    for old in side
                    if site_of(old.site) == site_of(name) and is_folded(old.site, other, retired)
                ]
                for side in (changes, other.paths.get(path, ()))
            )
            if len(totals) == 1 and (totals[0].site, totals[0].number) in [
                (old.site, old.number) for old in shares
            ]:
                paths[path] = sort_changes([*totals, *[change for change in changes if change not in shares]])
    return replace(version, seen=seen, paths=paths)
