"""Counts the records of a lane for the account of the history."""

from __future__ import annotations

from gateway.disk.writer import Group


class RecordCounts:
    """The records that have entered and left a lane in this run."""

    def __init__(self) -> None:
        self.accepted = 0  # present or missing at startup, or appended since
        self.retired = 0  # removed within the configured limits
        self._group: Group | None = None
        self._before: list[tuple[Group, int]] = []  # uncommitted groups, with `accepted` before each

    def add(self, group: Group, count: int) -> None:
        """Count records that were appended to a commit group."""
        if group is not self._group:
            self._group, before = group, self._before
            while before and before[0][0].is_committed():
                del before[0]
            before.append((group, self.accepted))
        self.accepted += count

    @property
    def uncommitted(self) -> int:
        """The number of records that are not on disk yet."""
        return next((self.accepted - count for group, count in self._before if not group.is_committed()), 0)
