"""The stored record of this site's copies that other sites' policies have paused."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.cluster.wire.changes import Item, end_of

if TYPE_CHECKING:
    from gateway.cluster.settings.sites import SiteRule

PAUSED: Final = b"\x00sites/paused"
RESTORED: Final = b"\x00sites/restored"  # exists from a restore until the first notice of another site
READS: Final = b"\x00sites/reads/"  # followed by the name under which a member publishes its `Counts`


class Counts(msgspec.Struct, frozen=True, array_like=True):
    """One member's read and write counts since its process started. A read resumes a paused copy."""

    run: str
    bytes: dict[str, int]  # bytes read, by rule; a missing key counts as one byte
    writes: dict[str, int] = {}  # includes rejected writes


class PausedRules(msgspec.Struct, frozen=True):
    """For each site that holds changes back: its rules in order, as (match, whether it is paused)."""

    sites: dict[str, tuple[tuple[str, bool], ...]] = {}
    version: int = 1

    @classmethod
    def of_shared(cls, rules: Iterable[SiteRule], site: str) -> PausedRules:
        """Return the state in which all keys that a site shares with others are paused."""
        return cls({"": tuple([(rule.match, site in rule.at and len(rule.at) > 1) for rule in rules])})

    def covering(self, first: bytes, end: bytes = b"") -> list[tuple[str, str]]:
        """Return the site and match of each paused rule for the keys from `first` up to `end`, or `first`."""
        first, end, paused = max(first, b"\x01"), end or first + b"\x00", []
        for site, rules in self.sites.items() if first < end else ():
            for match, is_paused in rules:
                start = match.removesuffix("*").encode()
                stop = (end_of(start) if start else end) if match.endswith("*") else start + b"\x00"
                if is_paused and start < end and first < stop:
                    paused.append((site, match))
                if start <= first and end <= stop:
                    break  # no key of the range reaches a later rule
        return paused


class PausedKeys:
    """One member's view of the paused copies at its site."""

    def __init__(self, get: Callable[[bytes], Item | None]) -> None:
        self._get: Final = get
        self._data = b""
        self._rules = PausedRules()

    def rules(self) -> PausedRules:
        """Return the stored state."""
        item = self._get(PAUSED)
        data = b"" if item is None else item.value
        if data != self._data:
            self._rules = msgspec.msgpack.decode(data, type=PausedRules) if data else PausedRules()
            self._data = data
        return self._rules
