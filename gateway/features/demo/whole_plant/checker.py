"""The subscriber that checks every value and document of the plant against what its simulators did.

Topics and payloads are those of `configs/plant`.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping
from datetime import datetime
from itertools import product
from typing import Any, Final

import msgspec

from gateway.config.document_models import DocumentsSpec
from gateway.config.site import Site
from gateway.core.clock import Clock
from gateway.core.point import Value
from gateway.features.demo.whole_plant.calculations import Calculations
from gateway.features.demo.whole_plant.readings import Readings

TOPICS: Final = ("plant/#", "alarms/#")
WAY_MS: Final = 5000  # between a value and the time of its message, besides one step: the links' time-outs
FAULTS_MAX: Final = 10  # that are kept in words
_ARRIVED_MAX: Final = 1000  # items of documents that are remembered, as they may come again
_ITEMS_MISSING: Final = "items of documents did not arrive"
_ROUNDING: Final = 1e-9
_SUM_ROUNDING: Final = 2e-7  # its parts may have come as float32


class Counts(msgspec.Struct):
    """Each message is counted once. `unchecked`: bad, stale and partial values, and those of detectors."""

    right: int = 0
    wrong: int = 0
    missing: int = 0
    unchecked: int = 0
    repeated: int = 0


class Checker:
    """A `Witness` of the simulators, which also gets what arrives at the broker."""

    def __init__(self, site: Site, clock: Clock, *, step_ns: int) -> None:
        self.values: Final = Counts()
        self.bridged: Final = Counts()
        self.alarms: Final = Counts()
        self.items: Final = Counts()  # of documents, once for each destination
        self.faults: Final[list[str]] = []
        self.calculations: Final = Calculations(site)
        self._clock: Final = clock
        self._readings: Final = {
            tag.point.name: Readings(age_ms=WAY_MS + step_ns // 10**6)
            for device in site.devices.values()
            for tag in device.tags.values()
            if device.link in site.links
        }
        self._bridges: Final = {
            one.target.name: one.source.name for rule in site.bridge for one in rule.points
        }
        self._first_values: Final[dict[str, Value]] = {}  # that targets of bridges have by themselves
        self._last: Final[dict[str, Any]] = {}  # by tag; None: it is not good
        self._record = (0, 0)  # epoch and number of the newest one
        self._parts: Final[set[tuple[str, int]]] = set()  # its messages
        self._records = 0
        self._highest: Final[dict[int, int]] = {}  # number by epoch
        self._last_numbers: Mapping[int, int] = {}
        self._due_items: set[tuple[str, str]] = set()
        self._alarm_sequence = 0
        self._routes: Final = () if (documents := site.section(DocumentsSpec)) is None else documents.routes
        self._awaited: Final[dict[tuple[str, str], str]] = {}  # destination, item → content
        self._arrived: Final[dict[tuple[str, str], str]] = {}

    # What the simulators do

    def shows(self, name: str, value: Value, *, resolution: float = 0.0, event_ns: int | None = None) -> None:
        """As `Witness.shows`. What a bridge has written must be a value of its source."""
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
        """As `Witness.sent`."""
        for route in self._routes:
            if not route.sources or source in route.sources:
                self._awaited.update({(destination, item): content for destination in route.to})

    def arrived(self, destination: str, item: str, content: str | None) -> None:
        """As `Witness.arrived`."""
        key = (destination, item)
        if key in self._arrived and content in (None, self._arrived[key]):
            self._arrived[key] = self._arrived.pop(key)  # it is the newest again
            self.items.repeated += content is not None  # a list of references names the earlier ones again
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

    # What arrives at the broker

    def take(self, topic: str, payload: bytes) -> None:
        """A message of `TOPICS`."""
        try:
            fields = msgspec.json.decode(payload, type=dict[str, Any])
            if topic.startswith("alarms/"):
                self._take_alarm(fields)
            elif self._is_new(topic, fields):
                self._take_value(topic.split("/", 2)[2], fields)
            else:
                self.values.repeated += 1
        except (ValueError, LookupError, TypeError, msgspec.DecodeError):
            self._count(
                self.values, False, f"{topic}: found {payload[:80]!r}, expected a message of the plant"
            )

    def _is_new(self, topic: str, fields: dict[str, Any]) -> bool:
        """Records come in order, and some again after a broken connection."""
        record, part = (fields["e"], fields["n"]), (topic, fields.get("p", 0))
        if record > self._record:
            if record[0] != self._record[0]:  # the gateway was stopped
                for readings in self._readings.values():
                    readings.interrupt()
            self._record, self._records = record, self._records + 1
            self._highest[fields["e"]] = fields["n"]
            self._parts.clear()
        if record < self._record or part in self._parts:
            return False
        self._parts.add(part)
        return True

    def _take_value(self, name: str, fields: dict[str, Any]) -> None:
        value, quality, at_ms = fields["v"], fields["q"].partition("/")[0], fields["t"]
        self.calculations.take(name, value, at_ms=at_ms, received_ms=fields["received"])
        self._last[name] = value if quality == "good" else None
        readings = self._readings.get(name)
        if quality == "bad" and value is not None:
            self._count(
                self.values, False, f"{name}: found {value} with the quality {fields['q']}, expected null"
            )
        elif quality == "bad" or name in self.calculations.unknown or _is_doubted(fields["q"]):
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
            self._miss(self.values, skipped, f"{name}: {skipped} events before {at_ms} did not arrive")

    def _check_sum(self, name: str, value: float, at_ms: int, received_ms: int) -> None:
        """After an outage, one part can be a late event while another one is its last known value."""
        parts = [
            {
                *self._readings[part].around(at_ms),
                *self._readings[part].around(received_ms),
                self._last.get(part),
            }
            - {None}
            for part in self.calculations.sums[name]
        ]
        is_right = any(math.isclose(value, sum(one), rel_tol=_SUM_ROUNDING) for one in product(*parts))
        self._count(self.values, is_right, f"{name} at {at_ms}: found {value}, expected the sum of its parts")

    def _take_alarm(self, fields: dict[str, Any]) -> None:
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

    # The end

    def close_at(self, last_numbers: Mapping[int, int]) -> None:
        """What was made until now is due. `last_numbers`: of each epoch of the gateway."""
        self._due_items = set(self._awaited)
        self._last_numbers = last_numbers

    @property
    def absent_numbers(self) -> int:
        """How many of the gateway's numbers no value has had, up to the highest that is known."""
        epochs = self._last_numbers.keys() | self._highest.keys()
        numbers = sum(max(self._last_numbers.get(one, 0), self._highest.get(one, 0)) for one in epochs)
        return numbers - self._records

    def outstanding(self) -> Counter[str]:
        """What is due since `close_at` and has not arrived, in words."""
        late = self._due_items & self._awaited.keys()
        found = Counter(f"{destination}: {_ITEMS_MISSING}" for destination, _ in late)
        alarms = self.alarms.right + self.alarms.wrong + self.alarms.unchecked  # they take numbers, too
        found["broker: numbered records did not arrive"] = self.absent_numbers - alarms
        now_ms = self._clock.wall_ns() // 10**6
        for name, readings in self._readings.items():
            last = self._last.get(name)
            found[f"{name}: its present value did not arrive"] = last is None or not readings.had(
                last, now_ms
            )
        return +found

    def finish(self) -> None:
        """What is outstanding now is missing."""
        for words, number in self.outstanding().items():
            self._miss(self.items if _ITEMS_MISSING in words else self.values, number, f"{words} ({number})")

    def _count(self, counts: Counts, is_right: bool, fault: str) -> None:  # noqa: FBT001 - always an expression
        if is_right:
            counts.right += 1
        else:
            counts.wrong += 1
            self._note(fault)

    def _miss(self, counts: Counts, number: int, fault: str) -> None:
        counts.missing += number
        self._note(fault)

    def _note(self, fault: str) -> None:
        if len(self.faults) < FAULTS_MAX:
            self.faults.append(fault)


def _is_doubted(quality: str) -> bool:
    """Whether the gateway says itself that the value is not the device's present one, or not complete."""
    return any(reason in quality for reason in ("stale", "partial", "substituted", "blocked", "comm-lost"))
