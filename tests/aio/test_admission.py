"""The listener policy and the rate limit of its log, without sockets."""

from __future__ import annotations

import random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.health import admission, peer_log
from gateway.core.health.admission import RESERVE_MAX, ConnectionTable, Decision, EvictionPolicy, Phase
from tests.support.declared_limits import reaches
from tests.support.seeds import seeds

S = 1_000_000_000


def full_table(*names: str, is_valid: bool = True, **options) -> ConnectionTable[str]:
    """Return a full table. The first letter of a name is its host; earlier names have been idle longer."""
    table: ConnectionTable[str] = ConnectionTable(len(names), **options)
    for now_ns, name in enumerate(names):
        assert table.admit(name, name[0], now_ns) == Decision()
        if is_valid:
            assert table.validate(name, now_ns) is None
    return table


def test_connection_without_a_request_is_evicted_before_an_older_valid_one() -> None:
    table = full_table("a1", "b1", is_valid=False)
    table.validate("a1", 0)
    assert table.admit("c1", "c", 5 * S).evicted == "b1"


def test_a_scanner_evicts_its_own_connections_first() -> None:
    table = full_table("a1", "s1", is_valid=False)
    assert [table.admit(f"s{n + 1}", "s", S).evicted for n in (1, 2)] == ["s1", "s2"]


def test_only_a_valid_request_evicts_the_idlest_connection_of_the_largest_peer() -> None:
    table = full_table("a1", "b1", "b2", "b3")
    table.update("b1", Phase.IDLE, S)
    assert table.admit("c1", "c", 2 * S) == Decision()
    assert table.validate("c1", 2 * S) == "b2"
    assert (table.load().connections, table.load().turned_away) == (4, 1)


@pytest.mark.parametrize("phase", [Phase.IDLE, Phase.RECEIVING])
@pytest.mark.parametrize("hosts", [1, 16])
@pytest.mark.parametrize("apart_ns", [0, S // 2])
def test_clients_that_connect_together_replace_idle_connections(
    phase: Phase, hosts: int, apart_ns: int
) -> None:
    old = [f"a{number}" for number in range(16)]
    table, now_ns = full_table(*old), 60 * S
    new = [f"b{number}" for number in range(16)]
    for name in new:
        now_ns += apart_ns
        assert table.admit(name, "a" if hosts == 1 else name, now_ns) == Decision()
        table.update(name, phase, now_ns)
    assert table.expire(now_ns) == []
    assert [table.validate(name, now_ns) for name in new] == old
    assert list(table) == new


@reaches("gateway.core.health.admission.RESERVE_MAX")
def test_the_reserve_of_a_large_server_is_capped() -> None:
    table = full_table(*(f"a{number}" for number in range(40)))
    assert table.admit("client", "c", S) == Decision()
    for number in range(2 * RESERVE_MAX):
        table.admit(f"s{number}", "s", S)
    assert len(table) == 40 + RESERVE_MAX
    assert table.validate("client", S) == "a0"


@reaches("gateway.core.health.admission.FIRST_REQUEST_NS")
def test_scanner_stays_in_the_reserve_until_it_times_out() -> None:
    table = full_table("a1", "a2")
    for number in range(100):
        assert not table.admit(f"s{number}", "s", S).refusal
    assert len(table) == 2 + 8
    assert table.expire(S + admission.FIRST_REQUEST_NS - 1) == []
    assert len(table.expire(S + admission.FIRST_REQUEST_NS)) == 8
    assert list(table) == ["a1", "a2"]


def test_refuse_policy_keeps_valid_connections_and_gives_new_ones_time() -> None:
    table = full_table("a1", "b1", is_valid=False, full=EvictionPolicy.REFUSE)
    table.validate("a1", 0)
    assert table.admit("c1", "c", 9 * S).refusal
    assert table.admit("c2", "c", 11 * S).evicted == "b1"
    table.validate("c2", 11 * S)
    assert table.admit("d1", "d", 1000 * S).refusal


@reaches("gateway.core.health.admission.RECEIVE_NS", "gateway.core.health.admission.FIRST_RECEIVE_NS")
@pytest.mark.parametrize(("is_valid", "allowed_s"), [(True, 30), (False, 5)])
@pytest.mark.parametrize("bytes_per_s", [1, 2000])
def test_a_slow_request_is_protected_and_a_trickle_is_not(
    is_valid: bool, allowed_s: int, bytes_per_s: int
) -> None:
    table = full_table("a1", is_valid=is_valid)
    for second in range(allowed_s + 2):
        table.update("a1", Phase.RECEIVING, second * S, bytes_per_s)
        is_refused = bool(table.admit("b1", "b", second * S + S // 2).refusal)
        assert is_refused == (second < allowed_s or bytes_per_s > 1)
        if not is_refused:
            break


def test_per_peer_limit_leaves_capacity_for_other_peers() -> None:
    table: ConnectionTable[str] = ConnectionTable(3, peer_connections_max=1)
    table.admit("a1", "a", 0)
    assert table.admit("a2", "a", 0).evicted == "a1"
    table.update("a2", Phase.ANSWERING, 0)
    assert table.admit("a3", "a", 0).refusal == "the limit per peer is 1"
    assert table.admit("b1", "b", 0) == Decision()


def connect(table: ConnectionTable[str], name: str, now_ns: int) -> str | None:
    """Connect and send a request. Return "refused", or the connection that was closed for it."""
    decision = table.admit(name, name[0], now_ns)
    return "refused" if decision.refusal else table.validate(name, now_ns) or decision.evicted


@reaches("gateway.core.health.admission.IN_USE_NS")
def test_share_closes_the_oldest_connections_that_a_host_has_left_open() -> None:
    table = full_table("h1", "a1", "a2", "a3", full=EvictionPolicy.SHARE)
    assert connect(table, "a4", admission.IN_USE_NS) == "refused"
    assert [connect(table, name, 11 * S) for name in ("a4", "b1")] == ["a1", "a2"]
    assert "h1" in table


@reaches("gateway.core.health.admission.UNUSED_NS")
def test_share_admits_others_above_the_limit_while_one_host_uses_everything() -> None:
    table = full_table("a1", "a2", "a3", "a4", full=EvictionPolicy.SHARE)
    names = ("a5", "b1", "b2", "c1", "d1")
    assert [name for name in names if connect(table, name, S) is None] == ["b1", "c1"]
    for name in ("a1", "a2", "a3"):
        table.update(name, Phase.IDLE, 60 * S)
    assert table.expire(admission.UNUSED_NS) == []
    assert table.expire(admission.UNUSED_NS + 60 * S) == ["a4"]


@pytest.mark.parametrize(
    ("hosts", "each", "period_s", "leaks_per_s", "leak_begins_s"),
    [(11, 1, 1, 5, 0), (1, 10, 15, 1, 0), (1, 10, 15, 5, 0), (2, 3, 30, 1, 0), (1, 16, 15, 2, 20)],
)
def test_share_keeps_every_poller_and_admits_every_newcomer_beside_a_leak(
    hosts: int, each: int, period_s: int, leaks_per_s: int, leak_begins_s: int
) -> None:
    table: ConnectionTable[str] = ConnectionTable(16, full=EvictionPolicy.SHARE)
    pollers = [f"{host}{number}" for host in "ABCDEFGHIJK"[:hosts] for number in range(each)]
    for name in pollers:
        connect(table, name, 0)
    for second in range(1, 70):
        now_ns = second * S
        for name in pollers if second % period_s == 0 else ():
            table.update(name, Phase.IDLE, now_ns, pause_ns=period_s * S)
        for number in range(leaks_per_s if second > leak_begins_s else 0):
            connect(table, f"l{second}.{number}", now_ns)
        assert connect(table, "n", now_ns) != "refused"
        table.remove("n")
        table.expire(now_ns)
        assert set(pollers) <= set(table)
        assert len(table) <= 24


def test_share_keeps_a_slow_poller_whose_host_opens_another_connection() -> None:
    table = full_table("a1", "a2", full=EvictionPolicy.SHARE)
    for name, pause_s in (("a1", 60), ("a2", 15)):
        table.update(name, Phase.IDLE, 60 * S, pause_ns=pause_s * S)
    assert [connect(table, "a3", second * S) for second in (104, 105)] == ["refused", "a2"]


@pytest.mark.parametrize("names", [("a1",), ("a1", "b1", "c1")])
def test_share_never_closes_the_only_connection_of_another_host(names: tuple[str, ...]) -> None:
    table = full_table(*names, full=EvictionPolicy.SHARE)
    assert connect(table, "n1", 1000 * S) == "refused"
    assert connect(table, "a2", 1000 * S) == "a1"


@seeds(6, of=20)
def test_share_serves_other_hosts_whatever_one_host_does(seed: int) -> None:
    chance, now_ns = random.Random(seed), 0
    limit, polling = chance.choice([4, 5, 16]), chance.choice([0, 0.5, 1])
    table: ConnectionTable[str] = ConnectionTable(limit, full=EvictionPolicy.SHARE)
    used_ns: dict[str, int] = {}
    for number in range(300):
        now_ns += chance.choice([1, S // 10, S, 4 * S])
        for name in [name for name in table if name in used_ns and chance.random() < polling]:
            table.update(name, Phase.IDLE, now_ns)
            used_ns[name] = now_ns
        before, name = set(table), f"{chance.choice('aaaaaabc')}{number}"
        if name[0] == "a" and chance.random() < 0.2:
            table.admit(name, "a", now_ns)  # and never sends a request
        elif name[0] == "a" or all(other[0] != name[0] for other in table):
            assert connect(table, name, now_ns) != "refused" or name[0] == "a"
            used_ns[name] = now_ns
        table.expire(now_ns)
        for closed in before.intersection(used_ns).difference(table):
            assert (closed[0], now_ns - used_ns[closed] >= admission.IN_USE_NS) == ("a", True)
        assert len(table) <= 2 * limit
        if (other := chance.choice(list(table)))[0] != "a":
            table.remove(other)


@given(st.lists(st.tuples(st.sampled_from("aavbire"), st.integers(0, 20)), max_size=80))
def test_table_is_bounded_and_never_evicts_a_responding_connection(steps) -> None:
    table: ConnectionTable[int] = ConnectionTable(3)
    answering: set[int] = set()
    for now_s, (step, number) in enumerate(steps):
        connection, now_ns = [*table, -1][number % (len(table) + 1)], now_s * S // 3
        evicted: list[int | None] = []
        if step == "a":
            evicted = [table.admit(now_s, str(number % 3), now_ns).evicted]
        elif step == "v":
            evicted = [table.validate(connection, now_ns)]
        elif step == "e":
            evicted = [*table.expire(now_ns)]
        elif step == "r":
            table.remove(connection)
        else:
            table.update(connection, Phase.ANSWERING if step == "b" else Phase.IDLE, now_ns)
            answering = answering | {connection} if step == "b" else answering - {connection}
        assert answering.isdisjoint(evicted)
        assert len(table) <= 3 + table.reserve_max


@reaches("gateway.core.health.peer_log.PEERS_MAX")
def test_the_log_has_one_line_per_peer_and_recovers_from_a_flood() -> None:
    log = peer_log.PeerLog()
    assert [log.is_due("a", "tls", 0) for _ in range(2)] == [True, False]
    assert sum(log.is_due(str(host), "tls", 0) for host in range(1000)) == peer_log.PEERS_MAX - 1
    assert log.is_due("a", "tls", peer_log.PERIOD_NS)
