"""Tracks whether a device responds, demotes it after repeated failures, and provides its status."""

from __future__ import annotations

from typing import Final

from gateway.config.model import defaults
from gateway.config.models import Demote
from gateway.core.driver import DeviceState

UNRESPONSIVE_SHARE: Final = 30  # unresponsive devices together use at most 1/30 of a shared link's time

# retry delay for a device that an intermediary reports as unreachable
UNREACHABLE_RETRY_NS: Final = 5_000_000_000


class SharedLinkState:
    """The state of devices that share a link, used to limit the time spent on unresponsive ones."""

    __slots__ = ("drops_absent", "has_responded", "silent")

    def __init__(self, *, drops_absent: bool = False) -> None:
        """With `drops_absent`, a device that has never responded is demoted on its first failure if others
        have.
        """
        self.drops_absent: Final = drops_absent
        self.silent: set[str] = set()  # names of the demoted devices
        self.has_responded = False  # whether any device on the link has ever responded


class DeviceHealth:
    """The health of one device.

    The driver records responses and failures, and checks it before each request.
    """

    def __init__(
        self,
        name: str,
        *,
        demote: Demote | None = None,
        line: SharedLinkState | None = None,
        silence_ns: int = 0,
    ) -> None:
        """`line` is shared by all devices on the link. `silence_ns` is the link time that one timeout costs.

        If unresponsive devices would exceed their share of that time, they are retried less often than
        `demote` specifies.
        """
        self.name: Final = name
        self.reason = ""  # human-readable description of the current problem
        self.warning = ""  # why its values are not trusted although it responds
        self.identity: dict[str, str] = {}  # identification reported by the device
        self.scan_count = 0
        self.failure_count = 0
        self.consecutive_failures = 0
        self.is_responding = False  # whether the device is currently considered responsive
        self.has_responded = False  # whether the device has ever responded
        self.retry_at_ns = 0  # monotonic time of the next retry while demoted
        self._demote: Final = demote or defaults(Demote)()
        self._shared: Final = line or SharedLinkState()
        self._timeout_cost_ns: Final = silence_ns
        self._failed_ns = -1
        self._problem: tuple[object, str] = (None, "")  # the arguments of the last `set_problem`

    @property
    def state(self) -> DeviceState:
        """The device state shown in the status."""
        if self.is_demoted:
            return "demoted"
        if self.reason or self.warning:
            return "degraded"
        return "ok" if self.is_responding else "unknown"

    @property
    def is_demoted(self) -> bool:
        """Whether the device has failed too often and has not responded since."""
        return self.name in self._shared.silent

    def is_backing_off(self, now_ns: int) -> bool:
        """Return whether the device is demoted and its retry is not yet due."""
        return self.is_demoted and now_ns < self.retry_at_ns

    def record_response(self) -> bool:
        """Record a response. Return whether the device was demoted until now."""
        if self.is_responding and not self.consecutive_failures:
            return False  # fast path: already healthy
        is_back = self.is_demoted
        if is_back:
            self._shared.silent.discard(self.name)
        self.consecutive_failures = 0
        self.is_responding = self.has_responded = self._shared.has_responded = True
        return is_back

    def record_failure(
        self, reason: str, now_ns: int, *, sent_ns: int | None = None, is_refusal: bool = False
    ) -> bool:
        """Record a timeout or an unusable response. Return True if this demotes the device.

        Requests sent before the previous failure count as part of that failure, so one outage with several
        requests in flight counts once. `is_refusal` means that an intermediary reported the device as
        unreachable, which costs the other devices only the time that the response took.
        """
        self.failure_count += 1
        self.reason = reason
        if sent_ns is not None and sent_ns < self._failed_ns:
            return False
        self._failed_ns = now_ns
        self.consecutive_failures += 1
        is_absent = self._shared.drops_absent and self._shared.has_responded and not self.has_responded
        if not is_absent and self.consecutive_failures < self._demote.after:
            return False
        self.demote(now_ns, took_ns=now_ns - sent_ns if is_refusal and sent_ns is not None else None)
        return True

    def set_problem(self, cause: object, reason: str) -> None:
        """Set `reason`. `cause` is any value that identifies it to `clear_problem`."""
        self.reason = reason
        self._problem = cause, reason

    def clear_problem(self, cause: object) -> bool:
        """Clear `reason` if it was set for `cause` and is unchanged. Return whether it was cleared."""
        if self._problem != (cause, self.reason):
            return False
        self.set_problem(None, "")
        return True

    def demote(self, now_ns: int, *, took_ns: int | None = None) -> None:
        """Demote the device and schedule its retry.

        `took_ns` is how long an intermediary took to report the device as unreachable.
        """
        self.is_responding = False
        self._shared.silent.add(self.name)
        shares = UNRESPONSIVE_SHARE * len(self._shared.silent)
        wait_ns = max(self._demote.retry_ns, shares * self._timeout_cost_ns)
        if took_ns is not None:
            wait_ns = min(wait_ns, max(UNREACHABLE_RETRY_NS, shares * took_ns))
        self.retry_at_ns = now_ns + wait_ns
