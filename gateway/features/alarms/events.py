"""Publishes alarm changes to uplinks. They are journalled as events of one point and sent as JSON."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Final

import msgspec

from gateway.config.topics import render_topic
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
    what="alarm changes that are queued while the journal is blocked",
    beyond="the oldest change is dropped; the alarm list still has the latest state",
    holds=("AlarmEvents._waiting",),
)


class AlarmEvents:
    """Queues alarm changes and writes them to the journal in order."""

    def __init__(
        self, *, note: Callable[[Batch], Receipt], is_blocked: Callable[[], bool], clock: Clock
    ) -> None:
        self._note: Final = note
        self._is_blocked: Final = is_blocked
        self._clock: Final = clock
        self._waiting: Final[deque[str]] = deque()
        self._dropped = 0
        self._unwritten = 0  # changes that were appended since the journal became blocked
        self.layout: Layout | None = None  # None if no rule publishes alarms

    def add(self, state: AlarmState, before: AlarmState) -> None:
        """Queue a change. Changes are not published while an operator has silenced the alarm."""
        if self.layout is None or (state.is_silenced_by_operator and before.is_silenced_by_operator):
            return
        if len(self._waiting) >= WAITING_MAX:
            self._waiting.popleft()
            self._dropped += 1
        self._waiting.append(msgspec.json.encode(alarm_view(state)).decode())

    @property
    def has_pending(self) -> bool:
        """Whether any changes are queued for `flush`."""
        return bool(self._waiting)

    @property
    def can_wait(self) -> bool:
        """Whether the queue is short enough to postpone `flush` without the risk of dropping changes."""
        return len(self._waiting) < WAITING_MAX // 10

    def flush(self) -> None:
        """Append the queued changes to the journal, which sends them without waiting for the disk.

        A blocked journal may hold them in memory, so it gets no more once it has `WAITING_MAX`.
        """
        waiting, layout = self._waiting, self.layout
        if not waiting or layout is None:
            return
        if not self._is_blocked():
            self._unwritten = 0
        elif self._unwritten < WAITING_MAX:
            self._unwritten += len(waiting)
        else:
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
        """Return the queue's depth, limit and drop count."""
        return WAITING.at(len(self._waiting), WAITING_MAX, self._dropped)


class AlarmMessages:
    """Builds the topic and payload of each alarm change that matches one `alarms: publish:` rule."""

    def __init__(self, rule: AlarmRule, names: Mapping[str, str]) -> None:
        """`names` holds the gateway and site names for the topic's placeholders."""
        self._topic: Final = rule.model.topic
        self._min_priority: Final = AlarmPriority[rule.model.priority.upper()]
        self._match: Final = Match(rule.model.match, ())
        self._names: Final = dict(names)
        self._decode: Final = msgspec.json.Decoder(AlarmView).decode

    # each says its time
    def messages(self, batch: Batch, *, historical: bool) -> list[tuple[bytes, bytes]]:  # noqa: ARG002
        """Return (topic, payload) for each matching change in the batch. Implements `Route.messages`."""
        result: list[tuple[bytes, bytes]] = []
        for text in batch.values:
            if not isinstance(text, str):
                continue
            view = self._decode(text)
            if AlarmPriority[view.priority.upper()] < self._min_priority:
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
            result.append((render_topic(self._topic, names).encode(), text.encode()))
        return result
