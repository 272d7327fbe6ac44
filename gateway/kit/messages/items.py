"""Reads the tags whose values depend on the fields around them: an item's key and time, or a quality."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final, TypeAlias

from gateway.core import quality as q
from gateway.kit.messages.fields import compile_tag
from gateway.kit.messages.models import MessageTag, QualityField
from gateway.kit.messages.paths import ABSENT, ByKey, Steps, comparable, follow, parse_path
from gateway.kit.messages.values import MISSING, Flagged, describe, with_quality

_Trail: TypeAlias = tuple[Any, ...]  # the record, and the node after each step of a path
_Indexes: TypeAlias = dict[tuple[int, str], dict[str | None, list[Any]]]  # by a list's id and a key
Reading: TypeAlias = list[tuple[int, Any, Any]]
"""For each tag that has a value: its row, its value or a `Flagged`, and its time field or `ABSENT`."""


def _trails(record: Any, steps: Steps, indexes: _Indexes) -> list[_Trail]:
    """Return the way to each field at a path, padded with `ABSENT`. Each list is indexed only once."""
    trails: list[_Trail] = [(record,)]
    for step in steps:
        trails = [(*trail, child) for trail in trails for child in _children(trail[-1], step, indexes)]
    return trails


def _children(node: Any, step: str | int | ByKey, indexes: _Indexes) -> Sequence[Any]:
    if not isinstance(step, ByKey) or not isinstance(node, list):
        return (follow(node, (step,)),)
    if (index := indexes.get((id(node), step.key))) is None:
        index = indexes[id(node), step.key] = {}
        for item in node:
            index.setdefault(comparable(follow(item, (step.key,))), []).append(item)
    return index.get(step.text, (ABSENT,))


def _nearest(nodes: Sequence[Any], steps: Steps, indexes: _Indexes) -> Any:
    """Return the field at a path from the last of `nodes` that has it, or `ABSENT`."""
    for node in reversed(nodes):
        for trail in () if node is ABSENT else reversed(_trails(node, steps, indexes)):
            if trail[-1] is not ABSENT:
                return trail[-1]
    return ABSENT


def _state(value: object) -> str | None:
    return None if (text := comparable(value)) is None else text.strip().casefold()


class ItemReader:
    """Takes readings from records. `compile_fields` is faster for tags without keys and qualities."""

    def __init__(self, tags: Sequence[MessageTag], quality: QualityField | None, time: str | None) -> None:
        self._tags: Final = [(tag.steps, compile_tag(tag)) for tag in tags]
        self._time: Final = None if time is None else parse_path(time)
        self._quality: Final = quality
        self._quality_steps: Final = parse_path(quality.at if quality else "")
        self._levels: Final[dict[str | None, q.Quality]] = {}
        if quality is not None:
            self._levels.update(dict.fromkeys(map(_state, quality.uncertain), q.UNCERTAIN))
            self._levels.update(dict.fromkeys(map(_state, quality.good), q.GOOD))

    def readings(self, record: Any) -> list[Reading]:
        """Return at least one reading. If keys repeat, reading n has the nth item with each key."""
        readings: list[Reading] = [[]]
        indexes: _Indexes = {}
        for row, (steps, convert) in enumerate(self._tags):
            number = 0
            for trail in _trails(record, steps, indexes):
                field = trail[-1]
                result = self._qualified(
                    MISSING if field is ABSENT else convert(field), steps, trail, indexes
                )
                if result is MISSING:  # a bad quality counts even without a value
                    continue
                if number == len(readings):
                    readings.append([])
                time = ABSENT
                if self._time is not None:
                    items = [trail[depth] for depth, step in enumerate(steps, 1) if isinstance(step, ByKey)]
                    time = _nearest([record, *items], self._time, indexes)
                readings[number].append((row, result, time))
                number += 1
        return readings

    def _qualified(self, result: Any, steps: Steps, trail: _Trail, indexes: _Indexes) -> Any:
        keys = self._quality
        if keys is None or steps[-len(self._quality_steps) :] == self._quality_steps:
            return result  # a tag may show the quality field itself
        state = _nearest(trail, self._quality_steps, indexes)
        if state is ABSENT:
            problem = f"the last message has no quality field {keys.at}"
            return result if keys.optional else with_quality(result, q.UNCERTAIN, problem)
        level = self._levels.get(_state(state))
        if level is None:
            problem = f"its quality field {keys.at} is {describe(state)}, which is not in `good`"
            return Flagged(None, q.BAD | q.DEVICE_FAILURE, problem)
        return with_quality(result, level) if level else result
