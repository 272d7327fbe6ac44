"""Reads of a paused copy are marked, and a missing key is fetched with a bounded wait."""

from __future__ import annotations

import asyncio
from contextlib import aclosing
from itertools import product
from types import SimpleNamespace

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.keyvalue.paused_rules import PAUSED, PausedKeys, PausedRules
from gateway.cluster.keyvalue.store import Store
from gateway.cluster.replication.rules import RuleFinder
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from gateway.cluster.storage.paused_copies import FETCH_TIMEOUT_S
from gateway.cluster.storage.rpc.storage_service import StorageService
from gateway.cluster.storage.sites.agreement.routing_engine import AgentRoutingEngine
from gateway.cluster.storage.sites.changes.messages import Changed
from gateway.cluster.storage.sites.pause_notices import FETCH_PATH
from gateway.cluster.storage.sites.policies import UseHere
from gateway.cluster.storage.sites.ports import SiteUnreachableError
from gateway.cluster.wire.changes import end_of, prefix_start
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.cluster.wire.frames import ClientRequest, RangeRequest
from gateway.core.errors import GatewayError
from tests.cluster.cache.simulated_line import SimulatedMember
from tests.cluster.storage.sites.monitored_sites import TWO, MonitoredPlant
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.restore_command import restore_with_command
from tests.support.declared_limits import reaches

PAUSING = {"match": "a/*", "at": TWO, "policies": ["predictive"]}
CALL = SimpleNamespace(application=SimpleNamespace(may_read=lambda _key: True))


class ReadPlant(MonitoredPlant):
    """Two sites with a reader at south."""

    def __init__(self, line=None, lines=None, **rule):
        self.rules = [{"match": "a/live/*", "at": TWO}, {**PAUSING, **rule}]
        super().__init__(self.rules, line=line, lines=lines)

    def copies(self):
        async def fetch(keys):
            if error := (await self.request("south", FETCH_PATH, "POST", msgspec.json.encode(keys))).fault:
                raise GatewayError(error)

        south = self["south"]
        copies = DroppedCopies(south.engine, south.copy)
        copies.paused.fetch = fetch
        copies.paused.when_restored = PausedRules.of_shared(map(SiteRule.model_validate, self.rules), "south")
        return copies

    def service(self):
        south = self["south"]
        return StorageService(south.engine, south.copy, clock=south.clock, dropped_copies=self.copies())

    async def read(self, key):
        return (await self.service().Read(messages.ReadRequest(key=key), CALL)).entry

    async def is_marked(self, prefix="a/"):
        return bool(PausedKeys(self["south"].copy.get).rules().covering(*range_of(prefix)))

    async def list(self, prefix):
        page = await self.service().List(messages.ListRequest(range={"prefix": prefix}), CALL)
        return {entry.address.key: (entry.value, entry.may_be_stale) for entry in page.entries}

    def watch(self, prefix):
        return self.service().Watch(messages.WatchRequest(ranges=[{"prefix": prefix}]), CALL)


async def take(stream, count):
    return [await anext(stream) for _ in range(count)]


def range_of(prefix):
    return prefix_start(prefix.encode()), end_of(prefix.encode())


@given(
    st.dictionaries(st.from_regex(r"[ab]{1,2}|[ab]{0,2}\*", fullmatch=True), st.booleans(), max_size=4),
    st.text("ab", max_size=3),
)
def test_the_paused_rules_of_a_key_are_exact_and_those_of_a_range_complete(rules, prefix):
    paused, finder = PausedRules({"north": tuple(rules.items())}), RuleFinder(list(rules))
    for key in ("".join(letters) for size in range(1, 5) for letters in product("ab", repeat=size)):
        match = None if (index := finder.find(key.encode())) is None else list(rules)[index]
        expected = [("north", match)] if rules.get(match) else []
        assert paused.covering(key.encode()) == expected
        if key.startswith(prefix):
            assert set(expected) <= set(paused.covering(*range_of(prefix)))
    assert not paused.covering(PAUSED)


def test_a_list_is_current_marked_or_an_error():
    plant = ReadPlant()

    async def story():
        await plant.write("north", b"a/live/1")
        for number in range(250):
            await plant.write("north", b"a/x/%03d" % number)
        await plant.write("north", b"a/y")
        await asyncio.sleep(5)
        plant.cut(*TWO)
        assert await plant.list("a/live/") == {"a/live/1": (b"1", False)}
        assert await plant.list("a/") == {"a/live/1": (b"1", True)}
        with pytest.raises(
            NoAnswer, match=r"copy of a/\* is paused, and cannot be fetched: north is unreach"
        ):
            await plant.list("a/x/")
        plant.heal()
        assert set((await plant.list("a/x/")).values()) == {(b"1", False)}
        assert len(user_keys(plant["south"])) >= 251
        assert await plant.list("a/none/") == {}

    plant.play(story)


def test_a_watch_gets_the_changes_that_a_policy_holds_back_or_fails():
    plant = ReadPlant(policies=["cost"], lines={"fibre": {}, "line": {"price": 1}})

    async def story():
        async with aclosing(plant.watch("a/x/")) as watch:
            await anext(watch)
            for key in b"a/x/1", b"a/y":
                await plant.write("north", key)
            async with asyncio.timeout(5):
                while not (changes := (await anext(watch)).changes):
                    pass
            assert [change.entry.address.key for change in changes] == ["a/x/1"]
            assert list(user_keys(plant["south"])) == [b"a/x/1"], "the rest waits for the cheaper line"
            plant.cut(*TWO)
            with pytest.raises(NoAnswer, match="is paused"):
                await take(watch, 3)
        with pytest.raises(NoAnswer, match="is paused"):
            await anext(plant.watch("a/x/"))

    plant.play(story)


def test_a_direct_read_fails_until_it_has_resumed_the_copy():
    plant = ReadPlant()

    async def story():
        south, member, replies = plant["south"], SimulatedMember(plant["south"].engine.store), []
        member.submit = lambda put, *_, **__: south.spawn(south.engine.change(put))
        await plant.write("north", b"a/1")
        async with asyncio.timeout(20):
            while not replies or replies[-1].outcome is None:
                member.handle(ClientRequest(1, RangeRequest(b"a/", b"a0", 10)), replies.append)
                await asyncio.sleep(0.05)
        assert "north has paused this site's copy of a/*" in replies[0].reason
        assert [entry.key for entry in replies[-1].found] == [b"a/1"]

    plant.play(story)


def test_a_copy_is_marked_until_it_has_caught_up():
    plant = ReadPlant()

    def lose_changes(_site, request):
        if isinstance(request, Changed):
            raise SiteUnreachableError("lost", may_have_happened=False)

    async def story():
        await plant.write("north", b"a/1", b"old")
        await plant["north"].parts[0].stream.send_requested("south", [b"a/1"])
        await plant.write("north", b"a/1", b"new")
        await plant.write("north", b"a/live/1")
        await asyncio.sleep(5)
        assert not (await plant.read("a/live/1")).HasField("may_be_stale")
        marks = [await plant.is_marked(prefix) for prefix in ("", "a/none", "a/live/", "b")]
        assert marks == [True, True, False, False]
        plant.intercept = lose_changes
        await plant["south"].request("north", UseHere({"a/*": 1}, {}, {}))
        for expected in (b"old", True), (b"new", False):
            await asyncio.sleep(10)
            entry = await plant.read("a/1")
            assert (entry.value, entry.may_be_stale) == expected
            plant.intercept = lambda *_: None

    plant.play(story)


def test_a_deletion_and_a_condition_see_the_value_that_a_policy_holds_back():
    plant = ReadPlant()

    async def story():
        await plant.write("north", b"a/changed", b"old")
        await plant["north"].parts[0].stream.send_requested("south", [b"a/changed"])
        for key in b"a/changed", b"a/added", b"a/deleted", b"a/later":
            await plant.write("north", key, b"new")
        await asyncio.sleep(5)
        south = plant["south"]
        engine = AgentRoutingEngine(south.engine, south.copy, copies=plant.copies())
        for check in Check(b"a/changed", value=b"old"), Check(b"a/added", revision=0):
            assert not (await engine.change(Transaction((check,), (Put(b"out", b""),)))).is_done
        assert (await engine.change(Delete(b"a/deleted"))).count == 1
        plant.cut(*TWO)
        with pytest.raises(NoAnswer, match="cannot be fetched"):
            await engine.change(Delete(b"a/later"))
        assert (await engine.change(Delete(b"a/changed"))).count == 1

    plant.play(story)


def test_missing_keys_are_fetched():
    plant = ReadPlant()

    async def story():
        keys = [f"a/{number}" for number in range(150)]
        for key in keys:
            await plant.write("north", key.encode())
        response = await plant.service().ReadMany(messages.ReadManyRequest(keys=[*keys, "a/none"]), CALL)
        assert [entry.value for entry in response.entries] == [b"1"] * 150 + [b""]
        with pytest.raises(Failure, match="not found"):
            await plant.read("a/none")
        assert (await plant.request("south", FETCH_PATH, "POST", b"[1]")).code == 400

    plant.play(story)


def test_a_fetch_waits_for_the_rest_of_a_group():
    plant = ReadPlant(together="a/{name}/*")

    async def story():
        await plant.write("north", b"a/bread/steps")
        reading = asyncio.create_task(plant.read("a/bread/steps"))
        await asyncio.sleep(0.5)
        await plant.write("north", b"a/bread/picture")
        await reading
        assert len(user_keys(plant["south"])) == 2

    plant.play(story)


@reaches("gateway.cluster.storage.paused_copies.FETCH_TIMEOUT_S")
@pytest.mark.parametrize(("is_silent", "wait_s"), [(True, FETCH_TIMEOUT_S), (False, 0)])
def test_offline_only_a_miss_in_a_paused_copy_is_unavailable(is_silent, wait_s):
    plant = ReadPlant()

    async def story():
        plant.cut(*TWO, one_way=is_silent)
        await plant["south"].crash()
        await plant["south"].start()
        started_s = asyncio.get_running_loop().time()
        for key in "a/live/1", "b":
            with pytest.raises(Failure, match="not found"):
                await plant.read(key)
        with pytest.raises(NoAnswer, match="a/1 is not in this site's paused copy"):
            await plant.read("a/1")
        assert asyncio.get_running_loop().time() - started_s == pytest.approx(wait_s, abs=0.01)

    plant.play(story)


def test_a_fetch_does_not_exceed_the_budget():
    plant = ReadPlant({"price": 1e5, "budget": 1}, policies=["cost", "predictive"])

    async def story():
        await plant.upload("north", b"a/1", bytes(20_000))
        with pytest.raises(NoAnswer, match="north: the transfer costs more than the remaining budget"):
            await plant.read("a/1")

    plant.play(story)


def test_the_mark_returns_after_a_restore_and_ends_with_the_policy():
    plant = ReadPlant()

    async def story():
        await plant["south"].engine.change(Delete(PAUSED))
        for site, is_marked in ("south", True), ("north", False):
            await plant[site].crash()
            await plant[site].start()
            await asyncio.sleep(5)
            assert await plant.is_marked() is is_marked
            plant.rules[1]["policies"] = []

    plant.play(story)


def test_a_restored_site_is_marked_until_it_has_reached_another():
    plant = ReadPlant()

    async def story():
        await plant.write("north", b"a/live/1", b"old")
        await asyncio.sleep(5)
        backup = restore_with_command(plant["south"].engine.store.encode())
        await plant.write("north", b"a/live/1", b"new")
        await asyncio.sleep(5)
        plant.cut(*TWO)
        await plant["south"].crash()
        plant["south"].engine.store = Store.decode(backup)
        await plant["south"].start()
        await asyncio.sleep(20)
        assert await plant.list("a/") == {"a/live/1": (b"old", True)}
        assert (await plant.read("a/live/1")).may_be_stale
        with pytest.raises(NoAnswer, match="this site was restored"):
            await plant.read("a/live/2")
        with pytest.raises(Failure, match="not found"):
            await plant.read("unshared")
        assert "this site was restored" in str([part.warnings() for part in plant["south"].parts])
        plant.heal()
        await asyncio.sleep(20)
        entry = await plant.read("a/live/1")
        assert (entry.value, entry.may_be_stale) == (b"new", False)

    plant.play(story)
