"""Stores what the results that wait for the end of a replay need, so that a kill loses none of them.

That is each of these results, and the recent changes of it and of its inputs. The next run continues from
them as after an outage. They form a log in the journal's positions, of which only the last page is written
again. The log starts again whenever a result stops waiting, so it has about a minute of events at most.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator, Mapping
from itertools import count, starmap, takewhile
from typing import Any, Final, NamedTuple

from gateway.core.point import Layout
from gateway.pipeline.flow.calculated.replay.graph import Graph, Leaf, Result, with_inputs
from gateway.pipeline.flow.calculated.replay.tracks import Change, Track
from gateway.pipeline.flow.calculated.snapshot import REPLAY_PAGE
from gateway.pipeline.journal.codec import decode_values, encode_values

_PAGE_BYTES: Final = 1024
_GROWTH_BYTES: Final = 16  # from page to page, so that 100 MB need a third of the journal's positions
_COUNTED: Final = " counted"  # after a result's name, for `ResultTrack.counted`


class _Entry(NamedTuple):
    """What has changed in a track. Nothing is known of its changes before `complete_ns`."""

    name: str
    kept: int  # how many of the stored changes remain
    changes: list[Any]  # those that follow, each with whether it was replayed
    complete_ns: int
    facts: list[Any]  # of a result: its oldest new event and `_digest`. Of an input: `InputTrack.facts`


class WaitingLog:
    """Encodes and decodes that log. It does no I/O."""

    def __init__(self) -> None:
        self.pages = 0  # in the journal
        self._page: list[Any] = []  # the entries of the last one, unless it is full
        self._results: dict[Result, int] = {}  # as stored, with the oldest new event
        self._stored: Final[dict[str, tuple[list[Change], int, list[Any]]]] = {}  # as in `_Entry`
        self._restored: Final[dict[str, _Entry]] = {}

    def positions(
        self, waiting: dict[Result, int], touched: Iterable[Leaf | Result], replayed: set[int]
    ) -> dict[str, bytes]:
        """Return the positions to append. `touched` has the nodes whose tracks may have changed."""
        positions, nodes = dict[str, bytes](), set(touched)
        if not self._results or not self._results.keys() <= waiting.keys():
            positions = {f"{REPLAY_PAGE}{number}": b"" for number in range(self.pages)}
            self.pages, self._page, self._results = 0, [], {}
            self._stored.clear()
        for result, since_ns in waiting.items():
            if self._results.get(result) != since_ns:
                nodes.update(result.leaves, [result])
        self._results, ordered = waiting, sorted(nodes, key=lambda node: node.order)
        if entries := [entry for node in ordered for entry in self._entries(node, replayed)]:
            self.pages += not self._page
            self._page += map(list, entries)
            page = positions[f"{REPLAY_PAGE}{self.pages - 1}"] = encode_values(self._page)
            if len(page) >= _PAGE_BYTES + _GROWTH_BYTES * self.pages:
                self._page = []
        return positions

    def _entries(self, node: Leaf | Result, replayed: set[int]) -> Iterator[_Entry]:
        users = node.users if isinstance(node, Leaf) else [node]
        since_ns = min([self._results[user] for user in users if user in self._results], default=None)
        if since_ns is None:
            return
        facts = node.track.facts() if isinstance(node, Leaf) else [since_ns, _digest(node)]
        for name, track in _tracks(node).items():
            first = max(track.index_at(since_ns - 1), 0)
            changes = track.changes[first:]
            complete_ns = max(track.complete_ns, changes[0].time_ns if first else 0)
            before = self._stored.get(name)
            if before != (changes, complete_ns, facts):
                self._stored[name] = changes, complete_ns, facts
                kept = 0 if before is None else _common_length(before[0], changes)
                new = [[at, list(state), *more, at in replayed] for at, state, *more in changes[kept:]]
                yield _Entry(name, kept, new, complete_ns, facts)

    def read(self, positions: Mapping[str, bytes], layouts: Iterable[Layout]) -> list[Layout]:
        """Read the previous run's log. Return the layouts with device times, to follow before `restore`."""
        pages = list(takewhile(bool, (positions.get(f"{REPLAY_PAGE}{number}", b"") for number in count())))
        self.pages, restored = len(pages), self._restored
        entries: list[Any] = [fields for page in pages for fields in decode_values(page)]
        for entry in starmap(_Entry, entries):
            changes = restored[entry.name].changes if entry.name in restored else []
            changes[entry.kept :] = entry.changes
            restored[entry.name] = entry._replace(changes=changes)
        timed = {name for name, entry in restored.items() if entry.facts[0] is True}
        return [layout for layout in layouts if any(point.name in timed for point in layout.points)]

    def restore(self, graph: Graph, replayed: set[int]) -> dict[Result, int]:
        """Fill the tracks of the results whose calculation is unchanged, and return those results."""
        waiting = {
            result: entry.facts[0]
            for name, entry in self._restored.items()
            if isinstance(result := graph.nodes.get(name), Result) and entry.facts[1] == _digest(result)
        }
        for node in set[Leaf | Result](waiting).union(*[each.leaves for each in waiting]):
            if isinstance(node, Leaf):
                node.track.resume(self._restored[node.name].facts)
            for name, track in _tracks(node).items():
                entry = self._restored[name]
                track.changes[:] = [Change(at, tuple(state), *more) for at, state, *more, _ in entry.changes]
                track.complete_ns = entry.complete_ns
                replayed.update(change[0] for change in entry.changes if change[-1])
        self._restored.clear()
        return waiting


def _tracks(node: Leaf | Result) -> dict[str, Track]:
    if isinstance(node, Leaf):
        return {node.name: node.track}
    return {node.name: node.track, node.name + _COUNTED: node.track.counted}


def _digest(result: Result) -> int:
    """Return a number that changes with the calculation, or with an input."""
    steps = [(step.point.reload_key, [node.name for node in step.inputs]) for step in with_inputs([result])]
    return zlib.crc32(" ".join(sorted(map(ascii, steps))).encode())


def _common_length(first: list[Change], second: list[Change]) -> int:
    length, step = min(len(first), len(second)), 1
    while first[:length] != second[:length]:  # they usually differ near the end
        length, step = max(length - step, 0), 2 * step
    return length
