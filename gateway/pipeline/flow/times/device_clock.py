"""Estimates the offset of a device's clock, and warns when it is far off.

An old timestamp alone proves nothing: the value may be unchanged, or the event may have been buffered.
"""

from __future__ import annotations

import logging
from typing import Final

from gateway.core.clock import NS_PER_S, Clock
from gateway.core.formatting import duration

_log = logging.getLogger("gateway.links")

OFFSET_MAX_NS: Final = 300 * NS_PER_S  # a clock with a larger offset is far off
STEP_NS: Final = NS_PER_S  # smaller differences between two clocks are treated as latency
PACE_NS: Final = 2 * NS_PER_S  # how long old timestamps must keep pace with real time to prove an offset
RECOVERY_NS: Final = 60 * NS_PER_S  # time without a wrong timestamp after which any tag can end the warning
# longest delivery delay of a tag whose device clock is right; under a time zone
DELAY_MAX_NS: Final = 3300 * NS_PER_S
LOG_EVERY_NS: Final = 600 * NS_PER_S
YEAR_NS: Final = 365 * 86_400 * NS_PER_S
_NEVER_SET_NS: Final = 1_704_067_200 * NS_PER_S  # 2024: an unsynchronised gateway clock before it is wrong


class DeviceClock:
    """The clock of one device. Offsets are device time minus gateway time, in ns."""

    def __init__(self, *, link: str, device: str, clock: Clock) -> None:
        self.link: Final = link
        self.device: Final = device
        self.reported_ns: int | None = None  # the offset that the driver read from the device
        self.inferred_ns = 0  # the offset that the timestamps of its values prove
        self._clock: Final = clock
        self._wrong: tuple[str, int, int] | None = None  # last wrong timestamp: tag, offset, monotonic time
        self._anchor: tuple[int, int] | None = None  # first of a run of old timestamps: offset, monotonic
        self._wall_base_ns = 0  # wall clock minus monotonic clock, at the last wrong timestamp
        self._logged_ns: int | None = None
        self._is_logged = False

    @property
    def offset_ns(self) -> int:
        """The best estimate of the offset of the values' timestamps."""
        return self.inferred_ns or self.reported_ns or 0

    @property
    def is_stable(self) -> bool:
        """Whether a plausible timestamp would change nothing here."""
        return self._wrong is None and abs(self.offset_ns) <= OFFSET_MAX_NS

    def report(self, offset_ns: int) -> None:
        """Record an offset that the driver has read from the device."""
        self.reported_ns = offset_ns
        self._log_change()

    def infer(self, tag: str, offset_ns: int) -> None:
        """Record the offset of a timestamp of `tag` that is known to have been made just now."""
        if self.reported_ns is not None and abs(offset_ns - self.reported_ns) <= DELAY_MAX_NS:
            return  # the clock is known, so this tag is delivered late, like the result of an analyser
        self.inferred_ns, self._anchor = offset_ns, None
        if abs(offset_ns) > OFFSET_MAX_NS:
            self.record_wrong(tag, offset_ns)

    def tracks_real_time(self, offset_ns: int, now_ns: int) -> bool:
        """Record the offset of an old timestamp; return whether such timestamps advance with real time.

        Those of a slow clock do. Those of buffered events do not, because they are sent as fast as possible.
        """
        if self._anchor is not None:
            first_ns, since_ns = self._anchor
            elapsed_ns = now_ns - since_ns
            if abs(offset_ns - first_ns) <= STEP_NS // 2 + elapsed_ns // 4:
                return elapsed_ns >= PACE_NS
        self._anchor = offset_ns, now_ns
        return False

    def interrupt(self) -> None:
        """Record an outage: timestamps from before and after it do not form a run."""
        self._anchor = None

    def record_wrong(self, tag: str, offset_ns: int) -> None:
        """Record a timestamp that is certainly far off."""
        self._wrong = tag, offset_ns, self._clock.monotonic_ns()
        self._wall_base_ns = self._clock.wall_ns() - self._wrong[2]
        self._log_change()

    def is_suspect(self, tag: str) -> bool:
        """Return whether an inferred lag applies to `tag`.

        If the device reports its clock, a lag affects one tag only.
        """
        return self.reported_ns is None or self._wrong is None or self._wrong[0] == tag

    def check_gateway_clock(self) -> None:
        """End the warning if the gateway's clock has been set to the time that seemed wrong."""
        if self._wrong is not None:
            step_ns = self._clock.wall_ns() - self._clock.monotonic_ns() - self._wall_base_ns
            if abs(step_ns) > STEP_NS and abs(self._wrong[1] - step_ns) <= OFFSET_MAX_NS:
                self.record_plausible(self._wrong[0])

    def record_plausible(self, tag: str) -> None:
        """Record a timestamp near the gateway's time. Tags of one device can have different clocks."""
        if self._wrong is None:
            return
        wrong_tag, _, at_ns = self._wrong
        if tag == wrong_tag or self._clock.monotonic_ns() - at_ns >= RECOVERY_NS:
            self._wrong, self.inferred_ns = None, 0
            self._log_change()

    def is_gateway_clock_reliable(self) -> bool:
        """Return whether the gateway's own clock is reliable enough to check a device's clock."""
        return self._clock.is_synchronised() or self._clock.wall_ns() >= _NEVER_SET_NS

    def warning(self) -> str:
        """Return what is wrong with the clock and what to do; empty while it is not far off."""
        offset_ns, subject = self.reported_ns or 0, self.device
        if abs(offset_ns) <= OFFSET_MAX_NS:
            if self._wrong is None:
                return ""
            offset_ns = self._wrong[1]
            if self.reported_ns is not None:  # the device's own clock is right
                subject = f"{self.device}/{self._wrong[0]}"
        size = abs(offset_ns)
        amount = f"{size / YEAR_NS:.1f} years" if size >= 2 * YEAR_NS else duration(round(size / 1e9))
        advice = (
            ": set the clock"
            if self._clock.is_synchronised()
            else ", which is not synchronised: set the clock that is wrong"
        )
        return (
            f"the clock of {subject} is {amount} {'ahead of' if offset_ns > 0 else 'behind'} the gateway's"
            f"{advice}, or use `timestamps: gateway`"
        )

    def _log_change(self) -> None:
        facts, now_ns = {"link": self.link, "device": self.device}, self._clock.monotonic_ns()
        if self._wrong is None and abs(self.reported_ns or 0) <= OFFSET_MAX_NS:
            if self._is_logged:
                self._is_logged = False
                _log.info("device clock is correct again", extra=facts)
        elif not self._is_logged and (self._logged_ns is None or now_ns - self._logged_ns >= LOG_EVERY_NS):
            self._is_logged, self._logged_ns = True, now_ns
            _log.warning("device clock has a large offset", extra={**facts, "reason": self.warning()})
