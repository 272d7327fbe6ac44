"""Remembers for which field point, type and unit each desired value was set. Does no I/O."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from gateway.core.changes.write_meaning import WriteMeaning
from gateway.core.crdt.conflict_resolution import SPLITTING_RULES, BothChanged, is_gateway, is_same, read
from gateway.core.crdt.replica import Replica

KNOWN: Final = "cloud/"  # prefix of the paths with a cloud's last known desired values
UNDATED_MS: Final = 2**53  # the time of a change until the clock is synchronised


class PathMeaning(msgspec.Struct, frozen=True, array_like=True, omit_defaults=True):
    """The meaning of the desired values at one path. This is a stored format."""

    current: WriteMeaning
    previous: WriteMeaning | None = None  # of values that were set before `since_ms`, but arrive later
    since_ms: int = 0
    # Values that were present at a change. Their time decides nothing, because a cloud may repeat them.
    values: tuple[tuple[Any, WriteMeaning], ...] = ()


class DesiredMeanings:
    """The meanings of the desired values in one replica."""

    def __init__(self, paths: dict[str, PathMeaning]) -> None:
        """`paths` is by tag name."""
        self._paths: Final = dict(paths)
        self.marked = frozenset(tag for tag, path in paths.items() if path.values)  # may have `values`
        self._latest_ms = max((path.since_ms for path in paths.values()), default=0)

    def to_saved(self) -> dict[str, PathMeaning]:
        """Return the state to store."""
        return dict(self._paths)

    def limit_times(self, now_ms: int) -> bool:
        """Date the changes that seem to be in the future by a synchronised clock. Return whether any did."""
        if self._latest_ms <= now_ms:
            return False
        self._latest_ms = now_ms
        for tag, path in self._paths.items():
            self._paths[tag] = msgspec.structs.replace(path, since_ms=min(path.since_ms, now_ms))
        return True

    def accepted_for(self, replica: Replica, tag: str, rule: BothChanged) -> WriteMeaning | None:
        """Return the meaning for which a tag's desired value was set, or None if that is unknown."""
        path = self._paths.get(tag)
        if path is None or (path.previous is None and not path.values):
            return None if path is None else path.current
        desired = read(replica, f"desired/{tag}", rule)
        if desired is None:
            return path.current
        present = [change.value for change in desired.choices] or [desired.value]
        for value, meaning in path.values:
            if rule in SPLITTING_RULES or _contains(present, value):  # a merged value includes earlier ones
                return meaning
        is_earlier = 0 < desired.at_ms < path.since_ms and not is_gateway(desired.site)
        return path.previous if is_earlier else path.current

    def configure(self, replica: Replica, tag: str, rule: BothChanged, new: WriteMeaning, at_ms: int) -> None:
        """Set the meaning of future values."""
        path = self._paths.setdefault(tag, PathMeaning(new))
        if path.current == new:
            return
        accepted = self.accepted_for(replica, tag, rule) or path.current
        values = [
            (value, next((meaning for other, meaning in path.values if is_same(value, other)), accepted))
            for value in _present(replica, tag, rule)
        ]
        self._paths[tag] = PathMeaning(new, path.current, at_ms, tuple(values))
        self._latest_ms = max(self._latest_ms, at_ms)
        if values:
            self.marked |= {tag}

    def assign(self, tag: str, values: list[Any], meaning: WriteMeaning | None = None) -> None:
        """Record the meaning of values, by default the current one."""
        path = self._paths.get(tag)
        if path is not None and (meaning or path.previous or path.values):
            others = [item for item in path.values if not _contains(values, item[0])]
            stated = [(value, meaning or path.current) for value in values]
            self._paths[tag] = msgspec.structs.replace(path, values=(*stated, *others))
            self.marked |= {tag}

    def drop_replaced(self, replica: Replica, tag: str, rule: BothChanged) -> None:
        """Forget the values that neither side desires any more."""
        path, present = self._paths[tag], _present(replica, tag, rule)
        values = tuple([item for item in path.values if _contains(present, item[0])])
        if present and rule in SPLITTING_RULES:
            values = path.values[:1]
        self._paths[tag] = msgspec.structs.replace(path, values=values)


def _present(replica: Replica, tag: str, rule: BothChanged) -> list[Any]:
    desired = read(replica, f"desired/{tag}", rule)
    values = [] if desired is None else [desired.value, *(change.value for change in desired.choices)]
    values += [change.value for change in replica.changes(KNOWN + tag)]
    return [value for value in values if value is not None]


def _contains(values: Iterable[Any], value: Any) -> bool:
    return any(is_same(value, other) for other in values)
