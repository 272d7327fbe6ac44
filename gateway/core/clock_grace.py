"""The grace period of a site whose clock counts as synchronised for the first time after an upgrade.

The systemd units of releases up to 0.3.0 forbid the query for the clock's state, so these releases neither
delete overdue keys nor check some certificates' dates. Both wait for another seven days.
`gateway.pipeline.journal.boots.grace_end_ns` decides whether a site has the period.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, Protocol, runtime_checkable

from gateway.core.clock import NS_PER_S, Clock, undetermined_reason
from gateway.core.formatting import rfc3339

GRACE_NS: Final = 7 * 86_400 * NS_PER_S
NO_GRACE: Final = 0
NOT_STARTED: Final = 2**63 - 1  # the end of a period that waits for the first synchronisation
_IN_USE_NS: Final = 25 * 3600 * NS_PER_S  # covers a peer that connects once a day


class ClockGrace:
    """The grace period, and the expired certificates that are accepted because of it."""

    def __init__(self, clock: Clock, end_ns: int = NO_GRACE) -> None:
        self._clock: Final = clock
        self.end_ns = end_ns  # wall-clock time
        self._accepted: Final[dict[str, tuple[int, Sequence[str]]]] = {}  # by peer, with the last use

    @property
    def is_active(self) -> bool:
        """Whether overdue deletions and the rejection of expired certificates have to wait."""
        return self.end_ns != NO_GRACE and self._clock.wall_ns() < self.end_ns

    def began_after(self, wall_ns: int) -> bool:
        """Return whether a time is earlier than the first synchronisation."""
        return wall_ns < self.end_ns - GRACE_NS

    def describe_end(self) -> str:
        """Return a phrase that begins with "until"."""
        if self.end_ns == NOT_STARTED:
            return "until seven days after the upgraded gateway first sees a synchronised clock"
        return f"until {rfc3339(self.end_ns)}"

    def describe_acceptance(self, expiry: str) -> str:
        """Return the warning for a certificate. `expiry` says which one has expired."""
        return f"{expiry}, and is accepted only {self.describe_end()}: renew it"

    def record_peer(self, peer: str, expiries: Sequence[str]) -> None:
        """Record the expired certificates, if any, with which a trusted peer was just accepted."""
        if expiries:
            self._accepted[peer] = self._clock.monotonic_ns(), expiries
        else:
            self._accepted.pop(peer, None)

    def certificate_warnings(self) -> tuple[str, ...]:
        """Return a warning for each expired certificate that is in use."""
        if not self.is_active:
            return ()
        oldest_ns = self._clock.monotonic_ns() - _IN_USE_NS
        accepted = list(self._accepted.values())  # logins are checked in a thread
        in_use = {expiry for used_ns, expiries in accepted if used_ns > oldest_ns for expiry in expiries}
        return tuple(map(self.describe_acceptance, sorted(in_use)))


class GraceClock:
    """A clock with a grace period. It carries the period through the driver contract: see `grace_of`."""

    def __init__(self, clock: Clock, grace: ClockGrace) -> None:
        self.wall_ns = clock.wall_ns
        self.monotonic_ns = clock.monotonic_ns
        self.is_synchronised = clock.is_synchronised
        self.grace: Final = grace
        self._clock: Final = clock

    def query_error(self) -> str:
        """Return the error of the underlying clock. Implements `QueriedClock`."""
        return undetermined_reason(self._clock)


def grace_of(clock: Clock) -> ClockGrace:
    """Return the grace period of a site's clock. On most sites it is never active."""
    return clock.grace if isinstance(clock, GraceClock) else ClockGrace(clock)


@runtime_checkable
class LinkNeedsClock(Protocol):
    """The settings of a link that does some things only with a synchronised clock."""

    def clock_effects(self, devices: Mapping[str, object], /) -> Iterable[str]:
        """Describe those things. `devices` has the settings of the link's enabled devices, by name."""
        ...


@runtime_checkable
class SectionDeletesByClock(Protocol):
    """A parsed section whose rules delete keys only with a synchronised clock."""

    def expiring_keys(self) -> Sequence[str]:
        """Return the patterns of those keys."""
        ...
