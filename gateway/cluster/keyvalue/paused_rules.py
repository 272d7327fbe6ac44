"""The stored record of this site's copies that other sites' policies have paused."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import msgspec

from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.wire.changes import Item, end_of

PAUSED: Final = b"\x00sites/paused"


class PausedRules(msgspec.Struct, frozen=True):
    """For each site that holds changes back: its rules in order, as (match, whether it is paused)."""

    sites: dict[str, tuple[tuple[str, bool], ...]] = {}
    version: int = 1


class PausedKeys:
    """One member's view of the paused copies at its site."""

    def __init__(self, get: Callable[[bytes], Item | None]) -> None:
        self._get: Final = get
        self._data = b""
        self._rules = PausedRules()
        self._finders: dict[str, RuleFinder] = {}

    def rules(self) -> PausedRules:
        """Return the stored state."""
        item = self._get(PAUSED)
        data = b"" if item is None else item.value
        if data != self._data:
            self._rules = msgspec.msgpack.decode(data, type=PausedRules) if data else PausedRules()
            self._finders = {
                site: RuleFinder([match for match, _ in rules]) for site, rules in self._rules.sites.items()
            }
            self._data = data
        return self._rules

    def pausing_sites(self, key: bytes) -> list[str]:
        """Return the sites that may be holding back a change to a key."""
        return [
            site
            for site, rules in self.rules().sites.items()
            if (index := self._finders[site].find(key)) is not None and rules[index][1]
        ]

    def overlaps(self, first: bytes, end: bytes) -> bool:
        """Return whether a paused rule's pattern matches any key from `first` up to `end`."""
        for rules in self.rules().sites.values():
            for match, is_paused in rules:
                prefix = match.removesuffix("*").encode()
                covers_first = match.endswith("*") and first.startswith(prefix)
                if is_paused and (covers_first or first <= prefix < end):
                    return True
                if covers_first and end <= (end_of(prefix) if prefix else end):
                    break  # no key of the range reaches a later rule
        return False
