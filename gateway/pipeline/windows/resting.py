"""Tags over time that nobody needs at the moment: packed, in a tenth of their room."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from itertools import repeat
from operator import attrgetter
from typing import Any, Final, TypeAlias

import msgspec

from gateway.core.time_functions import FUNCTIONS, Function, State, Times, joined, upgraded
from gateway.pipeline.windows.packed_states import (
    join_states,
    pack_states,
    places_by_function,
    places_of,
    unpack_states,
)
from gateway.pipeline.windows.plan import WindowTag
from gateway.pipeline.windows.running import LongRunningTag, RunningTag, SpanProgress

_pack: Final = msgspec.msgpack.Encoder().encode
_unpacked: Final = msgspec.msgpack.Decoder(list[State]).decode
_standing: Final = attrgetter(*SpanProgress._fields)
_Of: TypeAlias = Callable[[Sequence[Any], Times, Sequence[Any]], State]
Folded: TypeAlias = dict[_Of, State]
"""By what folds it: `Function.of`."""


class RunningTags:
    """Those of a group. There may be 100,000 on a site: between two looks they rest."""

    def __init__(self, tags: Sequence[WindowTag], made: list[RunningTag]) -> None:
        """`made`: of each of the tags."""
        self._tags: Final = tags
        self._awake: list[RunningTag] | None = made
        self._standings: list[SpanProgress] = []  # most tags of a group have one and the same …
        self._which = b""  # … or one of these
        self._befores = b""  # empty where nothing is known of before
        self._states = b""
        self._can_rest: Final = not any(isinstance(one, LongRunningTag) for one in made)
        self._has_one_source: Final = not any(tag.source for tag in tags)
        self._to_fold: Final = _to_fold(tuple(tags))
        self._by_function: Final = _by_function(tuple(tags))
        self._places: Final = places_of(tuple(tags))

    @property
    def awake(self) -> list[RunningTag]:
        """By column; the same list until they rest."""
        if self._awake is None:
            self._awake = self._made(unpack_states(self._states, self._places))
        return self._awake

    def _made(self, states: Sequence[State]) -> list[RunningTag]:
        befores = _unpacked(self._befores) if self._befores else repeat(None, len(self._tags))
        return [
            RunningTag(tag, standing=self._standings[which], before=before, state=state)
            for tag, which, before, state in zip(self._tags, self._which_of(), befores, states, strict=True)
        ]

    def _which_of(self) -> Iterable[int]:
        if not self._which:
            return repeat(0, len(self._tags))
        return msgspec.msgpack.decode(self._which, type=list[int])

    def take_firsts(self) -> dict[tuple[int, int | None], list[int]]:
        """Places of the tags whose first value came since this was asked last.

        By its time, and by `unknown_from_ns`. Nobody has to be awake for that.
        """
        found: dict[tuple[int, int | None], list[int]] = {}
        if self._awake is None:
            standings = self._standings
            if any(one.first_ns is not None for one in standings):
                for place, which in enumerate(self._which_of()):
                    one = standings[which]
                    if one.first_ns is not None:
                        found.setdefault((one.first_ns, one.unknown_from_ns), []).append(place)
                self._standings = [one._replace(first_ns=None) for one in standings]
            return found
        for place, running in enumerate(self._awake):
            first_ns, running.first_ns = running.first_ns, None
            if first_ns is not None and running.spans is None:
                found.setdefault((first_ns, running.unknown_from_ns), []).append(place)
        return found

    def packed(self) -> tuple[bytes, bytes] | None:
        """What was known of before, and what followed, as `unpacked` takes them; None: they are awake."""
        return None if self._awake is not None else (self._befores, self._states)

    def rest(self) -> None:
        """Until somebody needs them."""
        awake = self._awake
        if awake is None or not self._can_rest:
            return
        standings: dict[tuple[Any, ...], int] = {}
        which = [standings.setdefault(one, len(standings)) for one in map(_standing, awake)]
        try:
            befores, states = (
                [one.before for one in awake],
                pack_states([one.state for one in awake], self._places),
            )
            self._befores = _pack(befores) if any(befores) else b""
        except OverflowError:  # an integer beyond 64 bits
            return
        self._standings = [SpanProgress(*one) for one in standings]
        self._which = _pack(which) if len(standings) > 1 else b""
        self._states, self._awake = states, None

    @property
    def can_follow(self) -> bool:
        """Whether `follow` is possible: they rest, and all are made of one source."""
        return self._awake is None and self._has_one_source

    def follow(
        self,
        known: dict[int, Folded],
        values_of: Callable[[int], Sequence[Any]],
        times: Times,
        *,
        held: bool,
    ) -> None:
        """What followed of each, all of it good: nobody has to be awake for that.

        `known`: what was folded of each column for other groups; more is added. `held`: the first values are
        from before. This is most of what tags over time cost.
        """
        for column, functions in self._to_fold:
            made, values = known.setdefault(column, {}), values_of(column)
            recorded = values[1:] if held else values
            for of in functions:
                if of not in made:
                    made[of] = of(values, times, recorded)
        newer = [[known[column][function.of] for column in own] for function, own in self._by_function]
        self._standings = [one._replace(quality=0) for one in self._standings]
        together = join_states(self._states, self._places, newer, [one for one, _ in self._by_function])
        if isinstance(together, bytes):
            self._states = together
        else:
            self._awake = self._made(together)


def unpacked(befores: bytes, states: bytes, functions: Sequence[str]) -> list[State]:
    """All that is known of each tag. `functions`: theirs."""
    older = _unpacked(befores) if befores else repeat(None, len(functions))
    newer = unpack_states(states, places_by_function(functions))
    return [
        joined(function, upgraded(function, before), upgraded(function, state))
        for function, before, state in zip(map(FUNCTIONS.__getitem__, functions), older, newer, strict=True)
    ]


@lru_cache(maxsize=64)
def _to_fold(tags: tuple[WindowTag, ...]) -> tuple[tuple[int, tuple[_Of, ...]], ...]:
    """Each column with what folds it, each once. Devices of a template share it."""
    found: dict[int, dict[_Of, bool]] = {}
    for tag in tags:
        function = FUNCTIONS[tag.function]
        found.setdefault(tag.column, {})[function.of] = function.is_part
    return tuple([(column, tuple(sorted(own, key=own.__getitem__))) for column, own in found.items()])


@lru_cache(maxsize=64)
def _by_function(tags: tuple[WindowTag, ...]) -> tuple[tuple[Function, tuple[int, ...]], ...]:
    """Each function with the columns of its tags, in the order of `places_of`."""
    return tuple(
        [(FUNCTIONS[tags[own[0]].function], tuple([tags[place].column for place in own]))
         for own in places_of(tags)]
    )  # fmt: skip
