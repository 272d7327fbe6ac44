"""Where data may lie, how long it must stay, and how long it may."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import msgspec

from gateway.cluster.replication.rules import RuleFinder


class Law(msgspec.Struct, frozen=True, kw_only=True):
    """What a rule demands of its keys."""

    match: str
    sites: frozenset[str]  # where they may lie
    keep_s: float = 0.0  # for how long nobody may remove or replace them
    delete_after_s: float = 0.0  # when they have to be gone; 0: never


class Entry(msgspec.Struct, frozen=True):
    """A key as a site's store has it, or had it."""

    key: bytes
    age_s: float  # since it was written; of a removed one: when it was removed
    is_removed: bool = False


class Violation(msgspec.Struct, frozen=True, kw_only=True):
    """What is against a rule."""

    key: str
    match: str
    found: str
    expected: str


class Compliance:
    """The laws of all rules. Keys without a rule stay at their site."""

    def __init__(self, laws: Sequence[Law]) -> None:
        self._laws: Final = tuple(laws)
        self._rules: Final = RuleFinder([law.match for law in laws])

    def law(self, key: bytes) -> Law | None:
        """That of a key."""
        at = self._rules.find(key)
        return None if at is None else self._laws[at]

    def may_change(self, key: bytes, age_s: float) -> bool:
        """Whether somebody may remove or replace it at that age."""
        law = self.law(key)
        return law is None or age_s >= law.keep_s

    def must_go(self, key: bytes, age_s: float) -> bool:
        """Whether its time is over."""
        law = self.law(key)
        return law is not None and 0 < law.delete_after_s <= age_s

    def violations(self, site: str, entries: Iterable[Entry], *, late_s: float = 0.0) -> Iterator[Violation]:
        """What a site's store says against the rules. `late_s`: how long a removal may take."""
        for one in entries:
            law = self.law(one.key)
            if law is None:
                continue
            found = expected = ""
            if one.is_removed:
                if one.age_s < law.keep_s:
                    found, expected = f"removed after {days(one.age_s)}", f"kept for {days(law.keep_s)}"
            elif site not in law.sites:
                found, expected = f"at {site}", f"at {', '.join(sorted(law.sites))} only"
            elif law.delete_after_s and one.age_s > law.delete_after_s + late_s:
                found, expected = f"{days(one.age_s)} old", f"removed after {days(law.delete_after_s)}"
            if found:
                name = one.key.decode(errors="backslashreplace")
                yield Violation(key=name, match=law.match, found=found, expected=expected)


def days(for_s: float) -> str:
    """A duration for people."""
    for unit, size in (("d", 86_400), ("h", 3600), ("m", 60)):
        if for_s >= size:
            return f"{for_s / size:.3g} {unit}" if for_s < 1000 * size else f"{for_s / size:.0f} {unit}"
    return f"{for_s:.3g} s"
