"""Reads a device from the messages of another Edge Gateway (`format: gateway`).

The sender reports only changes, with their qualities and times. Its status message therefore confirms the
values that have not changed, and restores them after it was offline.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final, NamedTuple, cast

from drivers.mqtt.gateway_payload import GatewayMessage, Status
from drivers.mqtt.models import MqttDevice, MqttTag
from drivers.mqtt.topics import DEVICE_TOPIC
from gateway.config.parsing.scalars import format_value
from gateway.config.site import DeviceSpec, TagSpec
from gateway.config.tags.device_tags import per_template
from gateway.core import quality as q
from gateway.core.batch import Batch, BatchCause, BatchKind
from gateway.core.errors import Problem
from gateway.core.point import Layout, Priority, Value
from gateway.core.quality import Quality
from gateway.core.samples import MEMORY_SEQ_MIN, UNSTORED_SEQ_MIN
from gateway.kit.messages.fields import compile_tag
from gateway.kit.messages.models import NEVER_NS, STALE_AFTER_NS
from gateway.kit.messages.paths import ABSENT
from gateway.kit.messages.reader import AGE_UNKNOWN, COMM_LOST, Age
from gateway.kit.messages.values import Flagged
from gateway.pipeline.flow.reporting.batch_rows import pack_column

BACKLOG_END_NS: Final = 2 * 10**9  # a backlog has ended when nothing follows for this long
_RUN_RECORDS_MAX: Final = 1 << 32  # numbers further apart have different random starts
_EXPIRED: Final[Quality] = q.BAD | q.STALE
_NOT_YET_READ: Final[Quality] = q.BAD | q.NOT_YET_READ


def tags_by_topic(specs: Mapping[str, TagSpec]) -> dict[str, list[str]]:
    """Map topic templates to the tags that they carry. By default, a tag is in the device's or in its own."""
    by_topic: dict[str, list[str]] = {DEVICE_TOPIC: []}
    for name, spec in specs.items():
        tag = cast("MqttTag", spec.model)
        own = (f"{DEVICE_TOPIC}/{tag.at or name}",) if tag.topic == (DEVICE_TOPIC,) else ()
        for topic in (*tag.topic, *own):
            by_topic.setdefault(topic, []).append(name)
    return by_topic


def gateway_problems(device: DeviceSpec) -> Iterator[Problem]:
    """Yield the keys of a device that have no meaning with `format: gateway`."""
    model = cast("MqttDevice", device.model)
    if model.topic.endswith("#"):
        yield Problem(
            (*device.path, "topic"), "# with format: gateway", "+ for each level of the devices' topics"
        )
    if model.time is not None and not model.time_optional:
        yield Problem(
            (*device.path, "time"), "time with format: gateway", "no time: the messages have theirs"
        )
    for key in ("records", "quality"):
        if getattr(model, key) is not None:
            yield Problem((*device.path, key), f"{key} with format: gateway", f"no {key}")
    for name, spec in device.tags.items():
        path, tag = (*device.path, "tags", name), cast("MqttTag", spec.model)
        if tag.format is not None:
            yield Problem((*path, "format"), "a tag's format with format: gateway", "no format on the tag")
        if spec.point.deadband or spec.point.deadband_percent:
            expected = "a deadband at the sending gateway instead"
            yield Problem((*path, "deadband"), "deadband with format: gateway", expected)
        if "+" in tag.at or "#" in tag.at or "/" in tag.at:
            yield Problem((*path, "at"), format_value(tag.at), "the name of a tag at the sending gateway")


class _Reading(NamedTuple):
    value: Value
    quality: Quality
    time_ns: int | None = None
    time_quality: Quality = q.GOOD

    def of_unknown_age(self) -> _Reading:
        return self if self.quality & q.BAD else self._replace(quality=q.worst(self.quality, AGE_UNKNOWN))


class _Tags:
    """The data shared by the devices of a template. Tags are in the order of the layout."""

    def __init__(self, specs: Mapping[str, TagSpec], names: tuple[str, ...]) -> None:
        self.models: Final = [cast("MqttTag", specs[name].model) for name in names]
        self.names: Final = names
        self.senders_names: Final = [tag.at or name for name, tag in zip(names, self.models, strict=True)]
        self.has_alarms: Final = any(specs[name].point.priority is not Priority.NORMAL for name in names)
        self.converters: Final = [compile_tag(tag) for tag in self.models]


class _State:
    """The newest reading of one tag, and what the gateway shows instead."""

    __slots__ = ("due_ns", "epoch", "newest", "position", "shown")

    def __init__(self, due_ns: int) -> None:
        self.newest: _Reading | None = None
        self.shown = _Reading(None, _NOT_YET_READ)
        self.epoch: int | None = None  # the sender's run whose status can confirm `newest`
        self.position = (0, 0, 0)  # the highest epoch, number and part of its messages
        self.due_ns = due_ns  # monotonic: when the tag becomes stale


class GatewayReader:
    """Reads all tags of a device. The members that `MessageReader` also has mean the same."""

    def __init__(self, device: DeviceSpec, layout: Layout, *, now_ns: int) -> None:
        self.layout: Final = layout
        self._tags: Final = per_template(device.tags, _Tags, tuple(layout.index))
        default_ns = cast("MqttDevice", device.model).stale_after_ns
        self._configured_ns: Final = [tag.stale_after_ns or default_ns for tag in self._tags.models]
        self._stale_after: Final = [length_ns or STALE_AFTER_NS for length_ns in self._configured_ns]
        self._states: Final = [_State(now_ns + length_ns) for length_ns in self._stale_after]
        self._problems: Final[dict[int, str]] = {}
        self._status: Status | None = None
        self._is_interrupted = True  # the sender may have been offline since `_status`
        self._backlog: Final[set[int]] = set()  # columns whose newest reading is only in the history so far
        self._backlog_end_ns = NEVER_NS
        self.has_alarms: Final = self._tags.has_alarms
        self.deadline_ns = now_ns + min(self._stale_after, default=NEVER_NS)
        self.values_taken = 0
        self.values_missing = 0  # that the sender reports as removed from its backlog

    def adopt(self, old: GatewayReader, tags: Collection[str]) -> None:
        """Continue with the readings of `tags` from before a reload, and with the sender's status."""
        self._status, self._is_interrupted = old._status, old._is_interrupted
        self._backlog_end_ns, self.deadline_ns = old._backlog_end_ns, 0
        for tag in tags:
            column, old_column = self.layout.index[tag], old.layout.index[tag]
            self._states[column] = old._states[old_column]
            if old_column in old._backlog:
                self._backlog.add(column)
            if old_column in old._problems:
                self._problems[column] = old._problems[old_column]

    def read_message(
        self, message: GatewayMessage, tags: Iterable[str], *, received_ns: int, monotonic_ns: int, age: Age
    ) -> list[Batch]:
        """Return the batches for those of `tags` that a message has."""
        rows: dict[int, _Reading] = {}
        is_retained, position = age is Age.RETAINED, (message.e, message.n, message.p)
        is_history = message.historical and not is_retained
        for column in map(self.layout.index.__getitem__, tags):
            if (reading := self._reading(message, column)) is None:
                continue
            state, time_ns = self._states[column], reading.time_ns or received_ns
            newest_ns = None if state.newest is None else state.newest.time_ns or 0
            if is_retained:  # a copy of unknown age, which is better than no value
                is_news = newest_ns is None or time_ns > newest_ns
                if not is_news and (state.shown.quality != COMM_LOST or time_ns != newest_ns):
                    continue
                reading = reading.of_unknown_age()
                if not is_news:
                    rows[column] = state.shown = state.newest = reading
                    continue
            rows[column] = reading
            lag_ns = max(received_ns - time_ns, 0) if age is Age.QUEUED else 0
            if self._is_new_run(message, state):
                state.position = (0, 0, 0)
            is_later, state.position = position > state.position, max(position, state.position)
            is_later |= message.n >= UNSTORED_SEQ_MIN  # always live, but such runs are not numbered in order
            if newest_ns is not None and time_ns < newest_ns:
                if not is_history and (is_later or state.shown.time_ns is None):
                    # An older event, or a clock that was set back. The gateway's rules for device times
                    # decide which value is current, so a status must not restore `newest`.
                    state.shown, state.epoch = reading, None
                    self._renew(column, monotonic_ns, lag_ns)
                continue
            state.newest, state.epoch = reading, None if is_retained else message.e
            if is_history:
                self._backlog.add(column)
            else:
                state.shown = reading
                self._backlog.discard(column)
            self._renew(column, monotonic_ns, lag_ns)
        self.values_taken += len(rows)
        if is_history and rows:
            self._backlog_end_ns = monotonic_ns + BACKLOG_END_NS
            self.deadline_ns = min(self.deadline_ns, self._backlog_end_ns)
        batches = self._batches(
            rows, BatchCause.HISTORY if is_history else BatchCause.EVENT, received_ns, monotonic_ns
        )
        for batch in batches:
            batch.is_message = True
        if batches and is_retained:
            batches[0].is_retained = True
        elif batches and message.m:  # only the original of a retained copy counts
            counts = [self._missing(message, column) for column in sorted(rows)]
            batches[0].missing = pack_column(counts)
            self.values_missing += sum(counts)
        return batches

    def read_status(self, status: Status, *, received_ns: int, monotonic_ns: int, age: Age) -> list[Batch]:
        """Confirm the unchanged values, and return the batches that restore those which were lost."""
        before, self._status = self._status, status
        if before is not None and before.epoch == status.epoch and before.config != status.config:
            for state in self._states:  # the sender may have stopped publishing any of them
                state.epoch = None
        if age is Age.RETAINED:
            return []
        position = status.committed if before is None or self._is_interrupted else before.committed
        self._is_interrupted = False
        if status.delivered < position:  # newer values may be waiting at the sender
            return []
        lag_ns = max(received_ns - status.t * 10**6, 0) if age is Age.QUEUED else 0
        restored: dict[int, _Reading] = {}
        for column, state in enumerate(self._states):
            if state.epoch != status.epoch or state.newest is None:
                continue
            if self._configured_ns[column] is None and lag_ns < STALE_AFTER_NS:
                self._renew(column, monotonic_ns, lag_ns)
            if state.shown is not state.newest and monotonic_ns < state.due_ns:
                restored[column] = state.shown = state.newest
                self._backlog.discard(column)
        return self._batches(restored, BatchCause.INTEGRITY, received_ns, monotonic_ns)

    def doubt(self) -> None:
        """Make the values that a status restores uncertain, because changes may have been missed."""
        for state in self._states:
            if state.newest is not None:
                state.newest = state.newest.of_unknown_age()

    def expire(self, now_ns: int, *, received_ns: int) -> list[Batch]:
        """Return the batches for stale tags, and for the last values of a backlog that has ended."""
        if now_ns < self.deadline_ns:
            return []
        last: dict[int, _Reading] = {}
        stale: dict[int, _Reading] = {}
        has_ended = now_ns >= self._backlog_end_ns
        for column, state in enumerate(self._states):
            if state.due_ns <= now_ns:
                quality = q.OVERDUE if state.newest is None else _EXPIRED
                if state.shown.quality not in {quality, COMM_LOST}:
                    stale[column] = state.shown = _Reading(None, quality)
            elif has_ended and column in self._backlog and state.newest is not None:
                last[column] = state.shown = state.newest
        if has_ended:
            self._backlog.clear()
            self._backlog_end_ns = NEVER_NS
        times = [state.due_ns for state in self._states if state.due_ns > now_ns]
        self.deadline_ns = min([self._backlog_end_ns, *times])
        return [
            *self._batches(last, BatchCause.INTEGRITY, received_ns, now_ns),
            *self._batches(stale, BatchCause.EVENT, received_ns, now_ns),
        ]

    def lose(self, *, received_ns: int, monotonic_ns: int, quality: Quality = COMM_LOST) -> list[Batch]:
        """Return the batches that give all tags a bad quality."""
        self._is_interrupted = True
        self._backlog.clear()
        lost, rows = _Reading(None, quality), {}
        for column, state in enumerate(self._states):
            if state.shown.quality != quality:
                rows[column] = lost
            state.shown = lost
        return self._batches(rows, BatchCause.EVENT, received_ns, monotonic_ns)

    def current(self, tag: str) -> tuple[Value, Quality]:
        """Return the last value and quality of a tag."""
        return self._states[self.layout.index[tag]].shown[:2]

    @property
    def is_silent(self) -> bool:
        """Whether no tag has a current reading."""
        return all(state.shown.time_ns is None for state in self._states)

    @property
    def problems(self) -> list[str]:
        """Descriptions of the values that do not fit their tags, and of tags that have not arrived."""
        texts = [f"{self._tags.names[column]}: {text}" for column, text in self._problems.items()]
        for column, state in enumerate(self._states if self.values_taken else ()):
            if state.newest is None:
                name, senders_name = self._tags.names[column], self._tags.senders_names[column]
                texts.append(f"{name}: no message so far has the tag {senders_name}")
        return texts

    def _is_new_run(self, message: GatewayMessage, state: _State) -> bool:
        """Return whether a sender with its state in memory has started again. A reboot can lower its numbers.

        An epoch below that of the status is the backlog of an earlier run.
        """
        if not MEMORY_SEQ_MIN <= message.n < UNSTORED_SEQ_MIN:
            return False
        is_other_run = abs(message.n - state.position[1]) > _RUN_RECORDS_MAX
        return is_other_run and (self._status is None or message.e >= self._status.epoch)

    def _reading(self, message: GatewayMessage, column: int) -> _Reading | None:
        name = self._tags.senders_names[column]
        if (value := message.field(name)) is ABSENT:
            return None
        self._problems.pop(column, None)
        try:
            quality, (time_ns, time_quality) = message.quality(name), message.time(name)
        except ValueError as error:
            self._problems[column] = str(error)
            return _Reading(None, q.BAD | q.INVALID)
        if quality & q.CLOCK_NOT_SYNCHRONISED:
            time_quality = q.UNCERTAIN | q.CLOCK_NOT_SYNCHRONISED
        result = None if quality & q.BAD else self._tags.converters[column](value)
        if not isinstance(result, Flagged):
            return _Reading(result, quality, time_ns, time_quality)
        if result.problem:
            self._problems[column] = result.problem
        return _Reading(result.value, q.worst(quality, result.quality), time_ns, time_quality)

    def _missing(self, message: GatewayMessage, column: int) -> int:
        try:
            return message.missing(self._tags.senders_names[column])
        except ValueError as error:
            self._problems.setdefault(column, str(error))
            return 0

    def _renew(self, column: int, now_ns: int, lag_ns: int) -> None:
        length_ns = self._stale_after[column]
        due_ns = now_ns + max(length_ns - lag_ns, min(length_ns, BACKLOG_END_NS))
        self._states[column].due_ns = due_ns
        self.deadline_ns = min(self.deadline_ns, due_ns)

    def _batches(
        self, rows: Mapping[int, _Reading], cause: BatchCause, received_ns: int, monotonic_ns: int
    ) -> list[Batch]:
        if not rows:
            return []
        columns = sorted(rows)
        values, qualities, times, time_qualities = map(
            list, zip(*map(rows.__getitem__, columns), strict=True)
        )
        batch = Batch(
            layout=self.layout,
            values=tuple(values),
            quality=pack_column(qualities),
            columns=tuple(columns),
            kind=BatchKind.EVENT,
            cause=cause,
            is_late=cause is BatchCause.HISTORY,
            received_ns=received_ns,
            monotonic_ns=monotonic_ns,
            source_time_ns=pack_column(times),
            time_quality=pack_column(time_qualities),
        )
        return [batch]
