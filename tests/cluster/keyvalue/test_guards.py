"""A guarded key can be changed only by a transaction that checks its guard."""

from __future__ import annotations

import pytest

from gateway.cluster.keyvalue.guards import guard_key, guard_of_prefix
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.wire.commands import Check, Delete, Grant, Put, Request, Revoke, Transaction


class Log:
    """A store that applies each operation as the next log entry."""

    def __init__(self) -> None:
        self.store = Store()

    def __call__(self, operation):
        return self.store.apply(self.store.applied_index + 1, Request(0, operation))

    def reload(self) -> None:
        """Reload the store from its snapshot, as a restarted member does."""
        self.store = Store.decode(self.store.encode())


@pytest.fixture
def log():
    log = Log()
    log(Put(b"recipes/1", b"a"))
    log(Put(b"recipes/2", b"a"))
    log(Put(guard_key(b"recipes/1"), b"promised to north"))
    return log


OTHERS = [
    Put(b"recipes/1", b"b"),
    Delete(b"recipes/1"),
    Delete(b"recipes/", b"recipes0"),
    Transaction((), (Put(b"free", b""), Put(b"recipes/1", b"b"))),
    Transaction((Check(b"free", revision=9),), (), (Put(b"recipes/1", b"b"),)),
    Transaction((Check(guard_key(b"recipes/2"), revision=0),), (Put(b"recipes/1", b"b"),)),
]


@pytest.mark.parametrize("operation", OTHERS, ids=repr)
def test_guarded_key_cannot_be_changed(log, operation) -> None:
    for _ in range(2):
        before = log.store.revision
        outcome = log(operation)
        assert outcome.error == "recipes/1 is locked: promised to north"
        assert not outcome.is_done
        assert log.store.revision == before
        assert log.store.get(b"free") is None
        log.reload()
    assert log(Put(b"recipes/2", b"b")).is_done  # other keys are not affected


def test_transaction_that_checks_the_guard_can_change_the_key(log) -> None:
    guard = guard_key(b"recipes/1")
    check = Check(guard, revision=log.store.get(guard).changed)
    assert not log(Transaction((Check(guard, revision=1),), (Put(b"recipes/1", b"b"),))).is_done
    assert log(Transaction((check,), (Put(b"recipes/1", b"b"), Delete(guard)))).is_done
    assert log.store.get(b"recipes/1").value == b"b"
    assert log(Put(b"recipes/1", b"c")).is_done


def test_a_prefix_is_guarded_too(log) -> None:
    log(Delete(guard_key(b"recipes/1")))
    log(Put(guard_of_prefix(b"recipes/"), b"south leads"))
    assert log(Put(b"recipes/9", b"")).error == "recipes/9 is locked: south leads"
    assert log(Delete(b"a", b"z")).error == "a is locked: south leads"
    assert log(Put(b"recipes", b"")).is_done
    assert log(Delete(b"recipes0", b"z")).is_done
    log(Delete(guard_of_prefix(b"recipes/")))
    log(Put(guard_of_prefix(b""), b"south leads"))
    assert log(Put(b"anything", b"")).error
    assert log(Put(b"\x00sites/agent", b"")).is_done, "otherwise it could never be unlocked"


def test_a_locked_key_outlasts_its_lease(log) -> None:
    lease = log(Grant(1000)).revision
    log(Put(b"leased", b"", lease))
    log(Put(guard_key(b"leased"), b"promised to north"))
    assert log(Revoke(lease, 0)).error
    assert log.store.get(b"leased") is not None
    log(Delete(guard_key(b"leased")))
    assert log(Revoke(lease, 0)).is_done, "the revocation is retried"
    assert log.store.get(b"leased") is None
