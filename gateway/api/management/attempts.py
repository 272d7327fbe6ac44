"""Wrong passwords, codes and tokens: after a few, each takes longer until the next one is looked at.

They are counted by address and by account. Nobody can lock others out with it: the count of an account holds
only for addresses that were wrong themselves, and a browser from which its user has come in before has a
count of its own.
"""

from __future__ import annotations

import ipaddress
from typing import Final

import msgspec

from gateway.core.backoff import backoff_delay
from gateway.core.clock import NS_PER_S

FREE: Final = 5  # without a wait
WAIT_S_MAX: Final = 60
FORGOTTEN_NS: Final = 3600_000_000_000
KEYS_MAX: Final = 10_000


class Source(msgspec.Struct, frozen=True, kw_only=True):
    """Who tries, and what."""

    peer: str
    account: str  # what is tried: `user anna`, `code`, `token`
    device: str = ""  # of a browser that its user has used before


class _Wrong(msgspec.Struct):
    count: int = 0
    last_ns: int = 0
    until_ns: int = 0  # nothing is looked at before


class Attempts:
    """Time is an argument: running time, in ns."""

    def __init__(self) -> None:
        self._wrong: Final[dict[str, _Wrong]] = {}

    def begin(self, source: Source, now_ns: int) -> int:
        """Seconds until the next one is looked at; 0: this one is. It counts as wrong until `was_right`."""
        keys = _keys(source)
        binding = keys[:1] if self._count(keys[0], now_ns) == 0 else keys
        until_ns = max(self._known(key, now_ns).until_ns for key in binding)
        if until_ns > now_ns:
            return -(-(until_ns - now_ns) // NS_PER_S)
        for key in keys:
            wrong = self._known(key, now_ns)
            self._wrong.pop(key, None)  # it comes to the end
            if len(self._wrong) >= KEYS_MAX:
                del self._wrong[next(iter(self._wrong))]  # the one that was wrong the longest ago
            count = wrong.count + 1
            wait_s = 0 if count < FREE else backoff_delay(1, count - FREE, limit=WAIT_S_MAX)
            self._wrong[key] = _Wrong(count, now_ns, now_ns + wait_s * NS_PER_S)
        return 0

    def was_right(self, source: Source) -> None:
        """What `begin` counted last is none. A known browser begins anew."""
        for key in _keys(source):
            wrong = self._wrong.get(key)
            if wrong is None:
                continue
            if wrong.count <= 1 or source.device:
                del self._wrong[key]
            else:
                wrong.count, wrong.until_ns = wrong.count - 1, wrong.last_ns

    def _count(self, key: str, now_ns: int) -> int:
        return self._known(key, now_ns).count

    def _known(self, key: str, now_ns: int) -> _Wrong:
        wrong = self._wrong.get(key)
        if wrong is None:
            return _Wrong()
        if now_ns - wrong.last_ns > FORGOTTEN_NS:
            del self._wrong[key]
            return _Wrong()
        return wrong


def _keys(source: Source) -> list[str]:
    if source.device:
        return [f"device {source.device}"]
    return [f"address {network_of(source.peer)}", source.account]


def network_of(peer: str) -> str:
    """An IPv4 address; of IPv6 the /64 in which one machine may call itself anything."""
    try:
        address = ipaddress.ip_address(peer.partition("%")[0])
    except ValueError:
        return peer
    if isinstance(address, ipaddress.IPv6Address):
        if address.ipv4_mapped is not None:
            return str(address.ipv4_mapped)
        return str(ipaddress.ip_network((address, 64), strict=False))
    return str(address)
