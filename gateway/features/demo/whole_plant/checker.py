"""The subscriber that checks every value and document of the plant against what the simulators produced.

Topics and payloads are those of `configs/plant`.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Callable, Mapping
from datetime import datetime
from itertools import product
from typing import Any, Final

import msgspec

from gateway.config.document_models import DocumentsSpec
from gateway.config.site import Site
from gateway.core.clock import Clock
from gateway.core.point import Value
from gateway.core.samples import MEMORY_SEQ_MIN
from gateway.features.demo.whole_plant.calculations import Calculations
from gateway.features.demo.whole_plant.readings import Readings

TOPICS: Final = ("plant/#", "alarms/#")
# allowed gap between a value and its message's timestamp, plus one step; covers link timeouts
MAX_DELAY_MS: Final = 5000
ERRORS_MAX: Final = 10  # error messages kept for the report
_ARRIVED_MAX: Final = 1000  # delivered document items remembered to detect duplicates
_ITEMS_MISSING: Final = "document items did not arrive"
_ROUNDING: Final = 1e-9
_SUM_ROUNDING: Final = 2e-7  # the operands may have been transmitted as float32


class Counts(msgspec.Struct):
    """Message counts by result. Each message is counted once.

    `unchecked` covers bad, stale and partial values, and the values of detectors.
    """

    right: int = 0
    wrong: int = 0
    missing: int = 0
    unchecked: int = 0
    repeated: int = 0


class Checker:
    """Compares the messages from the broker with what the simulators report to it as their `Witness`.

    While `is_changed` returns true, the gateway may differ from `site`, so nothing is wrong or missing.
    """

    def __init__(
        self, site: Site, clock: Clock, *, step_ns: int, is_changed: Callable[[], bool] = lambda: False
    ) -> None:
        self.values: Final = Counts()
        self.bridged: Final = Counts()
        self.alarms: Final = Counts()
        self.items: Final = Counts()  # document items, counted once per destination
        self.errors: Final[list[str]] = []
        self.calculations: Final = Calculations(site)
        self._clock: Final = clock
        self._is_changed: Final = is_changed
        self._readings: Final = {
            tag.point.name: Readings(age_ms=MAX_DELAY_MS + step_ns // 10**6)
            for device in site.devices.values()
            for tag in device.tags.values()
            if device.link in site.links
        }
        self._bridges: Final = {
            point.target.name: point.source.name for rule in site.bridge for point in rule.points
        }
        # initial values of bridge targets, which no bridge wrote
        self._first_values: Final[dict[str, Value]] = {}
        self._last: Final[dict[str, Any]] = {}  # last value by tag; None if its quality is not good
        self._record = (0, 0)  # epoch and sequence number of the newest record
        self._parts: Final[set[tuple[str, int]]] = set()  # messages received for the newest record
        self._records = 0
        self._highest: Final[dict[int, int]] = {}  # highest sequence number by epoch
        self._skipped: Final[dict[int, int]] = {}  # by epoch: the unused numbers before a random start
        self._last_numbers: Mapping[int, int] = {}
        self.unpublished = 0  # records that no publish rule selects, such as the history's repetitions
        self._due_items: set[tuple[str, str]] = set()
        self._alarm_sequence = 0
        self._routes: Final = () if (documents := site.section(DocumentsSpec)) is None else documents.routes
        self._awaited: Final[dict[tuple[str, str], str]] = {}  # (destination, item) → expected content
        self._arrived: Final[dict[tuple[str, str], str]] = {}

    # Reports from the simulators

    def shows(self, name: str, value: Value, *, resolution: float = 0.0, event_ns: int | None = None) -> None:
        """Implement `Witness.shows`, and check that a value written by a bridge came from its source."""
        readings, at_ms = self._readings[name], (event_ns or self._clock.wall_ns()) // 10**6
        readings.resolution = resolution
        is_change = readings.show(value, at_ms=at_ms, is_event=event_ns is not None)
        if is_change and name in self._bridges and value != self._first_values.setdefault(name, value):
            source = self._bridges[name]
            is_right = self._readings[source].had(value, at_ms) or self._last.get(source) == value
            self._count(
                self.bridged, is_right, f"{name}: found {value!r} written, expected a value of {source}"
            )

    def sent(self, source: str, item: str, content: str) -> None:
        """Implement `Witness.sent`: expect the item at every destination that it is routed to."""
        for route in self._routes:
            if not route.sources or source in route.sources:
                self._awaited.update({(destination, item): content for destination in route.to})

    def arrived(self, destination: str, item: str, content: str | None) -> None:
        """Implement `Witness.arrived`: check the item against the content that was sent."""
        key = (destination, item)
        if key in self._arrived and content in (None, self._arrived[key]):
            self._arrived[key] = self._arrived.pop(key)  # move it to the newest position
            # a list of references repeats earlier items; not a duplicate
            self.items.repeated += content is not None
            return
        expected = self._awaited.pop(key, None)
        if expected is not None:
            self._arrived[key] = expected
            if len(self._arrived) > _ARRIVED_MAX:
                del self._arrived[next(iter(self._arrived))]
        is_right = expected is not None and content in (None, expected)
        self._count(
            self.items, is_right, f"{destination}, {item}: found {content}, expected {expected or 'nothing'}"
        )

    # Messages from the broker

    def on_message(self, topic: str, payload: bytes) -> None:
        """Check a message that was received on one of `TOPICS`."""
        try:
            fields = msgspec.json.decode(payload, type=dict[str, Any])
            if topic.startswith("alarms/"):
                self._check_alarm(fields)
            elif self._is_new(topic, fields):
                self._check_value(topic.split("/", 2)[2], fields)
            else:
                self.values.repeated += 1
        except (ValueError, AttributeError, LookupError, TypeError, msgspec.DecodeError):
            self._count(
                self.values, False, f"{topic}: found {payload[:80]!r}, expected a message of the plant"
            )

    def _is_new(self, topic: str, fields: dict[str, Any]) -> bool:
        """Return whether a message is new. Records arrive in order, but some are resent after a reconnect."""
        record, part = (fields["e"], fields["n"]), (topic, fields.get("p", 0))
        if record > self._record:
            if record[0] != self._record[0]:  # the gateway was restarted
                for readings in self._readings.values():
                    readings.interrupt()
            self._record, self._records = record, self._records + 1
            self._highest[fields["e"]] = fields["n"]
            if fields["n"] >= MEMORY_SEQ_MIN:  # the state is in memory
                self._skipped.setdefault(fields["e"], fields["n"] - 1)
            self._parts.clear()
        if record < self._record or part in self._parts:
            return False
        self._parts.add(part)
        return True

    def _check_value(self, name: str, fields: dict[str, Any]) -> None:
        value, quality, at_ms = fields["v"], fields["q"].partition("/")[0], fields["t"]
        self.calculations.record(name, value, at_ms=at_ms, received_ms=fields["received"])
        self._last[name] = value if quality == "good" else None
        readings = self._readings.get(name)
        if quality == "bad" and value is not None:
            self._count(
                self.values, False, f"{name}: found {value} with the quality {fields['q']}, expected null"
            )
        elif quality == "bad" or name in self.calculations.unknown or _is_unreliable(fields["q"]):
            self.values.unchecked += 1
            if readings is not None:
                readings.interrupt()
        elif readings is not None:
            self._check_reading(name, readings, value, at_ms)
        elif name in self.calculations.sums:
            self._check_sum(name, value, at_ms, fields["received"])
        else:
            low, high = self.calculations.window(name, at_ms)
            is_right = low - abs(low) * _ROUNDING <= value <= high + abs(high) * _ROUNDING
            self._count(self.values, is_right, f"{name} at {at_ms}: found {value}, expected {low} to {high}")

    def _check_reading(self, name: str, readings: Readings, value: object, at_ms: int) -> None:
        if readings.had(value, at_ms):
            self.values.right += 1
        else:
            expected = ", ".join(map(str, readings.around(at_ms))) or "no value"
            self._count(self.values, False, f"{name} at {at_ms}: found {value}, expected one of {expected}")
        if skipped := readings.arrive(at_ms):
            self._count_missing(
                self.values, skipped, f"{name}: {skipped} events before {at_ms} did not arrive"
            )

    def _check_sum(self, name: str, value: float, at_ms: int, received_ms: int) -> None:
        """Check a sum against every combination of its operands' possible values.

        After an outage, one operand can be a late event while another is its last known value.
        """
        parts: list[set[Any]] = [
            {
                *self._readings[part].around(at_ms),
                *self._readings[part].around(received_ms),
                self._last.get(part),
            }
            - {None}
            for part in self.calculations.sums[name]
        ]
        is_right = any(
            math.isclose(value, sum(operands), rel_tol=_SUM_ROUNDING) for operands in product(*parts)
        )
        self._count(
            self.values, is_right, f"{name} at {at_ms}: found {value}, expected the sum of its operands"
        )

    def _check_alarm(self, fields: dict[str, Any]) -> None:
        if fields["sequence"] <= self._alarm_sequence:
            self.alarms.repeated += 1
            return
        self._alarm_sequence = fields["sequence"]
        readings = self._readings.get(f"{fields['device']}/{fields.get('tag')}")
        is_raised = fields["active"] and fields["since"] == fields["changed"]
        if readings is None or not is_raised or fields.get("limit") is None:
            self.alarms.unchecked += 1
            return
        value, limit = fields["value"], fields["limit"]
        is_beyond = value > limit if fields["condition"].startswith("high") else value < limit
        time = datetime.fromisoformat(fields.get("device_time") or fields["since"])
        is_right = is_beyond and readings.had(value, round(time.timestamp() * 1000))
        self._count(
            self.alarms,
            is_right,
            f"{fields['name']}: raised at {value}, expected a value of the device beyond {limit}",
        )

    # End of the run

    def close_at(self, last_numbers: Mapping[int, int]) -> None:
        """Mark everything produced so far as due.

        `last_numbers` has the gateway's last sequence number per epoch.
        """
        self._due_items = set(self._awaited)
        self._last_numbers = last_numbers

    @property
    def absent_numbers(self) -> int:
        """The count of sequence numbers, up to the highest known one, for which no value was received."""
        epochs = self._last_numbers.keys() | self._highest.keys()
        numbers = sum(max(self._last_numbers.get(epoch, 0), self._highest.get(epoch, 0)) for epoch in epochs)
        return numbers - sum(self._skipped.values()) - self._records

    def outstanding(self) -> Counter[str]:
        """Count, by description, the items that are due since `close_at` and have not arrived."""
        late = self._due_items & self._awaited.keys()
        missing = Counter(f"{destination}: {_ITEMS_MISSING}" for destination, _ in late)
        # alarms use sequence numbers too
        alarms = self.alarms.right + self.alarms.wrong + self.alarms.unchecked
        missing["broker: numbered records did not arrive"] = self.absent_numbers - alarms - self.unpublished
        now_ms = self._clock.wall_ns() // 10**6
        for name, readings in self._readings.items():
            last = self._last.get(name)
            missing[f"{name}: its current value did not arrive"] = last is None or not readings.had(
                last, now_ms
            )
        return +missing

    def finish(self) -> None:
        """Count everything that is still outstanding as missing."""
        for description, number in self.outstanding().items():
            self._count_missing(
                self.items if _ITEMS_MISSING in description else self.values,
                number,
                f"{description} ({number})",
            )

    # always an expression
    def _count(self, counts: Counts, is_right: bool, message: str) -> None:  # noqa: FBT001
        if is_right:
            counts.right += 1
        elif self._is_changed():
            counts.unchecked += 1
        else:
            counts.wrong += 1
            self._record_error(message)

    def _count_missing(self, counts: Counts, number: int, message: str) -> None:
        if not self._is_changed():
            counts.missing += number
            self._record_error(message)

    def _record_error(self, message: str) -> None:
        if len(self.errors) < ERRORS_MAX:
            self.errors.append(message)


def _is_unreliable(quality: str) -> bool:
    """Return whether a quality marks the value as outdated, substituted or incomplete."""
    return any(reason in quality for reason in ("stale", "partial", "substituted", "blocked", "comm-lost"))
