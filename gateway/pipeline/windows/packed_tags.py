"""Packs idle time-window tags into a tenth of their usual memory."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from itertools import repeat
from operator import attrgetter
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.aggregates.time_functions import TAG_FUNCTIONS, Function, State, Times, upgrade_state
from gateway.core.aggregates.time_functions import join_states as joined
from gateway.pipeline.windows.packed_states import (
    index_groups_of,
    indices_by_function,
    join_states,
    pack_states,
    unpack_states,
)
from gateway.pipeline.windows.plan import WindowTag
from gateway.pipeline.windows.running import LongRunningTag, RunningTag, SpanProgress

_pack: Final = msgspec.msgpack.Encoder().encode
_unpacked: Final = msgspec.msgpack.Decoder(list[State]).decode
_progress_fields: Final = attrgetter(*SpanProgress._fields)
_Aggregate: TypeAlias = Callable[[Sequence[Any], Times, Sequence[Any]], State]
Folded: TypeAlias = dict[_Aggregate, State]
"""Aggregated states, keyed by the `Function.of` that computed them."""


class RunningTags:
    """The running tags of a group. A site may have 100,000, so they stay packed while they are not in use."""

    def __init__(self, tags: Sequence[WindowTag], running_tags: list[RunningTag]) -> None:
        """`running_tags` has the running state of each tag."""
        self._tags: Final = tags
        self._unpacked_tags: list[RunningTag] | None = running_tags
        # the distinct progress values; most tags of a group share one
        self._progresses: list[SpanProgress] = []
        self._progress_indices = b""  # packed index into `_progresses` for each tag; empty if all share one
        self._befores = b""  # packed earlier states; empty if there are none
        self._states = b""
        self._can_pack: Final = not any(isinstance(running, LongRunningTag) for running in running_tags)
        self._has_one_source: Final = not any(tag.source for tag in tags)
        self._to_fold: Final = _to_fold(tuple(tags))
        self._by_function: Final = _by_function(tuple(tags))
        self._index_groups: Final = index_groups_of(tuple(tags))

    @property
    def unpacked_tags(self) -> list[RunningTag]:
        """The unpacked tags by column. The list stays the same until they are packed again."""
        if self._unpacked_tags is None:
            self._unpacked_tags = self._build_tags(unpack_states(self._states, self._index_groups))
        return self._unpacked_tags

    def _build_tags(self, states: Sequence[State]) -> list[RunningTag]:
        befores = _unpacked(self._befores) if self._befores else repeat(None, len(self._tags))
        return [
            RunningTag(tag, standing=self._progresses[which], before=before, state=state)
            for tag, which, before, state in zip(
                self._tags, self._unpack_progress_indices(), befores, states, strict=True
            )
        ]

    def _unpack_progress_indices(self) -> Iterable[int]:
        if not self._progress_indices:
            return repeat(0, len(self._tags))
        return msgspec.msgpack.decode(self._progress_indices, type=list[int])

    def pop_new_columns(self) -> dict[tuple[int, int | None], list[int]]:
        """Return the columns of the tags that received their first value since the last call.

        The key is the time of that value and `unknown_from_ns`. The tags are not unpacked.
        """
        columns: dict[tuple[int, int | None], list[int]] = {}
        if self._unpacked_tags is None:
            progresses = self._progresses
            if any(progress.first_ns is not None for progress in progresses):
                for index, which in enumerate(self._unpack_progress_indices()):
                    progress = progresses[which]
                    if progress.first_ns is not None:
                        columns.setdefault((progress.first_ns, progress.unknown_from_ns), []).append(index)
                self._progresses = [progress._replace(first_ns=None) for progress in progresses]
            return columns
        for index, running in enumerate(self._unpacked_tags):
            first_ns, running.first_ns = running.first_ns, None
            if first_ns is not None and running.spans is None:
                columns.setdefault((first_ns, running.unknown_from_ns), []).append(index)
        return columns

    def packed_states(self) -> tuple[bytes, bytes] | None:
        """Return the packed earlier and current states, as input for `unpacked`, or None if the tags are not
        packed.
        """
        return None if self._unpacked_tags is not None else (self._befores, self._states)

    @property
    def has_packed_gap(self) -> bool:
        """Whether any of the packed tags lacks a part of its span."""
        return any(each.is_partial or each.known_from_ns is not None for each in self._progresses)

    def pack(self) -> None:
        """Pack the tags until they are needed again."""
        unpacked_tags = self._unpacked_tags
        if unpacked_tags is None or not self._can_pack:
            return
        for running in unpacked_tags:
            if running.is_partial:
                running.prepare_to_save()
        progresses: dict[tuple[Any, ...], int] = {}
        which = [
            progresses.setdefault(progress, len(progresses))
            for progress in map(_progress_fields, unpacked_tags)
        ]
        try:
            befores, states = (
                [running.before for running in unpacked_tags],
                pack_states([running.state for running in unpacked_tags], self._index_groups),
            )
            self._befores = _pack(befores) if any(befores) else b""
        except OverflowError:  # an integer beyond 64 bits
            return
        self._progresses = [SpanProgress(*progress) for progress in progresses]
        self._progress_indices = _pack(which) if len(progresses) > 1 else b""
        self._states, self._unpacked_tags = states, None

    @property
    def can_fold_packed(self) -> bool:
        """Whether `fold_packed` can be used: the tags are packed and all have the same source."""
        return self._unpacked_tags is None and self._has_one_source

    def fold_packed(
        self,
        folded: dict[int, Folded],
        values_of: Callable[[int], Sequence[Any]],
        times: Times,
        *,
        held: bool,
    ) -> None:
        """Add new values, all of them good, without unpacking the tags. This is the hot path of window tags.

        `folded` caches each column's aggregates across groups and is extended. `held` is true if the first
        values are carried over from earlier.
        """
        for column, functions in self._to_fold:
            states, values = folded.setdefault(column, {}), values_of(column)
            recorded = values[1:] if held else values
            for of in functions:
                if of not in states:
                    states[of] = of(values, times, recorded)
        newer = [[folded[column][of] for column, of in columns] for _, columns in self._by_function]
        self._progresses = [progress._replace(quality=0) for progress in self._progresses]
        together = join_states(
            self._states, self._index_groups, newer, [function for function, _ in self._by_function]
        )
        if isinstance(together, bytes):
            self._states = together
        else:
            self._unpacked_tags = self._build_tags(together)


def unpacked(befores: bytes, states: bytes, functions: Sequence[str]) -> list[State]:
    """Return the complete state of each tag from its packed states.

    `functions` has each tag's function name.
    """
    older = _unpacked(befores) if befores else repeat(None, len(functions))
    newer = unpack_states(states, indices_by_function(functions))
    return [
        joined(function, upgrade_state(function, before), upgrade_state(function, state))
        for function, before, state in zip(
            map(TAG_FUNCTIONS.__getitem__, functions), older, newer, strict=True
        )
    ]


@lru_cache(maxsize=64)
def _to_fold(tags: tuple[WindowTag, ...]) -> tuple[tuple[int, tuple[_Aggregate, ...]], ...]:
    """Return each column with its distinct aggregate functions. Cached for devices of one template."""
    by_column: dict[int, dict[_Aggregate, bool]] = {}
    for tag in tags:
        function = tag.aggregate
        by_column.setdefault(tag.column, {})[function.of] = function.is_part
    return tuple(
        [(column, tuple(sorted(is_part, key=is_part.__getitem__))) for column, is_part in by_column.items()]
    )


@lru_cache(maxsize=64)
def _by_function(
    tags: tuple[WindowTag, ...],
) -> tuple[tuple[Function, tuple[tuple[int, _Aggregate], ...]], ...]:
    """Return each function with the source column and `of` of its tags, in the order of `index_groups_of`."""
    return tuple(
        [(tags[indices[0]].aggregate, tuple([(tags[at].column, tags[at].aggregate.of) for at in indices]))
         for indices in index_groups_of(tags)]
    )  # fmt: skip
