"""Tracks which changes the peer on a topic has, and decides what to send it next. Does no I/O."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from gateway.core.both_changed import IN_PARTS, BothChanged, read_all, write_whole
from gateway.core.replica import News, Replica, Seen, State
from gateway.features.shadows.messages import encode_news

PATHS_MAX: Final = 200  # approximate maximum number of paths in a message; the rest is sent in later ones
BYTES_MAX: Final = 64_000  # approximate maximum size of a message


class SavedSide(msgspec.Struct, frozen=True):
    """The persisted state of a replica and of what its peer has received."""

    state: State
    told: dict[str, int] = {}
    rules: dict[str, BothChanged] = {}  # conflict policies of the paths whose values are stored in parts


class OtherSide:
    """Runs the synchronisation protocol between one replica and its peer.

    The protocol is symmetric: an end that receives changes responds with its version vector.
    """

    def __init__(self, saved: SavedSide, *, new_site: Callable[[], str]) -> None:
        """Restore the state from `saved`.

        `new_site()` returns a fresh site name. It is used if the peer has changes from this end that this end
        has lost.
        """
        self.replica = Replica(saved.state)
        self._new_site: Final = new_site
        self._told: Seen = saved.told
        self._rules = saved.rules
        self._kept = self._own_number  # number of this end's last change before this run
        self._has_greeted = False  # whether the handshake has been sent in this run
        self._is_to_greet = True
        self._is_to_answer = False
        self._has_missed = False

    @property
    def _own_number(self) -> int:
        return self.replica.seen.get(self.replica.site, 0)

    def saved(self) -> SavedSide:
        """Return the state to persist."""
        return SavedSide(self.replica.state(), dict(self._told), self._rules)

    def use(self, rules: Mapping[str, BothChanged], now_ms: int) -> None:
        """Set the conflict policies.

        Each key is a path, such as `desired/sp`, or a whole part, such as `documents`.
        """
        for path, rule in self._rules.items():
            if rules.get(path) != rule:
                names = (
                    [""] if "/" in path else [f"/{name}" for name, _ in read_all(self.replica, path, rule)]
                )
                for name in names:
                    write_whole(self.replica, path + name, rule, now_ms)
        self._rules = {path: rule for path, rule in rules.items() if rule in IN_PARTS}

    def connected(self) -> None:
        """Schedule a new handshake after a reconnect, as messages on the old connection may
        have been lost.
        """
        self._is_to_greet = True

    def next_news(self) -> News | None:
        """Return the next message to send, or None.

        Call `sent` after its delivery, before requesting another.
        """
        is_expected = self._is_to_greet or self._is_to_answer
        if (
            not self._has_greeted
        ):  # send the change number from before this run, so that a restored backup of this end is detected
            self._is_to_greet = self._is_to_answer = False
            return News(sender=self.replica.site, seen={**self.replica.seen, self.replica.site: self._kept})
        paths_max = PATHS_MAX
        update = self.replica.news_for(self._told, paths_max=paths_max)
        while paths_max > 1 and len(encode_news(update)) > BYTES_MAX and not update.is_everything:
            paths_max //= 2
            update = self.replica.news_for(self._told, paths_max=paths_max)
        if not update.paths and not is_expected:
            return None
        has_received_all = not (self._is_to_greet or self._has_missed)
        self._is_to_greet = self._is_to_answer = self._has_missed = False
        return msgspec.structs.replace(update, has_heard_all=has_received_all)

    def everything(self) -> News:
        """Return the replica's full state, for readers that may have missed any message."""
        replica = self.replica
        paths = {path: replica.changes(path) for path in replica}
        return News(sender=replica.site, seen=replica.seen, paths=paths, is_everything=True)

    def sent(self, update: News) -> None:
        """Record that a message was delivered.

        A peer that missed it anyway reports that in its version vector.
        """
        self._has_greeted = True
        if update.paths and update.sender == self.replica.site:
            upto = {
                site: number if update.upto is None else min(number, update.upto)
                for site, number in update.seen.items()
            }
            self._told = _highest(upto, self._told)

    def hear(self, news: News) -> frozenset[str]:
        """Merge an update from the peer and return the paths that changed."""
        own_number_at_peer = news.seen.get(self.replica.site, 0)
        run_start = self.replica.began
        is_of_this_run = run_start is not None and run_start <= own_number_at_peer <= self._own_number
        if own_number_at_peer > self._kept and not is_of_this_run:
            self.replica = self.replica.as_another_site(self._new_site(), since=self._kept)
            self._kept, self._has_greeted = 0, False
        self._told = _highest(news.seen, self._told) if news.has_heard_all else news.seen
        self._has_missed |= self.replica.misses(news)
        changed = self.replica.merge(news)
        is_behind = any(number > self.replica.seen.get(site, 0) for site, number in news.seen.items())
        self._is_to_answer |= bool(news.paths) or is_behind
        self.replica.forget_removed([self._told])
        return changed


def _highest(first: Seen, other: Seen) -> Seen:
    return {site: max(first.get(site, 0), other.get(site, 0)) for site in {**first, **other}}
