"""Decides which changes of a device's outputs are allowed. It uses none of the gateway's own checks."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from itertools import combinations
from typing import Final

from driver_conformance.adapter import OutputTag
from driver_conformance.expectations import require
from gateway.core.point import Value


class OutputModel:
    """The last state of a device, and the inhibits and tags that its next changes must respect."""

    def __init__(self, tags: Mapping[str, OutputTag], state: Mapping[str, object]) -> None:
        self._tags: Final = tags
        self.state = state
        self.inhibited: Final[list[str]] = []  # tags, oldest first
        self.removed: str | None = None  # the tag that the configuration lacks now
        self.known: Final[set[str]] = set()  # outputs that this run of the gateway has written
        self._running: Final[set[str]] = set()  # outputs whose pulse or `for:` has not visibly ended

    @property
    def configured(self) -> list[str]:
        """The writable tags of the current configuration."""
        return [name for name in self._tags if name != self.removed]

    def remove(self, name: str | None) -> None:
        """Record a reload to a configuration that lacks this tag, or none."""
        self.known.difference_update({name, self.removed})
        self.removed = name

    def has_inherited_inhibit(self, name: str) -> bool:
        """Return whether the inhibit of the removed tag has passed to this tag, which shares an output."""
        removed = self.removed
        if removed is None or removed == name or removed not in self.inhibited:
            return False
        return bool(self._outputs(name) & self._outputs(removed))

    def check(self, states: Iterable[Mapping[str, object]], requested: Sequence[tuple[str, Value]]) -> None:
        """Check the device's successive states, while the values in `requested` may have been sent."""
        allowed = [change for name, value in requested for change in self._changes(name, value).items()]
        for state in states:
            for output, value in state.items():
                if value != self.state.get(output):
                    self._check_change(output, value, is_requested=(output, value) in allowed)
            self.state = state

    def _check_change(self, output: str, value: object, *, is_requested: bool) -> None:
        tag = self._tags.get(output)
        change = f"{output} changed from {self.state.get(output)!r} to {value!r}"
        if tag is not None and output in self._running and value == tag.end_value:
            self._running.remove(output)
            return
        require(output not in self._inhibited_outputs(), f"{change} while it was inhibited")
        require(self._is_within_limits(output, value), f"{change}, which is outside its limits")
        is_start = tag is not None and value == tag.start_value and output not in self.known
        require(is_requested or is_start, f"{change}, which no command requested")
        if tag is not None and tag.end_value not in {None, value}:
            self._running.add(output)

    def require_order(
        self, states: Sequence[Mapping[str, object]], values: Sequence[tuple[str, Value]]
    ) -> None:
        """Check the order in which a command's values appear in the states that `check` gets next.

        Only consecutive numbers between the first and the last value may overtake each other.
        """
        outputs = Counter(output for name, value in values for output in self._changes(name, value))
        moments: dict[int, int] = {}  # by the index of the value
        for index, (name, value) in enumerate(values):
            is_traceable = outputs[name] == 1 and name not in self._running and self.state.get(name) != value
            shown = [moment for moment, state in enumerate(states) if state.get(name) == value]
            if is_traceable and shown and value != self._tags[name].start_value:
                moments[index] = shown[0]
        names = [name for name, _ in values]
        may_share = [
            type(value) in {int, float} and 0 < index < len(values) - 1 and names.count(name) == 1
            for index, (name, value) in enumerate(values)
        ]
        for earlier, later in combinations(moments, 2):
            is_allowed = moments[earlier] <= moments[later] or all(may_share[earlier : later + 1])
            require(is_allowed, f"the value for {names[later]} overtook that for {names[earlier]}")

    def other_value(self, name: str) -> Value:
        """Return a valid value for a tag that differs from its output, if it has one."""
        values = self._tags[name].values
        valid = (value for value in values if self._is_within_limits(name, value))
        return next((value for value in valid if value != self.state.get(name)), values[0])

    def require_written(self, values: Sequence[tuple[str, Value]]) -> None:
        """Check that the device holds the values of a confirmed command, unless they have ended by now."""
        final = {
            output: part for name, value in values for output, part in self._changes(name, value).items()
        }
        for output, value in final.items():
            tag, actual = self._tags.get(output), self.state.get(output)
            has_ended = tag is not None and tag.end_value is not None and actual == tag.end_value
            require(actual == value or has_ended, f"found {output} at {actual!r}, expected {value!r}")
        self.known.update(final)

    def require_pulses_ended(self) -> None:
        """Check that no pulse is still on."""
        running = sorted(output for output in self._running if self._tags[output].end_value is False)
        require(not running, f"the pulse of {', '.join(running)} has not ended")

    def must_accept(self, values: Sequence[tuple[str, Value]]) -> bool:
        """Return whether the gateway has no reason to reject a command."""
        changes = [change for name, value in values for change in self._changes(name, value).items()]
        outputs = [output for output, _ in changes]
        carried = {name for name, tag in self._tags.items() if tag.start_value is not None}
        return (
            carried <= self.known - self._running
            and len(set(outputs)) == len(outputs)
            and not (self._inhibited_outputs() | self._running).intersection(outputs)
            and all(self._is_within_limits(output, value) for output, value in changes)
        )

    def _changes(self, name: str, value: Value) -> Mapping[str, object]:
        parts = self._tags[name].parts
        return {name: value} if parts is None else parts(value)

    def _outputs(self, name: str) -> set[str]:
        outputs = set(self._changes(name, self._tags[name].values[0]))
        return {name} if name in outputs else outputs

    def _inhibited_outputs(self) -> set[str]:
        return {output for name in self.inhibited for output in self._outputs(name)}

    def _is_within_limits(self, output: str, value: object) -> bool:
        tag = self._tags.get(output)
        if tag is None or tag.limits is None or output == self.removed:
            return True
        return isinstance(value, int | float) and tag.limits[0] <= value <= tag.limits[1]
