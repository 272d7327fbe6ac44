"""Rate limiting for password guessing, designed so that one misconfigured client cannot lock out other users.

Failures are counted per user name and host. A host that fails with many different names must also wait before
it tries another name. That delay does not apply to users who have logged in from the host before.
"""

from __future__ import annotations

import logging
from typing import Final, TypeVar

import msgspec

from drivers.opcua.services import ServiceError
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.clock import NS_PER_S
from gateway.core.timing.backoff import backoff_delay

FAILURES_BEFORE_DELAY: Final = 5  # number of failures that triggers the first delay
WAIT_S_MAX: Final = 300
RESET_AFTER_NS: Final = 3600 * NS_PER_S  # a failure count is reset after this time without a new failure
HOSTS_MAX: Final = 256
USERS_MAX: Final = 64  # per host
NAME_MAX: Final = 64  # user names are truncated to this many characters

_log = logging.getLogger("gateway.opcua")
T = TypeVar("T")


class _Failures(msgspec.Struct):
    count: int = 0
    until_ns: int = 0  # no password is checked before this time

    def add(self, now_ns: int) -> None:
        self.count = 1 if now_ns - self.until_ns > RESET_AFTER_NS else self.count + 1
        wait_s = (
            backoff_delay(1, self.count - FAILURES_BEFORE_DELAY, limit=WAIT_S_MAX)
            if self.count >= FAILURES_BEFORE_DELAY
            else 0
        )
        self.until_ns = now_ns + wait_s * NS_PER_S


class _Host(msgspec.Struct):
    users: dict[str, _Failures] = {}  # the user names that the host has tried, successfully or not
    # failures on the first attempt with a new user name
    new_names: _Failures = msgspec.field(default_factory=_Failures)


class FailedLogins:
    """Tracks the failed logins of one server. Times are monotonic."""

    def __init__(self, link: str) -> None:
        self._link: Final = link
        self._hosts: Final[dict[str, _Host]] = {}

    def check(self, host: str, user: str, now_ns: int) -> None:
        """Raise `ServiceError` if this user is temporarily blocked at this host."""
        host_state, user = self._hosts.get(host), user[:NAME_MAX]
        if host_state is None:
            return
        failures = host_state.users.get(user, host_state.new_names)
        if now_ns < failures.until_ns:
            cause = "wrong user names or passwords" if failures is host_state.new_names else "wrong passwords"
            wait_s = (failures.until_ns - now_ns) // NS_PER_S + 1
            raise ServiceError(
                StatusCode.BadUserAccessDenied, f"user {user!r}: too many {cause}: retry in {wait_s} s"
            )

    def record(self, host: str, user: str, now_ns: int, *, is_right: bool) -> None:
        """Record the result of a password check, and log a warning when a client is first blocked."""
        host_state, user = _lru_setdefault(self._hosts, host, _Host(), HOSTS_MAX), user[:NAME_MAX]
        is_new = user not in host_state.users
        failures = _lru_setdefault(host_state.users, user, _Failures(), USERS_MAX)
        if is_right:
            host_state.users[user] = _Failures()
            return
        facts = {"link": self._link, "client": host, "user": user}
        failures.add(now_ns)
        if failures.count == FAILURES_BEFORE_DELAY:
            _log.warning(
                "too many wrong passwords: this user is temporarily blocked from this host, even with the "
                "correct password",
                extra=facts,
            )
        if is_new:
            host_state.new_names.add(now_ns)
            if host_state.new_names.count == FAILURES_BEFORE_DELAY:
                _log.warning(
                    "too many failed user names: new users are temporarily blocked from this host",
                    extra=facts,
                )


def _lru_setdefault(entries: dict[str, T], key: str, default: T, limit: int) -> T:
    """Return the entry for `key`, adding `default` if it is missing.

    Evicts the least recently used entry when full.
    """
    entry = entries.pop(key, default)
    if len(entries) >= limit:
        del entries[next(iter(entries))]
    entries[key] = entry
    return entry
