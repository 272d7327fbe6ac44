"""Tracks whether a device responds, demotes it after repeated failures, and provides its status."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from gateway.config.model import defaults
from gateway.config.models import Demote
from gateway.core.driver import DeviceState
from gateway.pipeline.flow.scans.schedule import GRID_NS

UNRESPONSIVE_SHARE: Final = 30  # on a line without free time, retries together use 1/30 of the time
SLOW_RETRY_NS: Final = 30_000_000_000  # minimum interval for a device that rejects requests or has a battery


class SharedLinkState:
    """The devices that share a line, on which the silent ones take turns in the time that is free.

    A retry holds the line for a whole timeout. It is granted if the scans of the other devices can wait that
    long, or else once in `UNRESPONSIVE_SHARE` timeouts. The line then stays free for commands for as long.
    """

    __slots__ = (
        "_has_recovered", "_rested_ns", "_share_ns", "deadline_ns", "devices", "drops_absent",
        "has_responded", "lacks_gap", "silent",
    )  # fmt: skip

    def __init__(self, *, drops_absent: bool = False) -> None:
        """With `drops_absent`, a device that has never responded is demoted on its first failure if others
        have.
        """
        self.drops_absent: Final = drops_absent
        self.silent: set[str] = set()  # names of the demoted devices
        self.has_responded = False  # whether any device on the link has ever responded
        self.deadline_ns: int | None = None  # when to call `grant_retry`
        self.devices: Final[dict[str, DeviceHealth]] = {}  # those whose timeouts hold the line
        self.lacks_gap = False  # the last call of `grant_retry` found a retry due, and no free time for it
        self._rested_ns = 0  # from when a retry may use free time
        self._share_ns = 0  # from when a retry may delay scans
        self._has_recovered = False  # a device is back, so the next one probably is too

    def grant_retry(self, now_ns: int, free_until_ns: Callable[[], int]) -> DeviceHealth | None:
        """Return the device to retry now, if any, and end its back-off.

        `free_until_ns()` returns the time by which a retry must end, so that no other device loses a scan.
        """
        self.lacks_gap = False
        if self.deadline_ns is None or now_ns < self.deadline_ns:
            return None
        silent = [device for device in self.devices.values() if device.is_demoted]
        waiting = [device for device in silent if not device.has_battery]
        device = min(waiting, key=lambda device: device.due_ns, default=None)
        has_recovered, self._has_recovered = self._has_recovered, False
        if device is None:
            self.deadline_ns = None
            return None
        if not has_recovered:
            has_others = len(silent) < len(self.devices)
            due_ns = max(device.due_ns, self._rested_ns if has_others else 0)
            if now_ns < due_ns or (now_ns < self._share_ns and free_until_ns() < now_ns + device.cost_ns):
                self.deadline_ns, self.lacks_gap = max(due_ns, now_ns + GRID_NS), now_ns >= due_ns
                return None
        device.retry_at_ns, device.due_ns = 0, now_ns + device.cost_ns
        self.record_timeout(device.due_ns, device.cost_ns)
        return device

    def record_recovery(self, name: str) -> None:
        """Record that a silent device has responded. The next one is then retried at once."""
        self.silent.discard(name)
        if self.deadline_ns is not None:
            self.deadline_ns, self._has_recovered = 0, True

    def record_timeout(self, ended_ns: int, cost_ns: int) -> None:
        """Record that a silent device holds the line for `cost_ns`, until `ended_ns`."""
        self.deadline_ns, self._rested_ns = ended_ns, ended_ns + cost_ns
        self._share_ns = ended_ns + UNRESPONSIVE_SHARE * cost_ns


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
        has_battery: bool = False,
    ) -> None:
        """`line` is shared by all devices on the link. `silence_ns` is the link time that one timeout costs.

        With `has_battery`, a silent device is retried only when its scans are due, and at most every 30 s.
        """
        self.name: Final = name
        self.has_battery: Final = has_battery
        self.reason = ""  # human-readable description of the current problem
        self.warning = ""  # why its values are not trusted although it responds
        self.identity: dict[str, str] = {}  # identification reported by the device
        self.scan_count = 0
        self.failure_count = 0
        self.consecutive_failures = 0
        self.is_responding = False  # whether the device is currently considered responsive
        self.has_responded = False  # whether the device has ever responded
        self.retry_at_ns = 0  # monotonic time of the next retry while demoted, unless its line grants one
        self.due_ns = 0  # the earliest time for that
        self.cost_ns = silence_ns  # how long a retry will probably hold the line
        self._demote: Final = demote or defaults(Demote)()
        self.line: Final = line or SharedLinkState()
        self._timeout_cost_ns: Final = silence_ns
        self._failed_ns = -1
        self._problem: tuple[object, str] = (None, "")  # the arguments of the last `set_problem`
        if line is not None and silence_ns:
            line.devices[name] = self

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
        return self.name in self.line.silent

    @property
    def retry_ns(self) -> int:
        """The configured interval between retries."""
        return self._demote.retry_ns

    def is_backing_off(self, now_ns: int) -> bool:
        """Return whether the device is demoted and its retry is not yet due."""
        return self.is_demoted and now_ns < self.retry_at_ns

    def record_response(self) -> bool:
        """Record a response. Return whether the device was demoted until now."""
        if self.is_responding and not self.consecutive_failures:
            return False  # fast path: already healthy
        is_back = self.is_demoted
        if is_back:
            self.line.record_recovery(self.name)
        self.consecutive_failures = 0
        self.is_responding = self.has_responded = self.line.has_responded = True
        return is_back

    def record_failure(
        self,
        reason: str,
        now_ns: int,
        *,
        sent_ns: int | None = None,
        is_refusal: bool = False,
        is_rejection: bool = False,
    ) -> bool:
        """Record a timeout or an unusable response. Return True if this demotes the device.

        Requests sent before the previous failure count as part of that failure, so one outage with several
        requests in flight counts once. `is_refusal` means that an intermediary reported the device as
        unreachable, which costs the other devices only the time that the response took. `is_rejection`
        means that the device itself rejected the request, so that a quick retry is useless.
        """
        self.failure_count += 1
        self.reason = reason
        if sent_ns is not None and sent_ns < self._failed_ns:
            return False
        self._failed_ns = now_ns
        self.consecutive_failures += 1
        is_absent = self.line.drops_absent and self.line.has_responded and not self.has_responded
        if not is_absent and self.consecutive_failures < self._demote.after:
            return False
        took_ns = now_ns - sent_ns if is_refusal and sent_ns is not None else None
        self.demote(now_ns, took_ns=took_ns, is_rejection=is_rejection)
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

    def demote(self, now_ns: int, *, took_ns: int | None = None, is_rejection: bool = False) -> None:
        """Demote the device and schedule its retry.

        `took_ns` is how long an intermediary took to report the device as unreachable.
        """
        self.is_responding = False
        self.line.silent.add(self.name)
        is_slow = is_rejection or self.has_battery
        self.due_ns = now_ns + max(self.retry_ns, SLOW_RETRY_NS if is_slow else 0)
        self.cost_ns = self._timeout_cost_ns if took_ns is None else min(took_ns, self._timeout_cost_ns)
        self.retry_at_ns = max(
            self.due_ns, now_ns + UNRESPONSIVE_SHARE * len(self.line.silent) * self.cost_ns
        )
        if self.name in self.line.devices:
            self.line.record_timeout(now_ns, self.cost_ns)
