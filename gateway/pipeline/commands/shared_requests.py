"""Decides which values of a group are sent in one request."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from itertools import takewhile
from typing import Final

from gateway.core.command import Command
from gateway.core.contracts.abilities import implements
from gateway.core.contracts.shared_writes import BatchingTarget, CombiningTarget
from gateway.core.point import ValueType
from gateway.core.ports import CommandTarget
from gateway.pipeline.commands.admission import Admission

# Limit (Commands): Values of a recipe in one request. The protocol or the device may allow fewer.
# Beyond: The others follow in further requests.
BATCH_MAX: Final = 100


class SharedRequests:
    """Splits one group into requests.

    A device need not apply the values of a request in order, and continues after one that fails. So values
    that may enable or trigger something, or that depend on the order, go alone.
    """

    def __init__(
        self, commands: Sequence[Command], admission: Admission, has_overlaps: Callable[[str], bool]
    ) -> None:
        """`has_overlaps(target)` returns whether a tag's commands can set another tag."""
        self._commands: Final = commands
        self._admission: Final = admission
        self._has_overlaps: Final = has_overlaps
        self._counts: Final = Counter(command.target for command in commands)
        self._is_batch = False  # whether the last run is for a `BatchingTarget`

    def next_run(self, start: int, route: CommandTarget) -> range:
        """Return the indexes of the values that the driver `route` sends together with that at `start`."""
        rest, count = self._commands[start:], 1
        while count < len(rest) and _can_combine(route, rest[: count + 1]):
            count += 1
        self._is_batch = count == 1
        if self._is_batch and start and implements(route, BatchingTarget):
            set_points = list(takewhile(self._is_set_point, rest[:-1][:BATCH_MAX]))
            count = max(route.batch_length(set_points), 1) if len(set_points) > 1 else 1
        return range(start, start + count)

    def still_fits(self, run: range, route: CommandTarget) -> bool:
        """Return whether the last result of `next_run` is still valid. A reload may have changed the tags."""
        commands = self._commands[run.start : run.stop]
        return all(map(self._is_set_point, commands)) if self._is_batch else _can_combine(route, commands)

    def _is_set_point(self, command: Command) -> bool:
        """Return whether a value is a plain number, and the only one of the group that changes its output."""
        if (writable := self._admission.points.get(command.target)) is None:
            return False
        point = writable.point
        return (
            point.type in {ValueType.INT, ValueType.FLOAT}
            and not (point.labels or point.states or point.flags)
            and self._admission.is_repeatable(command)
            and self._counts[command.target] == 1
            and not self._has_overlaps(command.target)
        )


def _can_combine(route: CommandTarget, commands: Sequence[Command]) -> bool:
    """Return whether the driver `route` sends these commands in one write. A tag can be in it only once."""
    return (
        implements(route, CombiningTarget)
        and len({command.target for command in commands}) == len(commands)
        and route.can_combine(commands)
    )
