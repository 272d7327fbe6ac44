"""The successive configurations of a changing site, in terms of field points such as `2:sp`."""

from __future__ import annotations

import math
from itertools import pairwise
from typing import NamedTuple

from tests.simulation.gateway.trace import Trace


class Definition(NamedTuple):
    """How a configuration presents a field point."""

    name: str
    identity: str
    type: str
    scale: float
    unit: str


class Wire(NamedTuple):
    """The place of a signal in the plant."""

    unit: int
    register: int
    refits: int = 0  # how often its meter was replaced at the same address

    @property
    def address(self) -> tuple[int, int]:
        return self.unit, self.register


class Rule(NamedTuple):
    receiver: str
    topic: str  # the first level; empty if the protocol has none
    points: tuple[str, ...]
    text: str


class Edition(NamedTuple):
    """One configuration. It took effect between `from_s` and `applied_s`."""

    from_s: float
    applied_s: float
    how: str  # form, editor, reload, stopped, rollback, restore or start
    points: dict[str, Definition]
    names: dict[str, str]  # of the uplink or server of each receiver
    rules: dict[str, Rule]  # by a mark that no edit changes
    served: dict[tuple[str, str], str]  # the field point for each receiver and address
    moved: dict[tuple[str, str], str]  # addresses that a pattern took, with their previous field point
    known: dict[tuple[str, str], str]  # what clients expect; while any has moved, also at unused addresses
    wiring: dict[str, Wire]

    def origin(self, point: str) -> object:
        """Return all that determines the readings of a field point."""
        tag = self.points.get(point)
        return tag and (self.wiring[point], tag.type, tag.scale, tag.unit)

    def point_at(self, receiver: str, target: str) -> str | None:
        """Return the field point that a receiver means by a name or an address."""
        if "/" in target:
            return next((point for point, tag in self.points.items() if tag.name == target), None)
        return self.moved.get((receiver, target)) or self.served.get((receiver, target))


class Editions:
    """An index of the notes `edition`."""

    def __init__(self, trace: Trace) -> None:
        self.all: list[Edition] = [note.data for note in trace.noted("edition")]
        self._ends = [*(edition.applied_s for edition in self.all[1:]), math.inf]

    def during(self, from_s: float, to_s: float = math.inf) -> list[Edition]:
        """Return those that may have been in effect at some time within a period."""
        return [
            edition
            for edition, end_s in zip(self.all, self._ends, strict=True)
            if edition.from_s <= to_s and end_s > from_s
        ]

    def restored(self, from_s: float, to_s: float, *, by_s: float) -> list[Edition]:
        """Return those that a trial had replaced within a period, and that a rollback restored by `by_s`."""
        return [
            before
            for before, trial, after in zip(self.all, self.all[1:], self.all[2:], strict=False)
            if trial.how in {"form", "editor"} and trial.from_s <= to_s and after.applied_s > from_s
            if after.how in {"rollback", "start"} and after.rules == before.rules and after.from_s <= by_s
        ]

    def definitions(self, point: str, from_s: float, to_s: float = math.inf) -> list[Definition]:
        return [edition.points[point] for edition in self.during(from_s, to_s) if point in edition.points]

    def names(self, point: str, from_s: float, to_s: float) -> set[str]:
        """Return the names of a field point's tag, also after a single change has corrected its address."""
        names = {tag.name for tag in self.definitions(point, from_s, to_s)}
        for old, new in pairwise(self.during(from_s, to_s)):
            if point in old.points and point not in new.points:
                for added in new.points.keys() - old.points.keys():
                    if new.points[added].identity == old.points[point].identity:
                        names |= {tag.name for tag in self.definitions(added, new.applied_s, to_s)}
        return names

    def holders(self, identity: str, from_s: float, to_s: float) -> set[str]:
        """Return the field points that had an identity within a period."""
        editions = self.during(from_s, to_s)
        return {point for item in editions for point, tag in item.points.items() if tag.identity == identity}

    def neighbours(self, point: str, from_s: float, to_s: float) -> set[str]:
        """Return the field points that had any address of one within a period, including itself."""
        wires = {item for edition in self.during(from_s, to_s) for item in edition.wiring.items()}
        addresses = {wire.address for other, wire in wires if other == point}
        return {other for other, wire in wires if wire.address in addresses}

    def is_undone(self, point: str, at_s: float, until_s: float) -> bool:
        """Return whether the address and scale that a field point had at one time were then rolled back."""
        trial, *later = self.during(at_s, until_s)
        return any(
            edition.how in {"rollback", "start"} and edition.origin(point) != trial.origin(point)
            for edition in later[:1]
        )

    def brought_back(self, to_s: float = math.inf) -> set[str]:
        """Return the field points that a rollback or restore brought back, or a restore readdressed."""
        return {
            point
            for old, new in pairwise(self.during(0, to_s))
            if new.how in {"rollback", "start", "restore"}
            for point, tag in new.points.items()
            if point not in old.points
            or (
                new.how == "restore"
                and (
                    old.wiring.get(point) != new.wiring.get(point)
                    or old.point_at("", tag.name) not in {point, None}
                )
            )
        }

    def returns_elsewhere(self, point: str, from_s: float) -> bool:
        """Return whether a tag is removed, and then added at another address, which makes it another tag."""
        wires = [edition.wiring.get(point) for edition in self.during(from_s)]
        return any(wires[0] != wire for gap, wire in pairwise(wires) if wire and not gap and wires[0])

    def heirs(self, point: str, from_s: float, to_s: float) -> set[str]:
        """Return the field points that may have the state of one, including itself.

        State passes to the next holder of its identity, and a field point can take it along to a new `uid`.
        """
        points, identities = {point}, set()
        for edition in self.during(from_s, to_s):
            identities |= {tag.identity for other, tag in edition.points.items() if other in points}
            points |= {other for other, tag in edition.points.items() if tag.identity in identities}
        return points

    def continues(self, point: str, from_s: float, to_s: float) -> bool:
        """Return whether the state that a field point had at one time is due to it at another.

        It is if only forms were used, or if the point has the same identity again and no other had it.
        """
        first, *later = self.during(from_s, to_s)
        last = later[-1] if later else first
        if point not in first.points or point not in last.points:
            return False
        if all(edition.how == "form" and point in edition.points for edition in later):
            return True
        identity = first.points[point].identity
        return identity == last.points[point].identity and self.holders(identity, from_s, to_s) == {point}
