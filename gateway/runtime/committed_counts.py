"""The totals that have changed since the file `counters` was saved, as positions in the journal.

The file is a checkpoint, and names the run and the number of the save. A position applies only to a
checkpoint of its own run. So a file from a backup, or one that another release has saved, is never mixed
with the journal. The file `spans` is continued in the same way, by positions with a prefix of their own.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

from msgspec.structs import replace

from gateway.pipeline.flow.calculated.counters import Count
from gateway.pipeline.journal.codec import decode_values, encode_values

GROUP_MAX: Final = 16  # totals of a device that share a position, which each change writes completely
_CHECKPOINT: Final = "checkpoint"  # no tag has this identity
_STATES, _NAMES = "=", "#"  # the first characters of the keys


class _Group:
    """Some totals of one device. Their names are long, so they are written only when they change."""

    __slots__ = ("key", "names", "states")

    def __init__(self, key: str) -> None:
        self.key: Final = key
        self.names: Final[dict[str, Any]] = {}
        self.states: Final[dict[str, list[Any]]] = {}


class CommittedCounts:
    """Encodes the changed totals of one run. Performs no I/O."""

    def __init__(self, run_id: int, prefix: str = "") -> None:
        self._prefix: Final = prefix
        self._run: Final = str(run_id)
        self._number = 0  # of the last checkpoint
        self._has_changes = False  # since that checkpoint
        self._latest: dict[str, Count] = {}
        self._groups: Final[dict[str, _Group]] = {}  # by the identity of a total
        self._of_device: Final[dict[str, list[_Group]]] = {}

    def checkpoint(self, running: Iterable[Count]) -> Count:
        """Return the record to save with the current counts."""
        self._number += self._has_changes
        self._has_changes = False
        self._latest = {count.tag: count for count in running}
        return Count(_CHECKPOINT, self._run, self._number)

    def positions(self, counts: Iterable[Count]) -> dict[str, bytes]:
        """Return the positions to append for the current state of some totals."""
        changed: dict[_Group, bool] = {}  # whether its names have changed too
        for count in counts:
            tag, readings = count.tag, count.readings
            if self._latest.get(tag) == count:
                continue
            self._latest[tag], self._has_changes = count, True
            group = self._groups.get(tag) or self._add(tag)
            names = tag, count.of, count.basis, count.units, readings and [key for key, _ in readings]
            changed[group] = changed.get(group) or group.names.get(tag) != names
            group.names[tag] = names
            state = group.states[tag] = [self._number, count.value]
            if readings or count.is_partial or count.span_ns is not None or count.before is not None:
                state += count.is_partial, count.span_ns, count.before, *[value for _, value in readings]
        positions = {_STATES + group.key: encode_values([*group.states.values()]) for group in changed}
        for group, has_new_names in changed.items():
            if has_new_names:
                listed: list[Any] = [
                    [*own, [*units], [*map(list, keys)]] for *own, units, keys in group.names.values()
                ]
                positions[_NAMES + group.key] = encode_values([self._run, *listed])
        return {self._prefix + key: position for key, position in positions.items()}

    def _add(self, identity: str) -> _Group:
        device = identity.partition("/")[0]
        groups = self._of_device.setdefault(device, [])
        if not groups or len(groups[-1].names) == GROUP_MAX:
            groups.append(_Group(hashlib.sha256(f"{device}/{len(groups)}".encode()).hexdigest()[:10]))
        self._groups[identity] = groups[-1]
        return groups[-1]


def has_checkpoint(saved: Iterable[Count]) -> bool:
    """Return whether the records of the file come from a run that had totals in its journal."""
    return any(count.tag == _CHECKPOINT for count in saved)


def continued(saved: Sequence[Count], positions: Mapping[str, bytes], prefix: str = "") -> tuple[Count, ...]:
    """Return the records of the file with what the journal adds to them, and without the checkpoint's."""
    checkpoint = next((count for count in saved if count.tag == _CHECKPOINT), None)
    counts = [count for count in saved if count is not checkpoint]
    indexes = {(count.tag, count.of): index for index, count in enumerate(counts)}
    for count in () if checkpoint is None else _newer(checkpoint, positions, prefix):
        if (index := indexes.get((count.tag, count.of))) is None:
            counts.append(count)
        else:
            counts[index] = replace(count, follows=counts[index].follows, merged=counts[index].merged)
    return tuple(counts)


def _newer(checkpoint: Count, positions: Mapping[str, bytes], prefix: str) -> Iterator[Count]:
    for key in positions:
        states_key = prefix + _STATES + key.removeprefix(prefix + _NAMES)
        if not key.startswith(prefix + _NAMES) or states_key not in positions:
            continue
        names: list[Any] = decode_values(positions[key])
        states: list[Any] = decode_values(positions[states_key])
        if names[0] != checkpoint.of:
            continue
        for (tag, of, basis, units, keys), state in zip(names[1:], states, strict=True):
            number, value, *more = state
            is_partial, span_ns, before, *values = more or (False, None, None)
            if number >= checkpoint.value:
                yield Count(
                    tag, of, value, basis, tuple(units), span_ns=span_ns, before=before,
                    readings=tuple(zip(map(tuple, keys), values, strict=True)), is_partial=is_partial,
                )  # fmt: skip
