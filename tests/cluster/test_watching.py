"""Whoever watches the store from outside sees every revision once, whole and in order, whoever tells it."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster import queries
from gateway.cluster import store as store_module
from gateway.cluster.store import Store
from gateway.cluster.watchers import WATCHERS_MAX, WORD_NS, Watchers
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
from gateway.cluster.wire.watch import Compacted, Course, Update
from gateway.core.errors import RemoteProtocolError
from tests.cluster.store_model import ALL, CHANGES, Model, apply, hear
from tests.declared_limits import reaches


def short(update: Update) -> tuple[int, dict[bytes, bytes | None]]:
    return update.revision, {one.key: one.item and one.item.value for one in update.changes}


# What is told


def test_what_changes_at_once_is_told_at_once_and_what_a_lease_takes_with_it_too() -> None:
    store, course = Store(), Course(*ALL, after=0)
    apply(
        store,
        Grant(1000),
        Transaction((), (Put(b"a", b"1", lease=1), Put(b"b", b"2", lease=1), Delete(b"none"))),
        Put(b"c", b"3"),
        Delete(b"none"),
        Revoke(1, renewals=0),
    )
    assert list(map(short, hear(store, course))) == [
        (2, {b"a": b"1", b"b": b"2"}),
        (3, {b"c": b"3"}),
        (4, {b"a": None, b"b": None}),
    ]
    assert hear(store, course) == [Update(4)]


@given(
    st.lists(CHANGES, min_size=1, max_size=20),
    st.sampled_from([(b"a", b""), (b"b", b"d"), ALL]),
    st.integers(1, 4),
    st.lists(st.integers(0, 20), min_size=30, max_size=30),
)
def test_every_revision_comes_once_whole_and_in_order_from_members_that_are_behind_each_other(
    changes: list[tuple[Any, ...]], keys: tuple[bytes, bytes], found_max: int, behind: list[int]
) -> None:
    """However little fits an answer, and whoever gives the next one."""
    stores, model = [Store()], Model()
    for count in range(1, len(changes) + 1):
        stores.append(Store())
        apply(stores[-1], *(Transaction((), one) for one in changes[:count]))
    for one in changes:
        model.apply(Transaction((), one))
    follow = Follow(*keys, 0)
    expected = [one for one in model.changes if follow.concerns(one[1])]
    course = Course(*keys, after=0)
    told: list[Update] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(queries, "FOUND_BYTES_MAX", 33 * found_max)
        for back in behind:
            told += hear(stores[max(0, len(changes) - back)], course)
        while course.after < stores[-1].revision:
            told += hear(stores[-1], course)
    found = [
        (one.revision, one.key, one.item and one.item.value) for update in told for one in update.changes
    ]
    assert found == expected
    revisions = [update.revision for update in told if update.changes]
    assert revisions == sorted(set(revisions))


def test_who_asks_for_what_is_no_longer_kept_is_told_what_is(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_module, "CHANGES_MAX", 3)
    store = Store()
    apply(store, *(Put(b"k", b"%d" % number) for number in range(1, 6)))
    with pytest.raises(Compacted, match="revision 2 is no longer kept: the oldest one that is, is 3") as gone:
        hear(store, Course(b"k", b"", after=1))
    assert [one.revision for one in hear(store, Course(b"k", b"", after=gone.value.oldest - 1))] == [3, 4, 5]


def test_a_revision_larger_than_what_is_kept_is_whole(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(store_module, "CHANGES_MAX", 3)
    store = Store()
    apply(store, *(Put(b"%d" % number, b"") for number in range(5)), Delete(b"0", b"9"))
    (update,) = hear(store, Course(*ALL, after=5))
    assert short(update) == (6, dict.fromkeys((b"0", b"1", b"2", b"3", b"4")))


@pytest.mark.parametrize(
    ("changes", "found"),
    [
        (
            (Change(4, b"k", None),),
            "at revision 4, expected one of the keys that were asked for, from revision 6",
        ),
        ((Change(7, b"k", None), Change(6, b"k", None)), "at revision 6, expected"),
        ((Change(6, b"other", None),), "a change of b'other'"),
    ],
)
def test_an_answer_that_does_not_fit_is_refused(changes: tuple[Change, ...], found: str) -> None:
    with pytest.raises(RemoteProtocolError, match=found):
        Course(b"k", b"", after=5).take(Reply(0, Outcome(9), changes=changes))


@pytest.mark.parametrize(
    ("prefix", "end"), [(b"a/", b"a0"), (b"a\xff", b"b"), (b"", b"\xff" * (KEY_BYTES_MAX + 1))]
)
def test_a_prefix_is_a_range(prefix: bytes, end: bytes) -> None:
    assert end_of(prefix) == end


# Who waits


class Setup:
    """Watchers of one store, and what they hear."""

    def __init__(self) -> None:
        self.store, self.watchers = Store(), Watchers()
        self.heard: list[Reply] = []

    def follow(self, id_: int, key: bytes, *, after: int = 0, now_ns: int = 0) -> None:
        self.watchers.add(id_, Follow(key, b"", after), self.heard.append, self.store, now_ns)

    def tell(self, now_ns: int, trouble: str = "") -> list[Reply]:
        self.watchers.tell(self.store, now_ns, lambda: trouble)
        heard = self.heard.copy()
        self.heard.clear()
        return heard


def test_who_waits_hears_of_his_keys_once_they_change_and_a_word_after_a_while() -> None:
    setup = Setup()
    setup.follow(1, b"a")
    setup.follow(2, b"b", now_ns=5)
    setup.follow(3, b"b", after=7, now_ns=6)  # this member is behind
    assert setup.tell(6) == []
    apply(setup.store, Put(b"b", b"1"))
    assert setup.tell(7) == [Reply(2, Outcome(1, count=1), changes=(Change(1, b"b", Item(b"1", 1, 1)),))]
    assert setup.watchers.deadline_ns() == WORD_NS
    assert setup.tell(WORD_NS) == [Reply(1, Outcome(1))]
    assert setup.tell(WORD_NS + 6, "nobody leads") == [Reply(3, None, "nobody leads")]
    assert setup.watchers.deadline_ns() is None
    setup.follow(4, b"a", after=1)
    setup.watchers.give_up("it stops")
    assert setup.tell(2 * WORD_NS) == [Reply(4, None, "it stops")]


@reaches("gateway.cluster.watchers.WATCHERS_MAX")
def test_too_many_watchers_are_refused_and_those_that_wait_stay() -> None:
    setup = Setup()
    for number in range(WATCHERS_MAX + 1):
        setup.follow(number, b"k")
    assert setup.heard == [Reply(WATCHERS_MAX, None, f"{WATCHERS_MAX} watchers wait already")]
    level = setup.watchers.level()
    assert (level.depth, level.limit, level.lost) == (WATCHERS_MAX, WATCHERS_MAX, 1)
    apply(setup.store, Put(b"k", b"1"))
    assert len(setup.tell(0)) == WATCHERS_MAX + 1


def test_a_store_that_came_as_a_snapshot_says_that_it_has_no_past() -> None:
    setup = Setup()
    setup.follow(1, b"a")
    apply(setup.store, Put(b"b", b"1"))
    setup.store = Store.decode(setup.store.encode())
    (reply,) = setup.tell(1)
    assert reply.outcome is not None
    assert (reply.outcome.revision, reply.outcome.is_done) == (2, False)
