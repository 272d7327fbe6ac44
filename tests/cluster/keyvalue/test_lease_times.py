"""Lease expiry, measured on the clock of the member that monitors the leases."""

from __future__ import annotations

from gateway.cluster.keyvalue.leases import Leases
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.wire.commands import Grant, Renew, Request, Revoke

MS = 1_000_000


def test_lease_gets_its_full_ttl_after_a_renewal_or_a_leader_change() -> None:
    store, leases = Store(), Leases()
    number = store.apply(1, Request(0, Grant(1000))).revision

    def ended(at_ms: int) -> list[Revoke]:
        return list(leases.expired(store.leases(), at_ms * MS))

    assert [ended(at_ms) for at_ms in (0, 999)] == [[], []]
    store.apply(2, Request(0, Renew(number)))
    assert [ended(at_ms) for at_ms in (1000, 1999)] == [[], []]
    assert ended(2000) == [Revoke(number, 1)]
    assert [ended(at_ms) for at_ms in (2001, 2999)] == [[], []], "the revocation is in flight"
    assert ended(3000) == [Revoke(number, 1)], "it got lost"
    leases.clear()
    assert [ended(at_ms) for at_ms in (5000, 5999)] == [[], []]
    assert ended(6000) == [Revoke(number, 1)]
    store.apply(3, Request(0, Revoke(number, 1)))
    assert ended(9000) == []
    assert not leases._deadlines
