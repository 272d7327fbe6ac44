"""The tags of a client link and their state: monitored by the server, polled, or currently unreadable."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple

from drivers.opcua.client.addressing.address import Location, NodeAddress
from drivers.opcua.client.addressing.nodes import Route
from drivers.opcua.client.datatypes.custom_types import StructureField
from drivers.opcua.client.datatypes.values import TagValue, Types, event_value, to_tag_value
from drivers.opcua.client.span import Mark, Span, mark_at, mark_of, values_after
from drivers.opcua.client.tag_keys import EventField, MethodArguments
from drivers.opcua.wire.status_codes import CODE_MASK, StatusCode
from drivers.opcua.wire.values import DataValue, NodeId
from gateway.core.batch import BatchCause
from gateway.core.point import Point, Value, ValueType
from gateway.core.quality import Quality
from gateway.core.values.pulse_settings import PulseSettings
from gateway.kit.device_health import DeviceHealth
from gateway.kit.event_batcher import EventBatcher

EVENTS_SEEN_MAX: Final = 10_000  # event IDs remembered per tag
NAMED_MAX: Final = 10  # maximum number of tags named in one message
# a timestamp this much older than the last one means that the clock was set back
STEP_BACK_NS: Final = 60_000_000_000
_UNREADABLE: Final = frozenset(
    {
        StatusCode.BadNodeIdUnknown,
        StatusCode.BadNodeIdInvalid,
        StatusCode.BadObjectDeleted,
        StatusCode.BadAttributeIdInvalid,
        StatusCode.BadMonitoredItemIdInvalid,
        StatusCode.BadNotFound,
        StatusCode.BadNotReadable,
        StatusCode.BadUserAccessDenied,
    }
)
_log = logging.getLogger("gateway.link")


class Device:
    """The health, batcher and tag errors of one device on a client link."""

    def __init__(self, health: DeviceHealth, batcher: EventBatcher) -> None:
        self.health: Final = health
        self.batcher: Final = batcher
        self.faults: dict[str, str] = {}  # by tag, why it cannot be read or converted
        self._changed: dict[str, str] = {}  # changes to `faults` that have not been logged yet

    def set_error(self, tag: str, reason: str) -> None:
        """Set a tag's error, or clear it if `reason` is empty. `log_errors` logs the changes."""
        if self.faults.get(tag, "") == reason:
            return
        self._changed[tag] = reason
        if reason:
            self.faults[tag] = reason
        else:
            del self.faults[tag]

    def log_errors(self) -> None:
        """Log all changed tag errors in one line, because all tags can fail at once on a server that just
        started.
        """
        if not self._changed:
            return
        changed, self._changed = self._changed, {}
        device = self.health.name
        bad = {tag: reason for tag, reason in changed.items() if reason}
        if bad:
            _log.warning("tags cannot be read", extra={"device": device, "tags": tag_list(bad)})
        if len(bad) < len(changed):
            good = {tag: "" for tag in changed if tag not in bad}
            _log.info("tags can be read again", extra={"device": device, "tags": tag_list(good)})
        self.update_status()

    def update_status(self) -> None:
        """Show the tag errors as the device's status reason while the server is connected."""
        self.health.reason = tag_list(self.faults)


def tag_list(errors: Mapping[str, str]) -> str:
    """Format tags and their errors as one line, naming at most `NAMED_MAX` tags."""
    names = [f"{tag}: {reason}" if reason else tag for tag, reason in islice(errors.items(), NAMED_MAX)]
    more = len(errors) - len(names)
    return "; ".join(names) + (f" and {more} more tags" if more else "")


def is_unreadable(status: int) -> bool:
    """Return whether a status means that the node is missing or inaccessible, so that a later
    retry may help.
    """
    return status & CODE_MASK in _UNREADABLE


class Method(NamedTuple):
    """A method as the server defines it."""

    owner: NodeId  # the object that the method is called on
    node: NodeId
    takes: tuple[StructureField, ...]


class Item:
    """The state of one tag, which represents a variable, a method or the events of a node."""

    def __init__(
        self,
        station: Device,
        point: Point,
        column: int,
        *,
        kind: ValueType,
        address: NodeAddress,
        root: NodeAddress | None,
        period_ns: int,
        sampling_ns: int,
        deadband: float,
        local_deadband: float = 0.0,
        needs_all_changes: bool = False,
        call: MethodArguments | None = None,
        events: Sequence[EventField] = (),
        path: NodeAddress | None = None,
        pulse: PulseSettings | None = None,
        doubt: str = "",
    ) -> None:
        """`call` is set for a method tag. `events` lists the event fields of an event tag."""
        self.station: Final = station
        self.point: Final = point
        self.column: Final = column
        self.kind: Final = kind  # type of the server's value, before any expression is applied
        self.address: Final = address
        self.location: Final = Location(address, root, path, is_method=call is not None)
        self.period_ns: Final = period_ns
        self.sampling_ns: Final = sampling_ns
        self.deadband: Final = deadband  # for the server's values; 0 if the gateway converts them
        self.local_deadband: Final = local_deadband  # for the hub, while `filters_locally`
        self.needs_all_changes: Final = needs_all_changes
        self.call: Final = call
        self.pulse: Final = pulse
        self.doubt: Final = doubt  # why the configuration leaves its node in doubt, so that it takes no write
        self.events: Final = tuple(events)
        self.last: DataValue | None = None  # for `gateway explain`
        self.source_ns = 0  # the latest source timestamp, kept across sessions
        self.source_value: Any = None  # the last value with that timestamp
        self.gaps: Final[list[Span]] = []  # time spans that must still be read from the server's history
        self.seen: Final[dict[str, None]] = {}  # IDs of the most recent events
        self.skips_filter = False  # the value being passed on was read on request
        self.start_session()

    def start_session(self) -> None:
        """Reset the state that is specific to a session."""
        self.route: Route | None = None
        self.method: Method | None = None
        self.last_history_value: Value = None  # the last value read from the history
        # also set if the tag is polled, or the server has no deadbands
        self.filters_locally = self.needs_all_changes
        self.start_gap()

    @property
    def node(self) -> NodeId | None:
        """The tag's node in this session, or None if it was not found."""
        return None if self.route is None else self.route.node

    def start_gap(self) -> None:
        """Record that values since the last one may be missing."""
        if self.source_ns and not self.awaits_live_value:
            self.gaps.append(Span(self.newest))

    @property
    def awaits_live_value(self) -> bool:
        """Whether no live value has arrived since the last session ended."""
        return bool(self.gaps) and self.gaps[-1].end is None

    @property
    def newest(self) -> Mark:
        """The mark of the last value that was passed on."""
        return mark_at(self.source_ns, self.source_value)

    def record_live(self, data: DataValue) -> None:
        """Record a live value, which ends the open gap if there is one."""
        self.last = data
        # events are deduplicated by ID instead
        if self.gaps and not self.events and self.gaps[-1].end is None:
            newest = self.newest
            if values_after([data], newest, is_known=False):  # values in between may be missing
                self.gaps[-1].begin, self.gaps[-1].end = newest, mark_of(data)
            else:
                self.gaps.pop()
        self.record_time(data)

    def record_time(self, data: DataValue) -> None:
        """Record the timestamp of a value that was passed on.

        Later values are delivered live or from the history.
        """
        time_ns = data.source_time_ns
        if time_ns is not None and (time_ns >= self.source_ns or 0 < time_ns < self.source_ns - STEP_BACK_NS):
            self.source_ns = time_ns
            self.source_value = None if data.value is None else data.value.value

    def is_change(self, value: Value, quality: Quality, cause: BatchCause) -> bool:
        """Return whether a value differs enough from the previous one.

        Usually the server has already filtered it.
        """
        if cause is not BatchCause.HISTORY:
            is_filtered = self.filters_locally and not self.skips_filter
            return not is_filtered or self.station.batcher.has_changed(self.column, value, quality)
        before = self.last_history_value
        if (
            self.deadband
            and isinstance(value, int | float)
            and isinstance(before, int | float)
            and abs(value - before) <= self.deadband
        ):
            return False
        self.last_history_value = value
        return True

    def is_new_event(self, data: DataValue) -> bool:
        """Record an event's ID and return whether it is new."""
        identity = str(data.value.value[0].value) if data.value else ""
        if identity in self.seen:
            return False
        self.seen[identity] = None
        if len(self.seen) > EVENTS_SEEN_MAX:
            del self.seen[next(iter(self.seen))]
        return True

    def to_tag_value(self, data: DataValue, types: Types) -> TagValue:
        """Convert a DataValue to the tag's value, quality and error reason."""
        if self.events:
            return event_to_tag_value(self.events, data, types)
        return to_tag_value(self.kind, data, types)


def event_to_tag_value(fields: Sequence[EventField], data: DataValue, types: Types) -> TagValue:
    """Convert an event value built by `event_items` to a tag value with its fields keyed by name."""
    assert data.value is not None
    _, *values = data.value.value
    named = zip(fields, values, strict=False)
    return event_value(((field.name, value) for field, value in named), types)
