"""The other end of a topic: what it knows, and what it is to be told next. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from gateway.core.both_changed import IN_PARTS, BothChanged, read_all, write_whole
from gateway.core.replica import News, Replica, Seen, State
from gateway.features.shadows.messages import encode_news

PATHS_MAX: Final = 200  # about so many in a message; the rest follows
BYTES_MAX: Final = 64_000  # as above


class SavedSide(msgspec.Struct, frozen=True):
    """What is kept on disk of both ends."""

    state: State
    told: dict[str, int] = {}
    rules: dict[str, BothChanged] = {}  # of paths that are kept in parts


class OtherSide:
    """Talks for one replica. Both ends work alike: who hears something new says what he has then."""

    def __init__(self, saved: SavedSide, *, new_site: Callable[[], str]) -> None:
        """`new_site()`: a name that this end never had, for when others know more of it than itself."""
        self.replica = Replica(saved.state)
        self._new_site: Final = new_site
        self._told: Seen = saved.told
        self._rules = saved.rules
        self._kept = self._own_number  # of this end's last change before this run
        self._has_greeted = False  # in this run
        self._is_to_greet = True
        self._is_to_answer = False
        self._has_missed = False

    @property
    def _own_number(self) -> int:
        return self.replica.seen.get(self.replica.site, 0)

    def saved(self) -> SavedSide:
        """To be kept."""
        return SavedSide(self.replica.state(), dict(self._told), self._rules)

    def use(self, rules: Mapping[str, BothChanged], now_ms: int) -> None:
        """From now on these apply, each to a path such as `desired/sp`, or to all in a part: `documents`."""
        for place, rule in self._rules.items():
            if rules.get(place) != rule:
                names = (
                    [""] if "/" in place else [f"/{name}" for name, _ in read_all(self.replica, place, rule)]
                )
                for name in names:
                    write_whole(self.replica, place + name, rule, now_ms)
        self._rules = {place: rule for place, rule in rules.items() if rule in IN_PARTS}

    def connected(self) -> None:
        """There is a new connection: what went over the last one may be lost."""
        self._is_to_greet = True

    def next_news(self) -> News | None:
        """What to send now; None for nothing. Call `sent` when it has arrived, before the next one."""
        is_expected = self._is_to_greet or self._is_to_answer
        if (
            not self._has_greeted
        ):  # with what it had said before this run: so an old copy of this end is noticed
            self._is_to_greet = self._is_to_answer = False
            return News(sender=self.replica.site, seen={**self.replica.seen, self.replica.site: self._kept})
        paths_max = PATHS_MAX
        news = self.replica.news_for(self._told, paths_max=paths_max)
        while paths_max > 1 and len(encode_news(news)) > BYTES_MAX and not news.is_everything:
            paths_max //= 2
            news = self.replica.news_for(self._told, paths_max=paths_max)
        if not news.paths and not is_expected:
            return None
        has_heard_all = not (self._is_to_greet or self._has_missed)
        self._is_to_greet = self._is_to_answer = self._has_missed = False
        return msgspec.structs.replace(news, has_heard_all=has_heard_all)

    def everything(self) -> News:
        """All that this end knows, for others that may miss anything."""
        replica = self.replica
        paths = {path: replica.changes(path) for path in replica}
        return News(sender=replica.site, seen=replica.seen, paths=paths, is_everything=True)

    def sent(self, news: News) -> None:
        """It arrived, as far as anybody knows here: who missed it says so."""
        self._has_greeted = True
        if news.paths and news.sender == self.replica.site:
            upto = {
                site: number if news.upto is None else min(number, news.upto)
                for site, number in news.seen.items()
            }
            self._told = _highest(upto, self._told)

    def hear(self, news: News) -> frozenset[str]:
        """The paths that changed."""
        known = news.seen.get(self.replica.site, 0)
        began = self.replica.began
        is_of_this_run = began is not None and began <= known <= self._own_number
        if known > self._kept and not is_of_this_run:
            self.replica = self.replica.as_another_site(self._new_site(), since=self._kept)
            self._kept, self._has_greeted = 0, False
        self._told = _highest(news.seen, self._told) if news.has_heard_all else news.seen
        self._has_missed |= self.replica.misses(news)
        changed = self.replica.merge(news)
        lacks = any(number > self.replica.seen.get(site, 0) for site, number in news.seen.items())
        self._is_to_answer |= bool(news.paths) or lacks
        self.replica.forget_removed([self._told])
        return changed


def _highest(one: Seen, other: Seen) -> Seen:
    return {site: max(one.get(site, 0), other.get(site, 0)) for site in {**one, **other}}
