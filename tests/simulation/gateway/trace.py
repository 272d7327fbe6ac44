"""The observations of a simulation, all made from outside the gateway.

Times are true seconds since the start of the story. Timestamps are converted to the same scale.
"""

from __future__ import annotations

import hashlib
import math
from dataclasses import dataclass, field
from typing import Any, NamedTuple

SERIALS = 100_000  # a value is its tag's number times this, plus a serial number; exact in a float32


class Tag(NamedTuple):
    """A tag whose values can be traced."""

    device: str
    unit: str
    scan_s: float  # 0 if the device sends events
    stale_s: float  # the documented time within which a frozen value stops being good
    poll_s: float = 0  # the interval at which the gateway fetches events


@dataclass
class Value:
    """One value of a device. No two have the same number."""

    tag: str
    number: int
    made_s: float
    size: int = 0  # bytes of padding
    replaced_s: float = math.inf
    sent_s: list[float] = field(default_factory=list)  # each transmission to the gateway
    acknowledged_s: float = math.inf


@dataclass(frozen=True)
class Receiver:
    """The configuration of a receiver that is owed every selected value."""

    kind: str  # rule, server or history
    tags: tuple[str, ...]
    min_s: float = 0
    keep_s: float = math.inf
    max_bytes: float = math.inf
    full: str = "drop_oldest"
    spills: bool = False


class Arrival(NamedTuple):
    """A value as a receiver understood it. Fields that its protocol lacks are None."""

    at_s: float
    receiver: str
    tag: str
    number: Any
    quality: str
    time_s: float | None = None
    origin: str | None = None
    unit: str | None = None
    is_response: bool = False  # to a request for the current value
    is_historical: bool = False  # flagged so that it does not replace the current value
    scale: float = 1  # by which `number` was multiplied
    topic: str | None = None  # on a changing site, the first level; empty for an uplink without topics
    missing: int | None = None  # the reported number of values that were thinned out before this one
    invalid_time_ms: int | None = None  # a time that is flagged as invalid, and only tells two readings apart


@dataclass
class Fault:
    """A period in which a peer or the disk did not work normally."""

    part: str
    mode: str
    from_s: float
    to_s: float = math.inf


@dataclass
class Run:
    """One process of the gateway."""

    boot: int
    from_s: float
    to_s: float = math.inf  # when it was told to stop, or lost power
    exited_s: float = math.inf
    is_cut: bool = False
    exit_code: int | None = None


class ClockSetting(NamedTuple):
    """The state of the gateway's wall clock from `at_s` on."""

    at_s: float
    offset_s: float
    is_synchronised: bool


class Sample(NamedTuple):
    """The gateway's report on itself: parts of `/v1/status` and `/healthz`."""

    at_s: float
    components: dict[str, tuple[str, str]]  # state and reason by id
    accounts: list[dict[str, Any]]
    history: dict[str, Any] | None
    reasons: list[str]
    warnings: list[str]
    notices: list[str]


class Log(NamedTuple):
    at_s: float
    level: str
    message: str
    traceback: str


class Note(NamedTuple):
    """Any other observation, for the laws of one part."""

    at_s: float
    part: str
    kind: str
    data: Any


@dataclass
class Trace:
    """The oracle's only input."""

    site: dict[str, dict[str, Any]]
    origin_ns: int = 0  # the true time at the start, since 1970
    tags: dict[str, Tag] = field(default_factory=dict)
    receivers: dict[str, Receiver] = field(default_factory=dict)
    values: dict[int, Value] = field(default_factory=dict)
    arrivals: list[Arrival] = field(default_factory=list)
    steps: list[tuple[float, str]] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)
    clock: list[ClockSetting] = field(default_factory=list)
    samples: list[Sample] = field(default_factory=list)
    logs: list[Log] = field(default_factory=list)
    notes: list[Note] = field(default_factory=list)
    healed_s: float = math.inf  # when the last step was over and all faults were repaired

    @property
    def midnight_s(self) -> float:
        """When the day and the month end. Without the clock's option `midnight`, no story lasts that long."""
        return self.site.get("clock", {}).get("midnight", math.inf)

    def noted(self, kind: str, part: str | None = None) -> list[Note]:
        """Return the notes of one kind, optionally only those of one part."""
        return [note for note in self.notes if note.kind == kind and part in {None, note.part}]

    def digest(self) -> str:
        return hashlib.sha256(repr(self).encode()).hexdigest()[:16]
