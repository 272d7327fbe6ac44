"""Decides whether two commands write to the same place. The texts of outputs are stored.

An output is an address, followed by steps that each select a part of it: a name, a range, or ` bit N`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from typing import Final, Protocol, runtime_checkable

from msgspec import UnsetType

from gateway.core.point import Value

ANY: Final = "*"  # a step that is not known before the device is asked
_RANGE: Final = re.compile(r"(\d+)\.\.(\d+)")


@runtime_checkable
class OutputResolvingLink(Protocol):
    """A compiled link that needs a database or its peer to tell which addresses are the same output."""

    def resolved_outputs(self, tag: str) -> Sequence[str]:
        """Return the outputs of `device/tag` as far as they are known now."""
        ...


@runtime_checkable
class OutputFollowingLink(Protocol):
    """An `OutputResolvingLink` whose peer can move an output, even while no tag addresses it."""

    def follow_outputs(self, outputs: Collection[tuple[str, str]]) -> None:
        """Set the inhibited outputs, as pairs of station and output. Resolve them before each write."""
        ...

    def followed_output(self, station: str, output: str) -> str:
        """Return what one of these outputs last resolved to, or "" if it is not resolved."""
        ...


@runtime_checkable
class MemberResolvingLink(Protocol):
    """A compiled link that needs its peer to tell which of its writable tags contain each other."""

    def related_tags(self, tag: str) -> Sequence[str]:
        """Return the tags that contain `device/tag` or are a part of it, as far as they are known now."""
        ...

    def related_value(self, tag: str, *, written: str, value: Value) -> Value | UnsetType:
        """Return the raw value that a related tag gets from a write, as `Tag.value_after_write` does."""
        ...


def part_of(address: str, *steps: str | range) -> str:
    """Return the output that `steps` select within an address."""
    texts = [step if isinstance(step, str) else f"{step.start}..{step.stop - 1}" for step in steps]
    return "\t".join([address, *texts])


def split_output(output: str) -> tuple[str, list[str]]:
    """Return the address and the steps of an output."""
    address, *steps = output.replace(" bit ", "\tbit ").split("\t")
    return address, steps


def overlap(first: Sequence[str], second: Sequence[str]) -> bool:
    """Return whether two parts of one address may have anything in common."""
    return all(map(_steps_overlap, first, second))


def _steps_overlap(first: str, second: str) -> bool:
    if (one := _RANGE.fullmatch(first)) and (other := _RANGE.fullmatch(second)):
        return int(one[1]) <= int(other[2]) and int(other[1]) <= int(one[2])
    return first == second or ANY in {first, second}


class _Node:
    __slots__ = ("children", "names", "ranges")

    def __init__(self) -> None:
        self.names: Final[list[str]] = []
        self.children: Final[dict[str, _Node]] = {}  # by address or step
        self.ranges: Final[list[tuple[int, int, _Node]]] = []  # the children that are ranges

    def overlapping(self, steps: Sequence[str]) -> Iterator[str]:
        yield from self.names
        if not steps or steps[0] == ANY:
            children = list(self.children.values())
        else:
            children = [self.children[ANY]] if ANY in self.children else []
            if bounds := _RANGE.fullmatch(steps[0]):
                first, last = int(bounds[1]), int(bounds[2])
                children += [child for low, high, child in self.ranges if low <= last and first <= high]
            elif steps[0] in self.children:
                children.append(self.children[steps[0]])
        for child in children:
            yield from child.overlapping(steps[1:])


class OutputIndex:
    """Finds the names whose outputs `overlap` a given one, without comparing it with each."""

    def __init__(self) -> None:
        self._root: Final = _Node()

    def add(self, output: str, name: str) -> None:
        """Record that `name` writes to an output."""
        address, steps = split_output(output)
        node = self._root
        for step in (address, *steps):
            if step not in node.children:
                child = node.children[step] = _Node()
                if bounds := _RANGE.fullmatch(step):
                    node.ranges.append((int(bounds[1]), int(bounds[2]), child))
            node = node.children[step]
        node.names.append(name)

    def overlapping(self, output: str) -> Iterator[str]:
        """Yield the names that write to a part of an output, some of them repeatedly."""
        address, steps = split_output(output)
        if address in self._root.children:
            yield from self._root.children[address].overlapping(steps)
