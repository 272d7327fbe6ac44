"""A watcher sees every revision once, complete and in order, whichever member serves it."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.keyvalue import queries
from gateway.cluster.keyvalue import store as store_module
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.keyvalue.watchers import IDLE_TIMEOUT_NS, WATCHERS_MAX, Watchers
from gateway.cluster.wire.changes import Change, Follow, Item, end_of
from gateway.cluster.wire.commands import (
    KEY_BYTES_MAX,
    Delete,
    Grant,
    Outcome,
    Put,
    Revoke,
    Transaction,
)
from gateway.cluster.wire.frames import Reply
from gateway.cluster.wire.watch import Compacted, Update, WatchCursor
from gateway.core.errors import RemoteProtocolError
from tests.cluster.store_model import ALL, CHANGES, Model, apply, poll_updates
from tests.support.declared_limits import reaches


def short(update: Update) -> tuple[int, dict[bytes, bytes | None]]:
    return update.revision, {change.key: change.item and change.item.value for change in update.changes}


# Updates


def test_transaction_and_lease_expiry_are_each_one_update() -> None:
    store, course = Store(), WatchCursor(*ALL, after=0)
    apply(
        store,
        Grant(1000),
        Transaction((), (Put(b"a", b"1", lease=1), Put(b"b", b"2", lease=1), Delete(b"none"))),
        Put(b"c", b"3"),
        Delete(b"none"),
        Revoke(1, renewals=0),
    )
    assert list(map(short, poll_updates(store, course))) == [
        (2, {b"a": b"1", b"b": b"2"}),
        (3, {b"c": b"3"}),
        (4, {b"a": None, b"b": None}),
    ]
    assert poll_updates(store, course) == [Update(4)]


@given(
    st.lists(CHANGES, min_size=1, max_size=20),
    st.sampled_from([(b"a", b""), (b"b", b"d"), ALL]),
    st.integers(1, 4),
    st.lists(st.integers(0, 20), min_size=30, max_size=30),
)
def test_revisions_arrive_once_complete_and_in_order_from_lagging_members(
    changes: list[tuple[Any, ...]], keys: tuple[bytes, bytes], found_max: int, behind: list[int]
) -> None:
    """This holds however small the responses are, and whichever member sends the next one."""
    stores, model = [Store()], Model()
    for count in range(1, len(changes) + 1):
        stores.append(Store())
        apply(stores[-1], *(Transaction((), operations) for operations in changes[:count]))
    for operations in changes:
        model.apply(Transaction((), operations))
    follow = Follow(*keys, 0)
    expected = [change for change in model.changes if follow.concerns(change[1])]
    course = WatchCursor(*keys, after=0)
    updates: list[Update] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(queries, "RESULT_BYTES_MAX", 33 * found_max)
        for back in behind:
            updates += poll_updates(stores[max(0, len(changes) - back)], course)
        while course.after < stores[-1].revision:
            updates += poll_updates(stores[-1], course)
    actual = [
        (change.revision, change.key, change.item and change.item.value)
        for update in updates
        for change in update.changes
    ]
    assert actual == expected
    revisions = [update.revision for update in updates if update.changes]
    assert revisions == sorted(set(revisions))


def test_compacted_revision_error_names_the_oldest_available_one(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_module, "CHANGES_MAX", 3)
    store = Store()
    apply(store, *(Put(b"k", b"%d" % number) for number in range(1, 6)))
    with pytest.raises(
        Compacted, match="revision 2 has been compacted: the oldest available revision is 3"
    ) as raised:
        poll_updates(store, WatchCursor(b"k", b"", after=1))
    assert [
        update.revision
        for update in poll_updates(store, WatchCursor(b"k", b"", after=raised.value.oldest - 1))
    ] == [
        3,
        4,
        5,
    ]


def test_revision_larger_than_the_history_limit_is_complete(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_module, "CHANGES_MAX", 3)
    store = Store()
    apply(store, *(Put(b"%d" % number, b"") for number in range(5)), Delete(b"0", b"9"))
    (update,) = poll_updates(store, WatchCursor(*ALL, after=5))
    assert short(update) == (6, dict.fromkeys((b"0", b"1", b"2", b"3", b"4")))


@pytest.mark.parametrize(
    ("changes", "found"),
    [
        (
            (Change(4, b"k", None),),
            "at revision 4, expected one of the requested keys, at revision 6 or later",
        ),
        ((Change(7, b"k", None), Change(6, b"k", None)), "at revision 6, expected"),
        ((Change(6, b"other", None),), "a change of b'other'"),
    ],
)
def test_inconsistent_response_is_rejected(changes: tuple[Change, ...], found: str) -> None:
    with pytest.raises(RemoteProtocolError, match=found):
        WatchCursor(b"k", b"", after=5).advance(Reply(0, Outcome(9), changes=changes))


@pytest.mark.parametrize(
    ("prefix", "end"), [(b"a/", b"a0"), (b"a\xff", b"b"), (b"", b"\xff" * (KEY_BYTES_MAX + 1))]
)
def test_prefix_is_converted_to_a_range(prefix: bytes, end: bytes) -> None:
    assert end_of(prefix) == end


# Waiting watchers


class Setup:
    """The watchers of one store and the replies that they receive."""

    def __init__(self) -> None:
        self.store, self.watchers = Store(), Watchers()
        self.replies: list[Reply] = []

    def watch(self, id_: int, key: bytes, *, after: int = 0, now_ns: int = 0) -> None:
        self.watchers.add(id_, Follow(key, b"", after), self.replies.append, self.store, now_ns)

    def poll(self, now_ns: int, lag_reason: str = "") -> list[Reply]:
        self.watchers.notify(self.store, now_ns, lambda: lag_reason)
        replies = self.replies.copy()
        self.replies.clear()
        return replies


def test_watcher_gets_changes_to_its_keys_or_a_heartbeat() -> None:
    setup = Setup()
    setup.watch(1, b"a")
    setup.watch(2, b"b", now_ns=5)
    setup.watch(3, b"b", after=7, now_ns=6)  # this member is lagging
    assert setup.poll(6) == []
    apply(setup.store, Put(b"b", b"1"))
    assert setup.poll(7) == [Reply(2, Outcome(1, count=1), changes=(Change(1, b"b", Item(b"1", 1, 1)),))]
    assert setup.watchers.deadline_ns() == IDLE_TIMEOUT_NS
    assert setup.poll(IDLE_TIMEOUT_NS) == [Reply(1, Outcome(1))]
    assert setup.poll(IDLE_TIMEOUT_NS + 6, "no leader") == [Reply(3, None, "no leader")]
    assert setup.watchers.deadline_ns() is None
    setup.watch(4, b"a", after=1)
    setup.watchers.fail_all("stopping")
    assert setup.poll(2 * IDLE_TIMEOUT_NS) == [Reply(4, None, "stopping")]


@reaches("gateway.cluster.keyvalue.watchers.WATCHERS_MAX")
def test_watchers_over_the_limit_are_rejected_and_existing_ones_stay() -> None:
    setup = Setup()
    for number in range(WATCHERS_MAX + 1):
        setup.watch(number, b"k")
    assert setup.replies == [Reply(WATCHERS_MAX, None, f"too many watches: the limit is {WATCHERS_MAX}")]
    level = setup.watchers.level()
    assert (level.depth, level.limit, level.lost) == (WATCHERS_MAX, WATCHERS_MAX, 1)
    apply(setup.store, Put(b"k", b"1"))
    assert len(setup.poll(0)) == WATCHERS_MAX + 1


def test_store_from_a_snapshot_reports_that_it_has_no_history() -> None:
    setup = Setup()
    setup.watch(1, b"a")
    apply(setup.store, Put(b"b", b"1"))
    setup.store = Store.decode(setup.store.encode())
    (reply,) = setup.poll(1)
    assert reply.outcome is not None
    assert (reply.outcome.revision, reply.outcome.is_done) == (2, False)
