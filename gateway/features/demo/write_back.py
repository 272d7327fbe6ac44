"""Tracks a set-point written over MQTT until it is acknowledged, read back and followed by the water
temperature.

This is a state machine without I/O. The set-point comes back by a different path than the command: the
gateway reads it from the plant like any other value, so the published value is the one that the device holds.
"""

from __future__ import annotations

import enum
from typing import Any, Final

import msgspec

from gateway.features.demo.message_stats import MessageStats
from gateway.kit.mqtt.wire.events import Message

TARGET: Final = "boiler/setpoint"
FOLLOWER: Final = "boiler/water_temp"
LOW_C, HIGH_C = 65.0, 75.0
TOLERANCE_C: Final = 0.05
TTL_S: Final = 5  # also sent as the message expiry, which limits the age even if clocks are not synchronised
RESPONSE_TIMEOUT_NS: Final = 6_000_000_000  # the command rule's time to live is 5 s
RETURN_TIMEOUT_NS: Final = 8_000_000_000  # allows for a one-second scan, its publication and a slow machine
MOVED_C: Final = 0.5  # well above the sensor's noise of 0.06
MOVE_TIMEOUT_NS: Final = 12_000_000_000


class Step(enum.Enum):
    """The progress of a set-point write."""

    ASKED = "asked"
    ANSWERED = "answered"
    RETURNED = "returned"
    MOVED = "moved"
    FAILED = "failed"


class WriteBack:
    """A set-point write in progress. The caller passes in every received message and the current time."""

    def __init__(
        self,
        *,
        stats: MessageStats,
        value_c: float,
        id: str,  # noqa: A002 - named as in the payload
        now_ns: int,
        wall_ms: int,
    ) -> None:
        """Prepare a write of `value_c`.

        `stats` supplies the current water temperature and later tag values.
        """
        self.step = Step.ASKED
        self.failure = ""
        self.value_c: Final = value_c
        self._stats: Final = stats
        self._target: Final = f"{stats.prefix}{TARGET}"
        self.topic: Final = f"{self._target}/set"
        self.payload: Final = msgspec.json.encode({"id": id, "v": value_c, "t": wall_ms, "ttl": TTL_S})
        self.response_ms: float | None = None
        self.return_ms: float | None = None
        self.outcome = ""
        self._id: Final = id
        self._from_c: Final = float(stats.tags[FOLLOWER].value)
        self._water_c = self._from_c
        self._started_ns: Final = now_ns
        self._has_returned = False  # the new value may be published before the command's response

    @property
    def is_verified(self) -> bool:
        """Whether the set-point was read back from the device and has reached the broker."""
        return self.step in {Step.RETURNED, Step.MOVED}

    @property
    def is_over(self) -> bool:
        """Whether the write has finished, successfully or not."""
        return self.step in {Step.MOVED, Step.FAILED}

    def on_message(self, message: Message, *, tag: str | None, now_ns: int) -> None:
        """Update the progress from a message.

        `tag` is the result of `MessageStats.record` for that message.
        """
        stats = self._stats
        elapsed_ms = (now_ns - self._started_ns) / 1e6
        if message.topic == f"{self._target}/ack" and not message.retain:
            self._on_response(message.payload, elapsed_ms)
        elif tag == TARGET and self.return_ms is None and self._equals(stats.tags[tag].value):
            self.return_ms = elapsed_ms
            self._has_returned = True
        elif tag == FOLLOWER and isinstance(stats.tags[tag].value, (int, float)):
            self._water_c = stats.tags[tag].value
        self._advance()

    def on_time(self, now_ns: int) -> None:
        """Fail the write if its current step has timed out."""
        waited_ns = now_ns - self._started_ns
        if self.step is Step.ASKED and waited_ns > RESPONSE_TIMEOUT_NS:
            self._fail(f"no final response on {self._target}/ack within {RESPONSE_TIMEOUT_NS / 1e9:g} s")
        elif self.step is Step.ANSWERED and waited_ns > RETURN_TIMEOUT_NS:
            self._fail(f"{self.value_c:.1f} was not read back on {self._target}")
        elif self.step is Step.RETURNED and waited_ns > MOVE_TIMEOUT_NS:
            self._fail(
                f"the water temperature did not follow: {self._from_c:.1f} before, {self._water_c:.1f} °C now"
            )

    def describe(self) -> str:
        """Return a one-line, human-readable description of the progress."""
        parts = [f"set-point {self.value_c:.1f} °C"]
        if self.step is Step.ASKED:
            parts[0] += f" written to {self.topic}"
        if self.response_ms is not None:
            parts[0] += f" {self.outcome} {self.response_ms:.0f} ms"
        if self.return_ms is not None:
            parts.append(f"back {self.return_ms:.0f} ms")
        if self.is_verified:
            parts.append(f"water {self._from_c:.1f} to {self._water_c:.1f} °C")
        if self.failure:
            parts.append(self.failure)
        return ", ".join(parts)

    def _on_response(self, payload: bytes, elapsed_ms: float) -> None:
        try:
            response: Any = msgspec.json.decode(payload)
        except msgspec.DecodeError:
            self._fail(f"the response is not JSON: {payload[:80]!r}")
            return
        if not isinstance(response, dict) or response.get("id") != self._id or self.step is not Step.ASKED:
            return
        outcome = response.get("outcome")
        if outcome in {"accepted", "sent"}:
            return  # intermediate outcome; `verified` follows because the tag requires a read-back
        self.outcome, self.response_ms = str(outcome), elapsed_ms
        if outcome == "verified":
            self.step = Step.ANSWERED
        else:
            self._fail(str(response.get("reason") or "no reason was given"))

    def _advance(self) -> None:
        if self.step is Step.ANSWERED and self._has_returned:
            self.step = Step.RETURNED
        if self.step is Step.RETURNED:
            direction = 1.0 if self.value_c > self._from_c else -1.0
            if (self._water_c - self._from_c) * direction >= MOVED_C:
                self.step = Step.MOVED

    def _equals(self, value: Any) -> bool:
        return isinstance(value, (int, float)) and abs(value - self.value_c) < TOLERANCE_C

    def _fail(self, reason: str) -> None:
        if not self.is_over:
            self.step, self.failure = Step.FAILED, reason


def next_value(current_c: Any) -> float:
    """Return a set-point that differs from the current one."""
    return HIGH_C if isinstance(current_c, (int, float)) and current_c < (LOW_C + HIGH_C) / 2 else LOW_C
