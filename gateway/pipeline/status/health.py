"""Gateway-wide health checks: clock steps, expiring certificates and unusable features."""

from __future__ import annotations

import datetime
import logging
from collections.abc import Callable, Container, Iterator
from typing import Final

from gateway.config.plugins.features import features
from gateway.config.site import Site
from gateway.core.clock import Clock, undetermined_reason
from gateway.core.formatting import duration
from gateway.core.service import MonitoredPart, ServiceHealth
from gateway.pipeline.plan.certificates import CertificateExpiry, expiries_in_use
from gateway.shipped_features import SHIPPED_FEATURES

_log = logging.getLogger("gateway")

STEP_NS_MIN: Final = 2_000_000_000  # smaller clock changes count as corrections, not steps
STEP_WARNING_NS: Final = 3600 * 1_000_000_000
CERTIFICATES_EVERY_NS: Final = 6 * 3600 * 1_000_000_000
UPLINK_CERTIFICATES_EVERY_NS: Final = 30 * 1_000_000_000  # while one of them causes a warning


class ClockAndCertificates(MonitoredPart):
    """Monitors the clock and certificates, and logs each new warning once."""

    def __init__(
        self, site: Callable[[], Site], *, clock: Clock, read_files: Callable[[Callable[[], None]], None]
    ) -> None:
        """`site()` returns the current configuration.

        `read_files(work)` schedules a function that reads files.
        """
        self._site: Final = site
        self._clock: Final = clock
        self._read_files: Final = read_files
        self._clock_offset_ns = clock.wall_ns() - clock.monotonic_ns()
        self._step: tuple[int, int] | None = None  # size and monotonic time of the last clock step
        self._in_use: list[CertificateExpiry] = []
        self._certificates: tuple[CertificateExpiry, ...] = ()  # those that cause a warning
        self._next_check_ns = 0  # time of the next certificate check
        self._next_uplink_check_ns = 0

    def each_second(self) -> None:
        """Check the clock, and the certificates if their check is due."""
        now_ns = self._clock.monotonic_ns()
        self._check_clock(now_ns)
        if now_ns >= self._next_check_ns:
            self._next_check_ns = now_ns + CERTIFICATES_EVERY_NS
            self._read_certificates(is_applied=False)
        elif self._certificates and now_ns >= self._next_uplink_check_ns:
            self._next_uplink_check_ns = now_ns + UPLINK_CERTIFICATES_EVERY_NS
            uplinks = {f"uplink {name}" for name in self._site().uplinks}
            if any(expiry.where in uplinks for expiry in self._certificates):
                self._read_certificates(is_applied=False, only=uplinks)

    def check_certificates(self) -> None:
        """Check the certificates after a reload, which has put their files to use."""
        self._next_check_ns = self._clock.monotonic_ns() + CERTIFICATES_EVERY_NS
        self._read_certificates(is_applied=True)

    def _read_certificates(self, *, is_applied: bool, only: Container[str] | None = None) -> None:
        """Update the warnings, or `only` those of some owners."""
        site, now = self._site(), self._now()

        def read() -> None:
            in_use = expiries_in_use(site, () if is_applied else self._in_use)
            if only is not None:
                in_use = [expiry for expiry in in_use if expiry.where in only]
                in_use += [expiry for expiry in self._in_use if expiry.where not in only]
            expiring = tuple([expiry for expiry in in_use if expiry.is_due(now)])
            for expiry in expiring:
                if expiry not in self._certificates:
                    _log.warning(expiry.warning(now))
            self._in_use, self._certificates = in_use, expiring

        self._read_files(read)

    def health(self) -> ServiceHealth:
        """Return the health. All findings are only warnings, because values are still recorded."""
        expiring = tuple(expiry.warning(self._now()) for expiry in self._certificates)
        warnings, notices = [*self._warnings(), *expiring], list[str]()
        if reason := undetermined_reason(self._clock):
            # `trust` does not apply to the storage platform and the fleet agent
            (notices if self._site().journal.unsynchronised == "trust" else warnings).append(reason)
        return ServiceHealth(
            warnings=tuple(warnings),
            notices=tuple(notices),
            expiring_certificates=expiring,
            names_itself=True,
        )

    def _warnings(self) -> Iterator[str]:
        left_out = self._site().left_out
        yield from left_out
        # a built-in feature may have been removed on purpose
        for name, reason in features().unusable.items():
            is_shipped = any(package.endswith(f".{name}") for package in SHIPPED_FEATURES)
            if not is_shipped and not any(reason in line for line in left_out):
                yield reason
        if self._step is not None:
            by_ns, at_ns = self._step
            ago_ns = self._clock.monotonic_ns() - at_ns
            if ago_ns < STEP_WARNING_NS:
                yield f"{_describe_step(by_ns)} {duration(ago_ns / 1e9)} ago"

    def _check_clock(self, now_ns: int) -> None:
        apart_ns = self._clock.wall_ns() - now_ns
        by_ns, self._clock_offset_ns = apart_ns - self._clock_offset_ns, apart_ns
        if abs(by_ns) >= STEP_NS_MIN:
            self._step = (by_ns, now_ns)
            _log.warning(_describe_step(by_ns))

    def _now(self) -> datetime.datetime:
        return datetime.datetime.fromtimestamp(self._clock.wall_ns() / 1e9, datetime.UTC)


def _describe_step(by_ns: int) -> str:
    return f"the clock was set {'forward' if by_ns > 0 else 'back'} by {duration(abs(by_ns) / 1e9)}"
