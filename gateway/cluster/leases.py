"""When leases run out, by the clock of whoever ends them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from gateway.cluster.asked_writes import is_for_agent
from gateway.cluster.store import Lease, Store
from gateway.cluster.wire.commands import Put, Revoke

# And a lease's number. It goes with that lease, and its value is empty once the site's agent has answered.
ENDING: Final = b"\x00sites/ending/"
RETRY_NS: Final = 250_000_000  # until a lease that waits for the agent is checked again


def ending_key(lease: int) -> bytes:
    """Return the key that exists from the first `request_detach` until the lease ends."""
    return ENDING + b"%d" % lease


def request_detach(lease: int) -> Put:
    """Ask the site's agent to detach the guarded keys of a lease, and to delete them when it has ended."""
    return Put(ending_key(lease), b"detach", lease)


class Leases:
    """Those that this member looks after."""

    def __init__(self) -> None:
        self._known: Final[dict[int, tuple[int, int]]] = {}  # lease → (renewals, until)

    def forget(self) -> None:
        """Another one does."""
        self._known.clear()

    def ended(self, leases: Mapping[int, Lease], now_ns: int) -> Iterator[Revoke]:
        """An entry of the log ends each, and says how often it was renewed when its time was over."""
        for number in self._known.keys() - leases.keys():
            del self._known[number]
        for number, granted in leases.items():
            renewals, until_ns = self._known.get(number, (-1, 0))
            if renewals != granted.renewals:
                self._known[number] = (granted.renewals, now_ns + granted.ttl_ms * 1_000_000)
            elif now_ns >= until_ns:
                again_ns = now_ns + granted.ttl_ms * 1_000_000  # in case this one is lost
                self._known[number] = (renewals, again_ns)
                yield Revoke(number, renewals)

    def due(self, store: Store, now_ns: int) -> Iterator[Revoke | Put]:
        """Yield what `ended` does, but first ask the site's agent for keys that only it may delete."""
        for revoke in self.ended(store.leases(), now_ns):
            number = revoke.lease
            if not is_for_agent(store.revoke_refusal(number)):
                yield revoke
                continue
            self._known[number] = (store.leases()[number].renewals, now_ns + RETRY_NS)
            request = store.get(ending_key(number))
            if request is None or not request.value:
                yield request_detach(number)
