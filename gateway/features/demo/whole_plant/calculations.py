"""Recomputes calculated tags from the received values, independently of the gateway's code."""

from __future__ import annotations

import math
import re
from collections import deque
from itertools import pairwise
from typing import Final, NamedTuple

from gateway.config.site import Site
from gateway.config.tags.virtual import VirtualTag
from gateway.config.values import duration_ns

_NAME: Final = r"[\w-]+(?:/[\w-]+)?"
_SUM: Final = re.compile(rf"{_NAME}( \+ {_NAME})+")
_WINDOW: Final = re.compile(rf"(mean|max)\(({_NAME})\)")
_VALUES_MAX: Final = 10_000  # per input; far more than one window holds
_SLACK_MS: Final = 2  # timestamps in messages are rounded


class _Window(NamedTuple):
    function: str
    source: str
    span_ms: int


class _Step(NamedTuple):
    """An input value, which takes effect between its device timestamp and its arrival at the gateway."""

    earliest_ms: int
    latest_ms: int
    value: float


class Calculations:
    """Expected results of calculated tags. Supports sums, and `mean` and `max` with `every`.

    `sums` maps each sum tag to its operands. `unknown` lists the calculated tags that are not supported.
    """

    def __init__(self, site: Site) -> None:
        self.unknown: Final[list[str]] = []
        self.sums: Final[dict[str, list[str]]] = {}
        self._windows: Final[dict[str, _Window]] = {}
        for device in site.devices.values():
            for tag in device.tags.values():
                if isinstance(tag.model, VirtualTag):
                    self._add(tag.point.name, tag.model)
        self._values: Final[dict[str, deque[_Step]]] = {
            window.source: deque(maxlen=_VALUES_MAX) for window in self._windows.values()
        }

    def _add(self, name: str, tag: VirtualTag) -> None:
        def qualified(other: str) -> str:
            return other if "/" in other else f"{name.partition('/')[0]}/{other}"

        if _SUM.fullmatch(tag.expr):
            self.sums[name] = [qualified(part) for part in tag.expr.split(" + ")]
        elif (match := _WINDOW.fullmatch(tag.expr)) and tag.every and tag.every[0].isdigit():
            self._windows[name] = _Window(match[1], qualified(match[2]), duration_ns(tag.every) // 10**6)
        else:
            self.unknown.append(name)

    def record(self, name: str, value: object, *, at_ms: int, received_ms: int) -> None:
        """Record a received value of any tag. Values must be passed in the gateway's order."""
        if (steps := self._values.get(name)) is not None:
            number = value if isinstance(value, int | float) else math.nan
            earliest_ms = min(at_ms, received_ms) - _SLACK_MS
            if steps:  # a late result cannot take effect before the value that arrived before it
                earliest_ms = max(earliest_ms, steps[-1].earliest_ms)
            steps.append(_Step(earliest_ms, received_ms + _SLACK_MS, number))

    def window(self, name: str, from_ms: int) -> tuple[float, float]:
        """Return the lowest and highest correct result for a window.

        Raises `KeyError` if the tag has no window.
        """
        function, source, span_ms = self._windows[name]
        steps, to_ms = self._values[source], from_ms + span_ms
        while len(steps) > 1 and steps[1].latest_ms < from_ms - span_ms:
            steps.popleft()
        pairs = [
            (step, after)
            for step, after in pairwise([*steps, _Step(to_ms, to_ms, math.nan)])
            if step.earliest_ms < to_ms and after.latest_ms >= from_ms and not math.isnan(step.value)
        ]

        def within(since_ms: int, until_ms: int) -> int:
            return max(0, min(until_ms, to_ms) - max(since_ms, from_ms))

        if function == "max":
            sure = [step.value for step, after in pairs if within(step.latest_ms, after.earliest_ms)]
            return max(sure, default=-math.inf), max((step.value for step, _ in pairs), default=math.nan)
        total = sum(step.value * within(step.earliest_ms, after.earliest_ms) for step, after in pairs)
        slack = sum(
            abs(after.value - step.value) * within(after.earliest_ms, after.latest_ms)
            for step, after in pairs
            if not math.isnan(after.value)
        )
        return (total - slack) / span_ms, (total + slack) / span_ms
