"""Reads of a paused copy are marked, and a missing key is fetched with a bounded wait."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import msgspec
import pytest

from gateway.cluster.keyvalue.paused_rules import PAUSED
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.errors import Failure
from gateway.cluster.storage.generated import storage_service_pb2 as messages
from gateway.cluster.storage.paused_copies import FETCH_TIMEOUT_S
from gateway.cluster.storage.rpc.storage_service import StorageService
from gateway.cluster.storage.sites.changes.messages import Changed
from gateway.cluster.storage.sites.pause_notices import FETCH_PATH
from gateway.cluster.storage.sites.policies import UseHere
from gateway.cluster.storage.sites.ports import SiteUnreachableError
from gateway.cluster.wire.commands import Delete
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.monitored_sites import TWO, MonitoredPlant
from tests.cluster.storage.sites.plant import user_keys
from tests.support.declared_limits import reaches

PAUSING = {"match": "a/*", "at": TWO, "policies": ["predictive"]}
CALL = SimpleNamespace(application=SimpleNamespace(may_read=lambda _key: True))


class ReadPlant(MonitoredPlant):
    """Two sites with a reader at south."""

    def __init__(self, line=None, **rule):
        self.rules = [{"match": "a/live/*", "at": TWO}, {**PAUSING, **rule}]
        super().__init__(self.rules, line=line)

    def service(self):
        async def fetch(keys):
            if error := (await self.request("south", FETCH_PATH, "POST", msgspec.json.encode(keys))).fault:
                raise GatewayError(error)

        south = self["south"]
        copies = DroppedCopies(south.engine, south.copy)
        copies.paused.fetch = fetch
        return StorageService(south.engine, south.copy, clock=south.clock, dropped_copies=copies)

    async def read(self, key):
        return (await self.service().Read(messages.ReadRequest(key=key), CALL)).entry

    async def is_marked(self, prefix="a/"):
        return (await self.service().List(messages.ListRequest(range={"prefix": prefix}), CALL)).may_be_stale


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
