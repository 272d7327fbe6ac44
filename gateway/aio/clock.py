"""The real clock."""

from __future__ import annotations

import ctypes
import errno
import os
import time
from typing import Final

_STA_UNSYNC: Final = 0x0040  # linux/timex.h
_TIMEX_STATUS_OFFSET: Final = 40 if ctypes.sizeof(ctypes.c_long) == 8 else 20
_TIMEX_SIZE: Final = 256  # larger than struct timex on every architecture
_SYNC_CHECK_NS: Final = 1_000_000_000
_TIME_ERROR: Final = 5
_UNDETERMINED: Final = "the clock's synchronisation cannot be determined"
_DENIED: Final = frozenset({errno.EPERM, errno.EACCES, errno.ENOSYS})  # the usual results of a seccomp filter
_ALLOW_QUERY: Final = (
    "If the systemd unit is from 0.3.0 or earlier, install the current package or repeat `gateway service "
    "install`. In a container, allow adjtimex and clock_adjtime in the seccomp profile"
)
_TRUST: Final = "If the time is right, set `journal: {unsynchronised: trust}`"


class SystemClock:
    """The system's wall clock and monotonic clock, with the kernel's synchronisation status."""

    def __init__(self) -> None:
        self._adjtimex = getattr(ctypes.CDLL(None, use_errno=True), "adjtimex", None)
        self._synchronised = False
        self._error = ""
        self._checked_ns = -_SYNC_CHECK_NS

    # Bound directly: they are called several times per block, so a wrapper's overhead would be measurable.
    wall_ns = staticmethod(time.time_ns)
    monotonic_ns = staticmethod(time.monotonic_ns)  # CLOCK_MONOTONIC

    def is_synchronised(self) -> bool:
        """Return whether adjtimex(2) reports a synchronised clock, or False if it is unavailable.

        Cached for a second.
        """
        now = time.monotonic_ns()
        if now - self._checked_ns >= _SYNC_CHECK_NS:
            self._checked_ns = now
            self._synchronised, self._error = self._query_kernel()
        return self._synchronised

    def query_error(self) -> str:
        """Return why adjtimex(2) is unavailable and how to fix that, or "". Implements `QueriedClock`."""
        return "" if self.is_synchronised() else self._error

    def _query_kernel(self) -> tuple[bool, str]:
        if self._adjtimex is None:
            return False, f"{_UNDETERMINED}: this system has no adjtimex. {_TRUST}"
        timex = (ctypes.c_ubyte * _TIMEX_SIZE)()  # modes = 0: read only
        state = self._adjtimex(ctypes.byref(timex))
        if state < 0:
            code = ctypes.get_errno()
            advice = _ALLOW_QUERY if code in _DENIED else _TRUST
            return False, f"{_UNDETERMINED}: adjtimex: {os.strerror(code)}. {advice}"
        status = ctypes.c_int.from_buffer(timex, _TIMEX_STATUS_OFFSET).value
        return state != _TIME_ERROR and not status & _STA_UNSYNC, ""
