"""Publishes alarm changes to uplinks. They are journalled as events of one point and sent as JSON."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from gateway.config.resolve.topics import render_topic
from gateway.core.alarms import REMOVED_COMMENT, AlarmPriority, AlarmState
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.bounded import QueueLevel, QueueLimit
from gateway.core.clock import Clock
from gateway.core.point import Layout
from gateway.core.ports import Receipt
from gateway.features.alarms.config import AlarmRule
from gateway.features.alarms.payloads import AlarmView, alarm_view
from gateway.pipeline.translate.match import Match

WAITING_MAX: Final = 10_000
WAITING: Final = QueueLimit(
    noun="alarm_waiting",
    unit="changes",
    what="alarm changes that are queued while the journal is blocked",
    beyond="the oldest change is dropped; the alarm list still has the latest state",
    holds=("AlarmEvents._waiting",),
)


class _Change(AlarmView, frozen=True, kw_only=True, omit_defaults=True):
    """A change as the journal stores it."""

    also_to: tuple[str, ...] = ()  # destinations that selected a removed alarm until it was removed
    only_to: str = ""  # the `AlarmRule.receiver` for which a state is repeated


def is_quality_change(state: AlarmState, before: AlarmState) -> bool:
    """Return whether a change concerns only the quality of the alarm's tag."""
    return state == replace(
        before, quality=state.quality, changed_ns=state.changed_ns, sequence=state.sequence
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
        self.selections: dict[str, list[str]] = {}  # as in `AlarmPlan`
        self._replaced: dict[str, Match] = {}  # the selections that the last configuration has changed
        self._ended: Final[dict[str, AlarmState]] = {}  # by name, while the change is in `_waiting`
        self._uncommitted: dict[str, tuple[AlarmState, Receipt]] = {}  # and from then on

    def select(self, old: Mapping[str, list[str]], new: dict[str, list[str]]) -> None:
        """Switch to new rules. Call it before the alarms of the old configuration are removed."""
        self.selections = new
        self._replaced = {key: Match(match, ()) for key, match in old.items() if new.get(key, match) != match}

    def unsent(self) -> tuple[AlarmState, ...]:
        """Return the alarms that have ended, if the journal has not yet committed that change."""
        pending = [item for item in self._uncommitted.items() if not item[1][1].is_committed()]
        self._uncommitted = dict(pending[-WAITING_MAX:])
        return (*[state for state, _ in self._uncommitted.values()], *self._ended.values())

    def add(self, state: AlarmState, before: AlarmState) -> None:
        """Queue a change. Changes are not published while an operator has silenced the alarm."""
        if self.layout is None or (state.is_silenced_by_operator and before.is_silenced_by_operator):
            return
        view = alarm_view(state)
        if state.comment == REMOVED_COMMENT:
            also_to = [key for key, match in self._replaced.items() if match.covers(view.device, view.tag)]
            view = _Change(**msgspec.structs.asdict(view), also_to=tuple(also_to))
        self._append(view)
        if before.is_active and not state.is_active and len(self._ended) < WAITING_MAX:
            self._ended[state.name] = state

    def repeat(self, state: AlarmState, *, only_to: str) -> None:
        """Queue a state for one receiver, even if the alarm is silenced."""
        self._append(_Change(**msgspec.structs.asdict(alarm_view(state)), only_to=only_to))

    def _append(self, view: AlarmView) -> None:
        if len(self._waiting) >= WAITING_MAX:
            self._waiting.popleft()
            self._dropped += 1
        self._waiting.append(msgspec.json.encode(view).decode())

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
            kind=BatchKind.EVENT,
            cause=BatchCause.EVENT,
            received_ns=self._clock.wall_ns(),
            monotonic_ns=self._clock.monotonic_ns(),
        )
        waiting.clear()
        ended = dict(self._ended)
        self._ended.clear()
        receipt = self._note(batch)
        self._uncommitted.update((name, (state, receipt)) for name, state in ended.items())

    def level(self) -> QueueLevel:
        """Return the queue's depth, limit and drop count."""
        return WAITING.at(len(self._waiting), WAITING_MAX, self._dropped)


class RuleFilter:
    """The alarms that one `alarms: publish:` rule selects."""

    def __init__(self, rule: AlarmRule) -> None:
        self.min_priority: Final = AlarmPriority[rule.model.priority.upper()]
        self.covers: Final = Match(rule.model.match, ()).covers  # (device, tag)

    def accepts(self, state: AlarmState) -> bool:
        """Return whether the rule publishes an alarm."""
        device, _, tag = state.source.partition("/")
        return state.priority >= self.min_priority and self.covers(device, tag)


class AlarmMessages:
    """Builds the topic and payload of each alarm change that matches one `alarms: publish:` rule."""

    def __init__(self, rule: AlarmRule, names: Mapping[str, str]) -> None:
        """`names` holds the gateway and site names for the topic's placeholders."""
        self._topic: Final = rule.model.topic
        self._filter: Final = RuleFilter(rule)
        self._destination: Final = rule.destination
        self._receiver: Final = rule.receiver
        self._names: Final = dict(names)
        self._decode: Final = msgspec.json.Decoder(_Change).decode

    # each says its time
    def messages(self, batch: Batch, *, historical: bool) -> list[tuple[bytes, bytes]]:  # noqa: ARG002
        """Return (topic, payload) for each matching change in the batch. Implements `Route.messages`."""
        result: list[tuple[bytes, bytes]] = []
        for text in batch.values:
            if not isinstance(text, str):
                continue
            view = self._decode(text)
            if view.only_to not in {"", self._receiver}:
                continue
            if AlarmPriority[view.priority.upper()] < self._filter.min_priority:
                continue
            if not self._filter.covers(view.device, view.tag) and self._destination not in view.also_to:
                continue
            names = {
                **self._names,
                "device": view.device,
                "tag": view.tag,
                "condition": view.condition,
                "priority": view.priority,
            }
            payload = text.encode()
            if view.also_to or view.only_to:
                payload = msgspec.json.encode(replace(view, also_to=(), only_to=""))
            result.append((render_topic(self._topic, names).encode(), payload))
        return result
