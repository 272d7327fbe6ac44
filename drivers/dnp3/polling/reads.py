"""Builds the read tasks for an outstation: integrity polls, event polls, range reads and counter freezes."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from drivers.dnp3.point_address import PointAddress
from drivers.dnp3.polling.missing import MissingPoints
from drivers.dnp3.polling.task import Task, Tasks
from drivers.dnp3.wire import objects as codec
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.events import ResponseComplete
from drivers.dnp3.wire.master import MasterSession, Request
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.terms import Indications
from gateway.core.batch import BatchCause
from gateway.kit.device_health import DeviceHealth

# Limit (DNP3): Polls for buffered events before the integrity poll that follows an interruption.
# Beyond: The values are read, and the remaining events arrive after them.
BACKLOG_POLLS_MAX: Final = 64
_ANY_EVENTS: Final = Indications.CLASS_1_EVENTS | Indications.CLASS_2_EVENTS | Indications.CLASS_3_EVENTS
_FROZEN_COUNTERS: Final = 21
_OUTPUTS_PER_READ: Final = 32  # the request fits the smallest fragment that an outstation must accept


class Reads:
    """The factory for one outstation's read tasks."""

    def __init__(
        self, session: MasterSession, tasks: Tasks, points: MissingPoints, health: DeviceHealth
    ) -> None:
        self._health: Final = health
        self._session: Final = session
        self._tasks: Final = tasks
        self._points: Final = points
        self._classes: set[int] = set()  # classes with an event poll due
        self._written: dict[PointAddress, None] = {}  # outputs with a read due, oldest first

    def clear_due_classes(self) -> None:
        """Clear the due event classes, after a restart or a rejected poll."""
        self._classes.clear()

    def everything(self) -> Task:
        """Return an integrity poll task, which reads all events and all values."""
        points = self._points.everything()

        def make() -> Request:
            points.reset()
            self._health.scan_count += 1
            self._classes.clear()
            return requests.integrity()

        def done(_response: ResponseComplete) -> None:
            self._session.mark_handled(Indications.EVENTS_LOST)

        return Task("integrity poll", make, done=done, cause=BatchCause.INTEGRITY, points=points)

    def backlog(self, polls_left: int = BACKLOG_POLLS_MAX) -> Task:
        """Return a task that fetches the indicated events, so that no polled value overtakes them."""
        received: list[Objects] = []

        def make() -> Request | None:
            return requests.events(1, 2, 3) if self._session.indications & _ANY_EVENTS else None

        def done(_response: ResponseComplete) -> None:
            if received and polls_left > 1:  # otherwise the indication may be stuck
                self._tasks.put_first(self.backlog(polls_left - 1))

        return Task("backlog poll", make, done=done, on_objects=received.extend, is_optional=True)

    def events(self, classes: Collection[int]) -> Task:
        """Return a task that polls the events of these classes and of any others that are due."""
        self._classes.update(classes)
        polled: set[int] = set()

        def make() -> Request | None:
            polled.update(self._classes)
            return requests.events(*sorted(self._classes)) if self._classes else None

        def done(_response: ResponseComplete) -> None:
            self._classes -= polled  # they stay due until a response arrives

        return Task("event poll", make, done=done)

    def points(self, name: str, header: Objects) -> Task:
        """Return a task that reads the values of a point range."""
        points = self._points.within(header)

        def make() -> Request:
            points.reset()
            return requests.read(header)

        return Task(name, make, cause=BatchCause.CYCLIC, points=points)

    def written(self, outputs: Iterable[PointAddress]) -> Task:
        """Return a task that reads the status of these outputs and of any others that are due."""
        readable = [at for at in outputs if self._points.is_readable(at.family.key, at.index)]
        self._written.update(dict.fromkeys(readable))

        def make() -> Request | None:
            due = list(self._written)
            self._written = dict.fromkeys(due[_OUTPUTS_PER_READ:])
            headers = [codec.span(at.family.static, at.index, at.index) for at in due[:_OUTPUTS_PER_READ]]
            return requests.read(*headers) if headers else None

        def done(_response: ResponseComplete) -> None:
            if self._written:
                self._tasks.add(self.written(()))

        return Task("written outputs", make, done=done, is_optional=True)

    def freeze(self, *, clear: bool) -> Task:
        """Return a task that freezes the counters and then reads the frozen values."""

        def frozen(_response: ResponseComplete) -> None:
            everything = codec.all_points(_FROZEN_COUNTERS)
            self._tasks.put_first(Task("frozen counters", lambda: requests.read(everything)))

        return Task("freeze", lambda: requests.freeze(clear=clear), done=frozen)
