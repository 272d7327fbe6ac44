"""Two replicas of a table under edits, crashes between any two steps, and unavailable owners."""

from __future__ import annotations

import random

from msgspec.structs import replace

from gateway.core.pair.shared_state import Absence, Entries
from gateway.features.redundancy.sharing.replica import PAST_MAX, Replica
from tests.support.declared_limits import reaches


class Gateway:
    def __init__(self, member):
        self.member, self.values, self.saved = member, {}, ([], {})
        self.kept = []
        self.restart()

    def restart(self):
        self.replica = Replica(self.member, *self.saved)

    def save(self):
        records = [replace(each, value=None) for each in self.replica.records.values()]
        self.saved = records, dict(self.replica.seen), set(self.replica.conflicts)

    def reconcile(self, revision, partner=None, *, is_available=True, crash=""):
        entries = (
            Entries(dict(self.values), Absence.DELETED) if is_available else Entries({}, Absence.MISSING)
        )
        self.replica.observe(entries, revision)
        self.replica.receive([record for _, record in partner.replica.after(0)] if partner else ())
        self.save()
        if is_available and crash != "before applying":
            changes = self.replica.replacements()
            self.kept += [changes[key].old for key in self.replica.conflicts & changes.keys()]
            merged = self.values | {key: change.new for key, change in changes.items()}
            self.values = {key: value for key, value in merged.items() if value is not None}
            self.replica.mark_applied(changes)
        self.restart() if crash else self.save()


def settle(first, second, revision):
    for _ in range(3):
        first.reconcile(revision, second)
        second.reconcile(revision, first)


def test_both_gateways_end_with_the_last_edit_of_each_key():
    for seed in range(300):
        chance, pair, expected = random.Random(seed), [Gateway(1), Gateway(2)], {}
        for revision in range(1, 30):
            gateway, partner = chance.sample(pair, 2)
            if chance.random() < 0.6:
                crash = chance.choice(("", "", "before applying", "after applying"))
                gateway.reconcile(revision, partner, is_available=chance.random() < 0.7, crash=crash)
                continue
            key = chance.choice("abc")
            gateway.reconcile(revision)
            if key in gateway.values and chance.random() < 0.3:
                del gateway.values[key]
                expected.pop(key, None)
            else:
                gateway.values[key] = expected[key] = b"%d" % revision
            gateway.reconcile(revision)
        settle(*pair, 30)
        assert pair[0].values == pair[1].values == expected, seed


def test_an_edit_that_is_found_after_a_crash_loses_against_a_later_one():
    first, second = Gateway(1), Gateway(2)
    settle(first, second, 5)
    first.values |= {"both": b"early", "only": b"early"}
    first.restart()
    second.values["both"] = b"late"
    second.reconcile(6)
    settle(first, second, 9)
    assert first.values == second.values == {"both": b"late", "only": b"early"}


@reaches("gateway.features.redundancy.sharing.replica.PAST_MAX")
def test_only_the_oldest_past_records_are_forgotten():
    replica = Replica(1, (), {})
    replica.observe(Entries({"oldest": b""}, Absence.UNCHANGED), 1)
    replica.observe(Entries(dict.fromkeys(map(str, range(PAST_MAX)), b""), Absence.UNCHANGED), 2)
    assert replica.trim() == ["oldest"]
    replica.observe(Entries({"listed": b""}, Absence.MISSING), 3)
    assert replica.trim() == []


def test_an_edit_is_lost_only_as_a_conflict_and_an_included_edit_is_none():
    for seed in range(300):
        chance, pair, edits = random.Random(seed), [Gateway(1), Gateway(2)], set()
        for revision in range(1, 30):
            gateway, partner = chance.sample(pair, 2)
            if chance.random() < 0.7:
                gateway.reconcile(revision, partner, crash=chance.choice(("", "", "before applying")))
            else:
                gateway.values["a"] = gateway.values.get("a", b"") + bytes([revision])
                edits.add(revision)
        settle(*pair, 30)
        final, kept = pair[0].values["a"], pair[0].kept + pair[1].kept
        assert pair[1].values["a"] == final
        assert set(b"".join([final, *kept])) == edits, seed
        assert not any(map(final.startswith, kept)), seed
