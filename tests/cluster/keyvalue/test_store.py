"""The replicated store behaves like a simple model for any sequence of operations."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.keyvalue import store as store_module
from gateway.cluster.keyvalue.store import CACHED_RESULTS_MAX, Store
from gateway.cluster.wire.commands import (
    KEY_BYTES_MAX,
    OPERATIONS_MAX,
    VALUE_BYTES_MAX,
    Check,
    Close,
    Delete,
    Grant,
    Open,
    Operation,
    Outcome,
    Put,
    Renew,
    Request,
    Revoke,
    Transaction,
    decode_request,
    encode_request,
    operation_error,
)
from gateway.core.encoding.decoding import DECODE_ERRORS
from tests.cluster.store_model import CHANGES, DELETES, KEYS, PUTS, VALUES, Model
from tests.support.declared_limits import reaches

CHECKS = st.one_of(
    st.builds(Check, KEYS, revision=st.integers(0, 5)),
    st.builds(Check, KEYS, value=VALUES),
    st.builds(Check, KEYS),
)
TRANSACTIONS = st.builds(Transaction, st.lists(CHECKS, max_size=2).map(tuple), CHANGES, CHANGES)


@given(st.lists(PUTS | DELETES | TRANSACTIONS, max_size=30), st.integers(0, 30))
def test_store_matches_the_model(operations: list[Operation], watched: int) -> None:
    store, model = Store(), Model()
    for index, operation in enumerate(operations, 1):
        outcome = store.apply(index, Request(0, operation))
        assert (outcome.is_done, outcome.count) == model.apply(operation)
        assert outcome.revision == store.revision == model.revision
    items = store.range(b"", b"", limit=100)
    assert [(key, (item.value, item.changed)) for key, item in items] == sorted(model.items.items())
    assert store.range(b"b", b"d", limit=1) == [pair for pair in items if b"b" <= pair[0] < b"d"][:1]
    assert len(store) == len(model.items)
    changes = store.changes_after(watched)
    assert changes is not None
    reported = [(change.revision, change.key, change.item and change.item.value) for change in changes]
    assert reported == [change for change in model.changes if change[0] > watched]
    decoded = Store.decode(store.encode())
    assert (decoded.digest(), decoded.applied_index) == (store.digest(), len(operations))
    assert decoded.range(b"", b"", limit=100) == items


SESSIONED = st.tuples(st.integers(1, 6), st.integers(0, 5), PUTS | DELETES | TRANSACTIONS)


@given(st.lists(SESSIONED, max_size=30))
def test_retried_request_gets_the_same_response_and_is_applied_once(
    asked: list[tuple[int, int, Operation]],
) -> None:
    store = Store()
    session = store.apply(1, Request(0, Open())).revision
    responses: dict[int, Outcome] = {}
    acknowledged = 0
    for index, (serial, newly_settled, operation) in enumerate(asked, 2):
        acknowledged = max(acknowledged, newly_settled)
        before = store.revision
        outcome = store.apply(index, Request(0, operation, session, serial, newly_settled))
        if serial <= acknowledged:
            assert "already acknowledged" in outcome.error
            assert store.revision == before
        elif serial in responses:
            assert outcome == responses[serial]
            assert store.revision == before
        responses.setdefault(serial, outcome)
        store = Store.decode(store.encode())  # a snapshot in between changes nothing


@given(st.lists(st.tuples(st.integers(1, 2), KEYS), max_size=20), st.integers(1, 2))
def test_revoking_a_lease_deletes_only_its_keys(puts: list[tuple[int, bytes]], ends: int) -> None:
    store = Store()
    leases = [store.apply(index, Request(0, Grant(1000))).revision for index in (1, 2)]
    owner: dict[bytes, int] = {}
    for index, (lease, key) in enumerate(puts, 3):
        store.apply(index, Request(0, Put(key, b"", leases[lease - 1])))
        owner[key] = lease
    outcome = store.apply(100, Request(0, Revoke(leases[ends - 1])))
    assert outcome.count == sum(lease == ends for lease in owner.values())
    left = [key for key, _ in store.range(b"", b"", limit=100)]
    assert left == sorted(key for key, lease in owner.items() if lease != ends)
    assert leases[ends - 1] not in store.leases()


def apply(store: Store, operation: Operation, **more: Any) -> Outcome:
    return store.apply(store.applied_index + 1, Request(0, operation, **more))


def test_lease_renewed_in_the_meantime_does_not_expire() -> None:
    store = Store()
    lease = apply(store, Grant(1000)).revision
    apply(store, Put(b"k", b"", lease))
    apply(store, Renew(lease))
    assert apply(store, Revoke(lease, renewals=0)).error == "renewed meanwhile"
    assert store.get(b"k") is not None
    assert apply(store, Revoke(lease, renewals=1)).is_done
    assert store.get(b"k") is None
    for operation in (Renew(lease), Revoke(lease), Put(b"k", b"", lease)):
        outcome = apply(store, operation)
        assert (outcome.is_done, outcome.error) == (False, f"there is no lease {lease}")


def test_key_belongs_to_the_lease_of_its_last_put() -> None:
    store = Store()
    lease = apply(store, Grant(1000)).revision
    apply(store, Put(b"k", b"", lease))
    apply(store, Delete(b"k"))
    apply(store, Put(b"k", b""))
    apply(store, Revoke(lease))
    assert store.get(b"k") is not None


def test_transaction_is_not_applied_if_any_part_fails() -> None:
    store = Store()
    outcome = apply(store, Transaction((), (Put(b"a", b"1"), Put(b"b", b"2", lease=9))))
    assert outcome == Outcome(0, is_done=False, error="there is no lease 9")
    assert len(store) == 0


@reaches("gateway.cluster.keyvalue.store.SESSIONS_MAX")
def test_closed_or_evicted_session_cannot_write(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_module, "SESSIONS_MAX", 2)
    store = Store()
    first, second = (apply(store, Open()).revision for _ in range(2))
    apply(store, Put(b"k", b"1"), session=first, serial=1)
    third = apply(store, Open()).revision  # evicts the second session, which has been idle longest
    assert "not known" in apply(store, Put(b"k", b"2"), session=second, serial=1).error
    assert apply(store, Close(third)).is_done
    assert not apply(store, Close(third)).is_done
    assert apply(store, Put(b"k", b"3"), session=first, serial=2).is_done


def test_client_that_acknowledges_no_responses_is_blocked() -> None:
    store = Store()
    session = apply(store, Open()).revision
    for serial in range(1, CACHED_RESULTS_MAX + 1):
        assert apply(store, Put(b"k", b""), session=session, serial=serial).is_done
    assert (
        "too many unacknowledged responses"
        in apply(store, Put(b"k", b""), session=session, serial=CACHED_RESULTS_MAX + 1).error
    )
    assert apply(store, Put(b"k", b""), session=session, serial=CACHED_RESULTS_MAX + 1, settled=1).is_done


@reaches("gateway.cluster.keyvalue.store.CHANGES_MAX")
def test_changes_from_a_compacted_revision_are_unavailable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_module, "CHANGES_MAX", 3)
    store = Store()
    for _ in range(5):
        apply(store, Put(b"k", b""))
    assert store.changes_after(1) is None
    assert [change.revision for change in store.changes_after(2) or ()] == [3, 4, 5]
    assert Store.decode(store.encode()).changes_after(4) is None


@given(st.binary(max_size=50))
def test_arbitrary_bytes_decode_to_a_request_or_are_rejected(data: bytes) -> None:
    try:
        request = decode_request(data)
    except DECODE_ERRORS:
        return
    assert decode_request(encode_request(request)) == request


@reaches("gateway.cluster.wire.commands.VALUE_BYTES_MAX")
@reaches("gateway.cluster.wire.commands.OPERATIONS_MAX")
@reaches("gateway.cluster.wire.commands.KEY_BYTES_MAX")
@pytest.mark.parametrize(
    ("operation", "problem"),
    [
        (Put(b"", b""), "a key of 0 bytes"),
        (Delete(b"k" * (KEY_BYTES_MAX + 1)), f"a key of {KEY_BYTES_MAX + 1} bytes"),
        (Put(b"k", b"v" * (VALUE_BYTES_MAX + 1)), f"values of {VALUE_BYTES_MAX + 1} bytes"),
        (Transaction((), (Put(b"k", b""),) * (OPERATIONS_MAX + 1)), f"{OPERATIONS_MAX + 1} operations"),
        (Transaction((Check(b""),), ()), "a key of 0 bytes"),
        (Grant(0), "a lease of 0 ms"),
        (Grant(1), ""),
        (Open(), ""),
        (Put(b"k", b"v"), ""),
    ],
)
def test_invalid_operation_is_detected_before_it_is_proposed(operation: Operation, problem: str) -> None:
    assert operation_error(operation).startswith(f"found {problem}" if problem else "")
    assert bool(problem) == bool(operation_error(operation))


def test_change_history_is_limited_in_bytes() -> None:
    store = Store()
    half = bytes(store_module.CHANGES_BYTES_MAX // 2)
    for index in range(1, 5):
        store.apply(index, Request(0, Put(b"key", half)))
    assert store.changes_after(1) is None
    assert [change.revision for change in store.changes_after(2) or ()] == [3, 4]


def test_key_records_its_created_and_changed_revisions() -> None:
    store = Store()
    for index, operation in enumerate((Put(b"k", b"1"), Put(b"k", b"2"), Delete(b"k"), Put(b"k", b"3")), 1):
        store.apply(index, Request(0, operation))
        item = store.get(b"k")
        assert (item and (item.created, item.changed)) == {1: (1, 1), 2: (1, 2), 3: None, 4: (4, 4)}[index]
