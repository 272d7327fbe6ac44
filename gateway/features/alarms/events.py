"""Changes of alarms on their way to uplinks: kept in the journal as events of one point, sent as JSON."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from gateway.config.topics import topic_of
from gateway.core.alarms import AlarmPriority, AlarmState
from gateway.core.batch import Batch, Cause, Kind
from gateway.core.bounded import Bound, Level
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.features.alarms.config import AlarmRule
from gateway.features.alarms.payloads import AlarmView, alarm_view
from gateway.pipeline.translate.match import Match

WAITING_MAX: Final = 10_000
WAITING: Final = Bound(
    noun="alarm_waiting",
    unit="changes",
    what="changes of alarms that wait because the journal takes nothing",
    beyond="the oldest is dropped; the list of alarms has the newest state",
    holds=("AlarmEvents._waiting",),
)


class AlarmEvents:
    """Hands changes to the journal, in order."""

    def __init__(
        self, *, note: Callable[[Batch], Receipt], is_blocked: Callable[[], bool], clock: Clock
    ) -> None:
        self._note: Final = note
        self._is_blocked: Final = is_blocked
        self._clock: Final = clock
        self._waiting: Final[deque[str]] = deque()
        self._dropped = 0
        self.layout: Layout | None = None  # None: nobody is told

    def add(self, state: AlarmState, before: AlarmState) -> None:
        """One change. What the plant does to an alarm that people silenced is not sent."""
        if self.layout is None or (state.is_silenced_by_people and before.is_silenced_by_people):
            return
        if len(self._waiting) >= WAITING_MAX:
            self._waiting.popleft()
            self._dropped += 1
        self._waiting.append(msgspec.json.encode(alarm_view(state)).decode())

    @property
    def are_waiting(self) -> bool:
        """Whether `flush` has something to do."""
        return bool(self._waiting)

    def flush(self) -> None:
        """Write what waits, unless the journal takes nothing now."""
        waiting, layout = self._waiting, self.layout
        if not waiting or layout is None or self._is_blocked():
            return
        batch = Batch(
            layout=layout,
            values=tuple(waiting),
            columns=(0,) * len(waiting),
            kind=Kind.EVENT,
            cause=Cause.EVENT,
            received_ns=self._clock.wall_ns(),
            monotonic_ns=self._clock.monotonic_ns(),
        )
        waiting.clear()
        self._note(batch)

    def level(self) -> Level:
        """What is bounded here."""
        return WAITING.at(len(self._waiting), WAITING_MAX, self._dropped)


class AlarmMessages:
    """One rule of `alarms: publish:`: topic and payload of each change that it is about."""

    def __init__(self, rule: AlarmRule, names: Mapping[str, str]) -> None:
        """`names`: of gateway and site."""
        self._topic: Final = rule.model.topic
        self._least: Final = AlarmPriority[rule.model.priority.upper()]
        self._match: Final = Match(rule.model.match, ())
        self._names: Final = dict(names)
        self._read: Final = msgspec.json.Decoder(AlarmView).decode

    def messages(self, batch: Batch, *, historical: bool) -> list[tuple[bytes, bytes]]:  # noqa: ARG002 - each says its time
        """As `Route.messages`."""
        found: list[tuple[bytes, bytes]] = []
        for text in batch.values:
            if not isinstance(text, str):
                continue
            view = self._read(text)
            if AlarmPriority[view.priority.upper()] < self._least:
                continue
            if not self._match.covers(view.device, view.tag):
                continue
            names = {
                **self._names,
                "device": view.device,
                "tag": view.tag,
                "condition": view.condition,
                "priority": view.priority,
            }
            found.append((topic_of(self._topic, names).encode(), text.encode()))
        return found
