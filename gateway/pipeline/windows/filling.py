"""Fills spans under way with what the history knows of them: after a restart, and for tags that are new."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Final, Protocol, TypeAlias

import msgspec

from gateway.aio.memory import give_back
from gateway.core.history import Bucket, Page, Question
from gateway.core.service import Service
from gateway.core.time_functions import FunctionCall
from gateway.pipeline.journal.historian import LIMIT_MAX
from gateway.pipeline.windows.engine import TimeWindows
from gateway.pipeline.windows.missing import Known, Missing
from gateway.pipeline.windows.plan import WindowPlan

ROWS_TOGETHER: Final = 300  # of one question: each takes some kB while it is answered
TOO_LONG: Final = 503  # what `failed` is told where an answer is given up
_log = logging.getLogger("gateway.windows")
_Found: TypeAlias = dict[str, list[Bucket]]


class History(Protocol):
    """What is asked."""

    def ask(
        self, question: Question, *, done: Callable[[Page], None], failed: Callable[[int, str], None]
    ) -> Callable[[], None] | None:
        """Calls one of them later; None where too many ask."""
        ...


class _Together:
    """What one pass over the journal answers: spans with the same beginning, of each device one time."""

    def __init__(self, first: Missing) -> None:
        self.missing: Final = [first]
        self.own_ns: Final = dict.fromkeys(_devices(first), (first.from_ns, first.to_ns))

    def takes(self, other: Missing) -> bool:
        """Whether it fits in; then it is there."""
        first, own_ns = self.missing[0], (other.from_ns, other.to_ns)
        devices = _devices(other)
        if (first.step_ns, first.span_ns) != (other.step_ns, other.span_ns):
            return False
        if any(self.own_ns.get(device, own_ns) != own_ns for device in devices):
            return False
        self.missing.append(other)
        self.own_ns.update(dict.fromkeys(devices, own_ns))
        return True

    def question(self) -> Question:
        """For its first page."""
        names = {(tag.source.device, tag.source.points[tag.column].tag)
                 for one in self.missing for tag in one.tags}  # fmt: skip
        devices = self.own_ns.keys()  # few: most tags are passed over by it
        from_ns = min([one.from_ns for one in self.missing])
        to_ns = max([one.to_ns for one in self.missing])
        return Question(
            wanted=lambda device, tag: device in devices and (device, tag) in names,
            from_ns=from_ns,
            to_ns=to_ns,
            every_ns=self.missing[0].step_ns or to_ns - from_ns,
            functions=tuple([FunctionCall(name) for name in self._functions()]),
            limit=LIMIT_MAX,
            own_ns=self.own_ns,
            # A span of which nothing was saved continues from the one before it.
            continues=any(missing.from_ns == missing.span_ns for missing in self.missing),
        )

    def _functions(self) -> Sequence[str]:
        return sorted({tag.function for one in self.missing for tag in one.tags})

    def put(self, found: _Found) -> None:
        """Let the spans have the answer."""
        places = {name: place for place, name in enumerate(self._functions())}
        for one in self.missing:
            known = {}
            for tag in one.tags:
                rows = found.get(tag.source.points[tag.column].name)
                if rows:
                    states = [row.states[places[tag.function]] for row in rows]
                    known[tag.place] = Known(states, [row.good_ns for row in rows])
            if known:
                one.put(known)


def _devices(missing: Missing) -> set[str]:
    return {tag.source.device for tag in missing.tags}


def _together(missing: Iterable[Missing]) -> Sequence[_Together]:
    made: list[_Together] = []
    for one in missing:
        if not any(other.takes(one) for other in made):
            made.append(_Together(one))
    return made


class WindowFilling(Service[WindowPlan]):
    """One question at a time: nothing waits for the answers."""

    def __init__(self, windows: Callable[[], TimeWindows | None], history: History) -> None:
        self._windows: Final = windows
        self._history: Final = history
        self._waiting: Final[deque[_Together]] = deque()
        self._asked: _Together | None = None
        self._give_up: Callable[[], None] | None = None
        self._has_asked = False  # since memory was given back
        self._rows_max = ROWS_TOGETHER

    async def start(self, section: WindowPlan) -> None:
        """The first values tell what is missing."""

    async def reload(self, section: WindowPlan) -> bool:  # noqa: ARG002 - the windows say what is missing
        """As `start`."""
        return True

    async def stop(self) -> None:
        """What is not answered stays partial."""
        self._waiting.clear()
        if self._give_up is not None:
            self._give_up()

    def each_second(self) -> None:
        """Ask the next."""
        windows = self._windows()
        if windows is not None and not self._waiting:
            self._waiting.extend(_together(windows.missing(self._rows_max)))
            if self._has_asked and not self._waiting:  # the answers took room, and there are no more
                self._has_asked = False
                give_back()
        if self._waiting and self._asked is None:
            self._has_asked = True
            self._ask(self._waiting[0], self._waiting[0].question(), {})

    def _ask(self, together: _Together, question: Question, found: _Found) -> None:
        self._asked = together

        def answered(page: Page) -> None:
            for row in page.rows:
                assert isinstance(row, Bucket)
                found.setdefault(row.point.name, []).append(row)
            if page.after:
                self._ask(together, msgspec.structs.replace(question, after=page.after), found)
            else:
                together.put(found)
                self._next()

        def failed(code: int, reason: str) -> None:
            if code == TOO_LONG and len(together.missing) > 1:
                self._ask_one_by_one()
                return
            _log.warning(
                "spans under way stay partial: the history does not answer", extra={"reason": reason}
            )
            self._next()

        give_up = self._history.ask(question, done=answered, failed=failed)
        if give_up is None:  # too many ask: again in a second
            self._asked = None
        elif self._asked is together:  # else it was answered at once
            self._give_up = give_up

    def _ask_one_by_one(self) -> None:
        """There is so much of the past that its reading takes too long for many devices at once."""
        alone = [_Together(one) for together in self._waiting for one in together.missing]
        self._waiting.clear()
        self._waiting.extend(alone)
        self._rows_max, self._asked, self._give_up = 1, None, None

    def _next(self) -> None:
        self._asked = self._give_up = None
        if self._waiting:
            self._waiting.popleft()
