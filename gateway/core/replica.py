"""What one side knows of something that several sides change, also while they do not hear each other.

Each path has its last change: which site made it, and its number. `seen` says up to which number of each site
a side knows everything. So two sides agree again without a log: each tells what the other has not seen. Pure.

Numbers are ms since 1970, so that a change also says how old it is. And they are above those of all that it
replaces, so that the changes up to any number make sense without the later ones.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any, Final, TypeAlias

import msgspec

PATH_CHARACTERS_MAX: Final = 512

Seen: TypeAlias = Mapping[str, int]
"""By site: everything up to this number is known, or was replaced."""


class Change(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The last change of a path by one site."""

    site: str
    number: int
    value: Any = None
    is_removed: bool = False

    def is_in(self, seen: Seen) -> bool:
        """Whether who has seen so much knows the change, or one that replaced it."""
        return self.number <= seen.get(self.site, 0)


Changes: TypeAlias = tuple[Change, ...]
"""Of one path, the newest last. More than one: sites changed it without knowing of each other."""


class News(msgspec.Struct, frozen=True, kw_only=True):
    """What one side tells another. It may come twice, late or never."""

    sender: str
    seen: Seen  # by the sender
    after: Seen = {}  # made for somebody who has seen this
    paths: Mapping[str, Changes] = {}  # each with all its changes; empty: it only says what it has seen
    upto: int | None = None  # changes with higher numbers follow in other parts; None: that was all
    is_everything: bool = False  # what is not in it, and the sender has seen, does not exist any more
    has_heard_all: bool = False  # the sender missed nothing; `seen` may be behind what is on its way to him


class State(msgspec.Struct, frozen=True, kw_only=True):
    """A replica as it is kept on disk."""

    site: str
    seen: dict[str, int] = {}
    paths: dict[str, Changes] = {}
    forgotten: dict[str, int] = {}


class Replica:
    """One side's copy."""

    def __init__(self, state: State) -> None:
        """`state.site` is the name of this side. One that lost its state takes a name that was never used."""
        self.site: Final = state.site
        self._seen: Final = dict(state.seen)
        self._paths: Final = dict(state.paths)
        self._forgotten: Final = dict(state.forgotten)  # removals up to there are not remembered
        self.began: int | None = None  # number of its own first change since it was made from `state`

    def state(self) -> State:
        """To be kept."""
        return State(
            site=self.site, seen=dict(self._seen), paths=dict(self._paths), forgotten=dict(self._forgotten)
        )

    @property
    def seen(self) -> Seen:
        """What this side need not be told."""
        return dict(self._seen)

    def __len__(self) -> int:
        return len(self._paths)

    def __iter__(self) -> Iterator[str]:
        return iter(self._paths)

    def changes(self, path: str) -> Changes:
        """The last change, or several that do not know of each other; empty for a path that never was."""
        return self._paths.get(path, ())

    def write(
        self,
        values: Mapping[str, Any],
        now_ms: int,
        *,
        removed: Iterable[str] = (),
        adds: Collection[str] = (),
        above: Iterable[str] = (),
        site: str = "",
    ) -> int:
        """Change some paths at once. The number of the change.

        `adds`: paths where changes of others stay beside it. `above`: paths whose changes have lower numbers
        than this one. `site`: for whom it is done, where that one numbers nothing, and nobody else does it
        for him.
        """
        site, removed = site or self.site, tuple(removed)
        replaced = [
            one.number
            for path in (*values, *removed)
            for one in self.changes(path)
            if path not in adds or one.site == site
        ]
        replaced += [one.number for path in set(above) for one in self.changes(path)]
        last = max([self._seen.get(site, 0), *replaced, *self._forgotten.values()])
        number = self._seen[site] = max(last + 1, now_ms)
        if self.began is None and site == self.site:
            self.began = number
        new = {path: Change(site, number, value) for path, value in values.items()}
        new |= {path: Change(site, number, is_removed=True) for path in removed}
        for path, change in new.items():
            others = [one for one in self.changes(path) if one.site != site] if path in adds else []
            self._paths[path] = _ordered([*others, change])
        return number

    def news_for(self, seen: Seen, *, paths_max: int | None = None) -> News:
        """What somebody who has seen so much does not know. Empty `paths`: nothing.

        What is more than about `paths_max` follows once the first part was seen, the oldest changes first.
        """
        if seen and any(seen.get(site, 0) < number for site, number in self._forgotten.items()):
            return News(sender=self.site, seen=self.seen, paths=dict(self._paths), is_everything=True)
        new = {
            path: changes
            for path, changes in self._paths.items()
            for one in changes
            if one.number > seen.get(one.site, 0)
        }
        upto = None
        if paths_max is not None and len(new) > paths_max:
            upto, new = _oldest(new, seen, paths_max)
        return News(sender=self.site, seen=self.seen, after=dict(seen), paths=new, upto=upto)

    def misses(self, news: News) -> bool:
        """Whether something came before these news that this side does not know: it must be told anew."""
        return any(number > self._seen.get(site, 0) for site, number in news.after.items())

    def merge(self, news: News) -> frozenset[str]:
        """Take over what is new, unless something is missing before it. The paths that changed."""
        if self.misses(news) or not (news.paths or news.is_everything):
            return frozenset()
        changed = set()
        for path, theirs in news.paths.items():
            before = self.changes(path)
            kept = [one for one in before if one in theirs or not one.is_in(news.seen)]
            new = [one for one in theirs if one not in before and not one.is_in(self._seen)]
            if new and not before:  # a removal that was forgotten here still counts beside what is new there
                new = [one for one in theirs if one in new or one.is_removed]
            if new or len(kept) < len(before):
                self._paths[path] = _ordered([*kept, *new])
                changed.add(path)
        if news.is_everything:
            changed |= self._drop_missing(news)
        for site, number in news.seen.items():
            upto = number if news.upto is None else min(number, news.upto)
            self._seen[site] = max(upto, self._seen.get(site, 0))
        return frozenset(changed)

    def as_another_site(self, site: str, *, since: int) -> Replica:
        """The same under a new name, as others know changes after `since` that this side has lost.

        What it changed after `since` itself is a change of the new site.
        """

        def renamed(one: Change) -> Change:
            is_new = one.site == self.site and one.number > since
            return msgspec.structs.replace(one, site=site) if is_new else one

        state = self.state()
        paths = {path: _ordered(map(renamed, changes)) for path, changes in state.paths.items()}
        seen = {**state.seen, self.site: since, site: state.seen.get(self.site, 0)}
        replica = Replica(msgspec.structs.replace(state, site=site, seen=seen, paths=paths))
        replica.began = since + 1
        return replica

    def _drop_missing(self, news: News) -> set[str]:
        gone = set()
        for path, changes in list(self._paths.items()):
            new = [one for one in changes if not one.is_in(news.seen)]
            if path in news.paths or len(new) == len(changes):
                continue
            kept = tuple([one for one in changes if one in new or one.is_removed]) if new else ()
            if kept != changes:
                gone.add(path)
                del self._paths[path]
                if kept:
                    self._paths[path] = kept
        return gone

    def forget_removed(self, others: Iterable[Seen]) -> None:
        """Forget paths that were removed, where all others know it."""
        others = tuple(others)
        for path, changes in list(self._paths.items()):
            if all(one.is_removed and all(map(one.is_in, others)) for one in changes):
                del self._paths[path]
                for one in changes:
                    self._forgotten[one.site] = max(one.number, self._forgotten.get(one.site, 0))


def _ordered(changes: Iterable[Change]) -> Changes:
    """The same on every side."""
    return tuple(sorted(changes, key=lambda one: (one.number, one.site)))


def _oldest(new: Mapping[str, Changes], seen: Seen, count: int) -> tuple[int, dict[str, Changes]]:
    """About so many paths, and the number up to which nothing is missing with them."""
    first = {
        path: min([one.number for one in changes if not one.is_in(seen)]) for path, changes in new.items()
    }
    upto = sorted(first.values())[count - 1]
    while True:
        part = {path: new[path] for path, number in first.items() if number <= upto}
        highest = max([one.number for changes in part.values() for one in changes])
        if highest <= upto:
            return upto, part
        upto = highest
