"""Reads tags by following the fields of a record, so that the cost does not depend on the absent tags."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from operator import itemgetter
from typing import Any, Final, TypeAlias

from gateway.core import quality as q
from gateway.kit.messages.fields import Convert, compile_tag
from gateway.kit.messages.models import MessageTag, QualityField
from gateway.kit.messages.paths import ABSENT, ByKey, Steps, comparable, follow, parse_path
from gateway.kit.messages.values import MISSING, Flagged, describe, with_quality

Reading: TypeAlias = list[tuple[int, Any, Any]]
"""For each tag that has a value: its row, its value or a `Flagged`, and its time field or `ABSENT`."""


class _Branch:
    """The tags whose paths start with the same steps."""

    __slots__ = ("by_key", "next", "tags")

    def __init__(self) -> None:
        # those whose path ends here: row, conversion, and whether the quality field applies
        self.tags: Final[list[tuple[int, Convert, bool]]] = []
        self.next: Final[dict[str | int | ByKey, _Branch]] = {}
        self.by_key: Final[dict[str, dict[str | None, _Branch]]] = {}  # the `ByKey` steps of `next`

    def extend(self, step: str | int | ByKey) -> _Branch:
        """Return the branch after a step, and add it if it is new."""
        branch = self.next.setdefault(step, _Branch())
        if isinstance(step, ByKey):
            self.by_key.setdefault(step.key, {})[step.text] = branch
        return branch

    def children(self, node: Any) -> Iterator[tuple[_Branch, Any, bool]]:
        """Yield each next branch that a node has, with its field and whether a key has selected that."""
        if isinstance(node, dict):
            for name in node if len(node) < len(self.next) else self.next:
                if isinstance(name, str) and name in node and name in self.next:
                    yield self.next[name], node[name], False
        elif isinstance(node, list):
            for index, item in enumerate(node):
                if index in self.next:
                    yield self.next[index], item, False
                for key, branches in self.by_key.items() if isinstance(item, dict) else ():
                    if (branch := branches.get(comparable(item.get(key)))) is not None:
                        yield branch, item, True


def _last_field(node: Any, steps: Steps, default: Any) -> Any:
    """Return the field at a path, or `default`. Of items with equal keys, the last that has it counts."""
    for depth, step in enumerate(steps, 1):
        if isinstance(step, ByKey) and isinstance(node, list):
            for item in node:
                if comparable(follow(item, (step.key,))) == step.text:
                    default = _last_field(item, steps[depth:], default)
            return default
        node = follow(node, (step,))
    return default if node is ABSENT else node


def _state(value: object) -> str | None:
    return None if (text := comparable(value)) is None else text.strip().casefold()


class ItemReader:
    """Takes readings from records. `compile_fields` is faster for full records without keys and qualities."""

    def __init__(self, tags: Iterable[MessageTag], quality: QualityField | None, time: str | None) -> None:
        self._time: Final = None if time is None else parse_path(time)
        self._quality: Final = quality
        self._quality_steps: Final = parse_path(quality.at if quality else "")
        self._levels: Final[dict[str | None, q.Quality]] = {}
        if quality is not None:
            self._levels.update(dict.fromkeys(map(_state, quality.uncertain), q.UNCERTAIN))
            self._levels.update(dict.fromkeys(map(_state, quality.good), q.GOOD))
        self._root: Final = _Branch()
        for row, tag in enumerate(tags):
            branch, steps = self._root, tag.steps
            for step in steps:
                branch = branch.extend(step)
            # a tag may show the quality field itself
            is_qualified = quality is not None and steps[-len(self._quality_steps) :] != self._quality_steps
            branch.tags.append((row, compile_tag(tag), is_qualified))

    def readings(self, record: Any) -> list[Reading]:
        """Return at least one reading. If keys repeat, reading n has the nth item with each key."""
        fields: Reading = []
        self._collect(self._root, record, ABSENT, self._time_in(record, ABSENT), fields)
        fields.sort(key=itemgetter(0))
        readings: list[Reading] = [[]]
        number, last_row = 0, None
        for field in fields:
            number, last_row = number + 1 if field[0] == last_row else 0, field[0]
            if number == len(readings):
                readings.append([])
            readings[number].append(field)
        return readings

    def _collect(self, branch: _Branch, node: Any, state: Any, time: Any, fields: Reading) -> None:
        """Add the fields at and below a node. `state` and `time` are the nearest ones above it."""
        if self._quality is not None:
            state = _last_field(node, self._quality_steps, state)
        for row, convert, is_qualified in branch.tags:
            result = MISSING if node is ABSENT else convert(node)
            if is_qualified:
                result = self._qualified(result, state)
            if result is not MISSING:
                fields.append((row, result, time))
        if not branch.next:
            return
        children: Iterable[tuple[_Branch, Any, bool]] = branch.children(node)
        if state is not ABSENT and _state(state) not in self._levels:  # it counts even without a value
            children = list(children)
            present = {child for child, _, _ in children}
            children += [(child, ABSENT, False) for child in branch.next.values() if child not in present]
        for child, field, is_item in children:
            self._collect(child, field, state, self._time_in(field, time) if is_item else time, fields)

    def _time_in(self, node: Any, default: Any) -> Any:
        return default if self._time is None else _last_field(node, self._time, default)

    def _qualified(self, result: Any, state: Any) -> Any:
        keys = self._quality
        assert keys is not None
        if state is ABSENT:
            problem = f"the last message has no quality field {keys.at}"
            return result if keys.optional else with_quality(result, q.UNCERTAIN, problem)
        level = self._levels.get(_state(state))
        if level is None:
            problem = f"its quality field {keys.at} is {describe(state)}, which is not in `good`"
            return Flagged(None, q.BAD | q.DEVICE_FAILURE, problem)
        return with_quality(result, level) if level else result
