"""What an outstation is asked unbidden, one thing after the other. Each has a name, and waits once."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection, Mapping
from typing import Final, TypeAlias

from drivers.dnp3.place import FAMILIES, FAMILY_OF
from drivers.dnp3.wire.events import Answered, Received
from drivers.dnp3.wire.master import Request
from drivers.dnp3.wire.objects import Objects
from gateway.core.batch import Cause
from gateway.core.bounded import Bound

Places: TypeAlias = Mapping[str, Collection[int]]
"""Indexes of points, by the key of their family."""

TASKS_MAX: Final = 128  # of one outstation: as many names as there are
TASKS: Final = Bound(
    noun="dnp3_tasks",
    unit="requests",
    what="polls, settings and times that wait for their turn",
    beyond="nothing is requested twice",
    lost="",
    labels=("link",),
    holds=("task.Tasks._waiting",),
)


class PointsToRead:
    """What one read is to bring. `Task.points`."""

    def __init__(self, places: Places, *, are_named: bool = False) -> None:
        """`are_named`: the request names these points and no others."""
        self.are_named: Final = are_named
        self.is_readable = True  # all of the answer
        self._places: Final = {key: frozenset(places[key]) for key in places if FAMILIES[key].static}
        self._left: dict[str, set[int]] = {}

    def begin(self) -> None:
        """The request goes out, for the first time or again."""
        self.is_readable = True
        self._left = {key: set(indexes) for key, indexes in self._places.items()}

    def take(self, received: Received) -> None:
        """A part of the answer."""
        self.is_readable &= not received.fault
        for one in received.objects:
            family = FAMILY_OF.get(one.group)
            if family is not None and one.group == family.static and one.columns and family.key in self._left:
                self._left[family.key].difference_update(one.indexes)

    def left(self) -> dict[str, set[int]]:
        """What did not come."""
        return self._left


class Task:
    """One request. The token of the session, so that what comes with it can be told apart."""

    __slots__ = ("cause", "done", "is_optional", "make", "name", "points", "tell")

    def __init__(
        self,
        name: str,
        make: Callable[[], Request | None],
        *,
        done: Callable[[Answered], None] = lambda _: None,
        cause: Cause = Cause.INTERROGATION,
        tell: Callable[[list[Objects]], None] | None = None,
        is_optional: bool = False,
        points: PointsToRead | None = None,
    ) -> None:
        """`make()`: the request, when its turn comes; None: it is not needed any more.

        `done(answered)`: it was carried out. `cause`: why static values come that it asks for.
        `tell(objects)`: what came that is no value. `is_optional`: it does not matter whether the outstation
        knows such a thing. `points`: that it is to bring.
        """
        self.name: Final = name
        self.make: Final = make
        self.done: Final = done
        self.cause: Final = cause
        self.tell: Final = tell
        self.is_optional: Final = is_optional
        self.points: Final = points


class Tasks:
    """Those of one outstation. One is under way, the others wait here and not in the session."""

    def __init__(self) -> None:
        self.current: Task | None = None
        self._waiting: deque[Task] = deque()

    def __len__(self) -> int:
        """How many wait or are under way."""
        return len(self._waiting) + (self.current is not None)

    def add(self, *tasks: Task) -> None:
        """Behind the others; what waits already is not asked for twice."""
        names = {task.name for task in self._waiting}
        wanted = [task for task in tasks if task.name not in names]
        if len(self._waiting) + len(wanted) <= TASKS_MAX:
            self._waiting += wanted

    def put_first(self, task: Task) -> None:
        """Before the others: the next step of something, or what has to be tried again."""
        self._waiting.appendleft(task)

    def next(self) -> tuple[Task, Request] | None:
        """The next one that is still needed; from now on it is under way."""
        while self.current is None and self._waiting:
            task = self._waiting.popleft()
            request = task.make()
            if request is not None:
                self.current = task
                return task, request
        return None

    def end(self, token: object) -> Task | None:
        """The one under way has ended; None where it was another."""
        task = self.current
        if task is None or task is not token:
            return None
        self.current = None
        return task

    def clear(self) -> None:
        """Nothing of it is needed any more."""
        self._waiting.clear()
        self.current = None
