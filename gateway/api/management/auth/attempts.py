"""Rate-limits failed attempts with passwords, codes and tokens: after a few failures, each one increases the
delay.

Failures are counted by address and by account. This cannot be used to lock others out: an account's count
applies only to addresses that have failed themselves, and a browser from which the user has logged in before
has its own count.
"""

from __future__ import annotations

import ipaddress
from typing import Final

import msgspec

from gateway.core.clock import NS_PER_S
from gateway.core.timing.backoff import backoff_delay

FREE_ATTEMPTS: Final = 5  # failed attempts before delays start
WAIT_S_MAX: Final = 60
EXPIRY_NS: Final = 3600_000_000_000
KEYS_MAX: Final = 10_000


class AttemptSource(msgspec.Struct, frozen=True, kw_only=True):
    """The origin and target of an authentication attempt."""

    peer: str
    account: str  # the target: `user anna`, `code`, `token`
    device: str = ""  # identifies a browser from which the user has logged in before


class _Failures(msgspec.Struct):
    count: int = 0
    last_ns: int = 0
    until_ns: int = 0  # further attempts are blocked until this time


class Attempts:
    """The rate limiter for authentication attempts. Times are passed in as monotonic nanoseconds."""

    def __init__(self) -> None:
        self._failures: Final[dict[str, _Failures]] = {}

    def register(self, source: AttemptSource, now_ns: int) -> int:
        """Register an attempt. Return 0 if it may proceed, otherwise the seconds to wait.

        An attempt that proceeds counts as failed until `record_success` is called.
        """
        keys = _keys(source)
        binding = keys[:1] if self._count(keys[0], now_ns) == 0 else keys
        until_ns = max(self._failures_of(key, now_ns).until_ns for key in binding)
        if until_ns > now_ns:
            return -(-(until_ns - now_ns) // NS_PER_S)
        for key in keys:
            failures = self._failures_of(key, now_ns)
            self._failures.pop(key, None)  # reinsert it at the end
            if len(self._failures) >= KEYS_MAX:
                del self._failures[next(iter(self._failures))]  # evict the entry with the oldest failure
            count = failures.count + 1
            wait_s = 0 if count < FREE_ATTEMPTS else backoff_delay(1, count - FREE_ATTEMPTS, limit=WAIT_S_MAX)
            self._failures[key] = _Failures(count, now_ns, now_ns + wait_s * NS_PER_S)
        return 0

    def record_success(self, source: AttemptSource) -> None:
        """Undo the failure that `register` counted. The count of a known browser is reset."""
        for key in _keys(source):
            failures = self._failures.get(key)
            if failures is None:
                continue
            if failures.count <= 1 or source.device:
                del self._failures[key]
            else:
                failures.count, failures.until_ns = failures.count - 1, failures.last_ns

    def _count(self, key: str, now_ns: int) -> int:
        return self._failures_of(key, now_ns).count

    def _failures_of(self, key: str, now_ns: int) -> _Failures:
        failures = self._failures.get(key)
        if failures is None:
            return _Failures()
        if now_ns - failures.last_ns > EXPIRY_NS:
            del self._failures[key]
            return _Failures()
        return failures


def _keys(source: AttemptSource) -> list[str]:
    if source.device:
        return [f"device {source.device}"]
    return [f"address {rate_limit_key(source.peer)}", source.account]


def rate_limit_key(peer: str) -> str:
    """Return the rate-limiting key of a peer: its IPv4 address, or its IPv6 /64, in which a host can choose
    any address.
    """
    try:
        address = ipaddress.ip_address(peer.partition("%")[0])
    except ValueError:
        return peer
    if isinstance(address, ipaddress.IPv6Address):
        if address.ipv4_mapped is not None:
            return str(address.ipv4_mapped)
        return str(ipaddress.ip_network((address, 64), strict=False))
    return str(address)
