"""The calculated tags that depend on values with device times, and the tracks of their inputs."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from gateway.core.point import Layout, Value, ValueType
from gateway.core.quality import BAD, REPLACED
from gateway.pipeline.flow.calculated.formulas import Formula, Known
from gateway.pipeline.flow.calculated.replay.tracks import InputTrack, Origin, ResultTrack
from gateway.pipeline.flow.calculated.virtual_plan import VirtualPlan, VirtualPoint


class Node:
    """A tag: calculated from others at each of their changes, or else a leaf."""

    def __init__(self, name: str, layout: Layout, column: int, order: int) -> None:
        self.name: Final = name
        self.layout: Final = layout
        self.column: Final = column
        self.order: Final = order  # inputs come before the tags that use them


class Leaf(Node):
    """A tag of a device, a window, or a calculated tag with a scan class."""

    def __init__(self, name: str, layout: Layout, column: int, order: int, origin: Origin) -> None:
        super().__init__(name, layout, column, order)
        self.track = InputTrack(origin)
        self.users: Final[list[Result]] = []  # direct and indirect
        self.feeds_memory = False  # other than through a group signal

    def is_countable(self, value: Value) -> bool:
        """Return whether a late value may reach tags with a memory. A number would corrupt a sum or rate."""
        point = self.layout.points[self.column]
        return not self.feeds_memory or isinstance(value, bool | str) or bool(point.labels or point.states)


class Result(Node):
    """A calculated tag without a scan class."""

    def __init__(
        self, point: VirtualPoint, layout: Layout, column: int, order: int, inputs: list[Leaf | Result]
    ) -> None:
        super().__init__(point.shown.point.name, layout, column, order)
        self.point: Final = point
        self.inputs: Final = inputs
        below = [node for node in inputs if isinstance(node, Result)]
        self.leaves: Final[frozenset[Leaf]] = frozenset(
            [node for node in inputs if isinstance(node, Leaf)]
        ).union(*[node.leaves for node in below])
        self.has_memory: Final[bool] = point.is_stateful or any(node.has_memory for node in below)
        self.formula: Final = Formula(point)  # of no use if it has a memory
        self.track = ResultTrack()
        self.counters: Final[list[Result]] = []  # of a group signal: its direct users with a memory

    @property
    def is_combined(self) -> bool:
        """Whether its late results need the events of several inputs, and nothing else."""
        return len(self.leaves) > 1 and not self.has_memory

    @property
    def lacks_input(self) -> bool:
        """Whether its live result is bad, or shows only the alarm that the good inputs justify."""
        if self.track.live is None:
            return False
        quality = self.track.live.state[1]
        return bool(quality & BAD) or (quality == REPLACED and self.point.alarm is not None)


class Graph:
    """The followed tags. It grows with each layout that turns out to have device times."""

    def __init__(self, plan: VirtualPlan) -> None:
        self.nodes: Final[dict[str, Leaf | Result]] = {}
        self.leaves: Final[dict[Layout, dict[int, Leaf]]] = {}  # by column
        self.results: Final[dict[Layout, dict[int, Result]]] = {}  # by column
        self.origins: Final[dict[Layout, Origin]] = {}
        self.overridden: Collection[str] = ()
        self._points: Final = {point.shown.point.name: point for point in plan.points}
        self._places: Final = {
            point.name: (layout, column)
            for layout in (*plan.read, *plan.layouts)
            for column, point in enumerate(layout.points)
        }

    def follow(self, layouts: Collection[Layout]) -> list[Leaf | Result]:
        """Add the tags that are calculated from these layouts, with all inputs. Return the new nodes."""
        count, sources = len(self.nodes), frozenset(layouts)
        for layout in layouts:
            self.origins.setdefault(layout, Origin()).is_timed = True
        wanted = {name for name, point in self._points.items() if not point.sources.isdisjoint(sources)}
        for name, point in reversed(self._points.items()):
            if name in wanted and _is_triggered(point):
                wanted.update(source.tag for source in point.inputs)
        for name, point in self._points.items():
            if name in wanted and name not in self.nodes and _is_triggered(point):
                self._add_result(name, point)
        return list(self.nodes.values())[count:]

    def _add_result(self, name: str, point: VirtualPoint) -> None:
        inputs = [self.nodes.get(source.tag) or self._add_leaf(source.tag) for source in point.inputs]
        layout, column = self._places[name]
        result = Result(point, layout, column, len(self.nodes), inputs)
        self.nodes[name] = self.results.setdefault(layout, {})[column] = result
        for node in inputs if result.has_memory else ():
            if isinstance(node, Leaf):
                node.feeds_memory = True
            elif node.is_combined and node.point.shown.point.type is ValueType.BOOL:
                node.counters.append(result)
            elif not node.has_memory:
                for leaf in node.leaves:
                    leaf.feeds_memory = True
        for leaf in result.leaves:
            leaf.users.append(result)

    def _add_leaf(self, name: str) -> Leaf:
        layout, column = self._places[name]
        leaf = Leaf(name, layout, column, len(self.nodes), self.origins.setdefault(layout, Origin()))
        self.nodes[name] = self.leaves.setdefault(layout, {})[column] = leaf
        return leaf

    def evaluate(self, results: Iterable[Result], states: dict[Node, Known]) -> None:
        """Add the states of tags without a memory, which must be in order, to those of their inputs."""
        for result in results:
            is_unknown = result.has_memory or result.name in self.overridden
            states[result] = None if is_unknown else result.formula.result([*map(states.get, result.inputs)])

    def state_of(self, node: Leaf | Result, leaves: dict[Node, Known]) -> Known:
        """Return the state of a tag for these states of leaves. The others are unknown."""
        if isinstance(node, Result):
            self.evaluate(with_inputs([node]), leaves)
        return leaves.get(node)


def users_of(leaves: Iterable[Leaf]) -> list[Result]:
    """Return the tags that depend on these leaves, in order."""
    return sorted({user for leaf in leaves for user in leaf.users}, key=lambda user: user.order)


def with_inputs(results: Iterable[Result]) -> list[Result]:
    """Return these tags and the calculated ones on which they depend, in order."""
    found = set(results)
    pending = list(found)
    while pending:
        new = {node for node in pending.pop().inputs if isinstance(node, Result)} - found
        found |= new
        pending += new
    return sorted(found, key=lambda result: result.order)


def _is_triggered(point: VirtualPoint) -> bool:
    return not all(isinstance(source, str) for source in point.sources)
