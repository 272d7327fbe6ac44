"""Warnings about lagging copies, budgets that count objects, and paused copies that are in use."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from gateway.cluster.settings.sites import SitesSection
from gateway.cluster.storage.conflicting_values import CONFLICTING
from gateway.cluster.storage.dropped_copies import DroppedCopies
from gateway.cluster.storage.sites import lag_watch
from gateway.cluster.storage.sites.changes.messages import Changed
from gateway.cluster.storage.sites.ports import SiteUnreachableError
from gateway.cluster.storage.sites.use import UseCounter
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Delete
from tests.cluster.storage.sites.monitored_sites import TWO, MonitoredPlant
from tests.cluster.storage.sites.plant import user_keys

RULE = {"match": "a/*", "at": TWO}


def lose_changes(_site, request):
    if isinstance(request, Changed):
        raise SiteUnreachableError("lost", may_have_happened=False)


def lag_warnings(plant, site):
    return [text.partition(":")[0] for text in plant.warnings(site) if text.startswith("the copy of")]


def test_a_stuck_copy_is_reported_at_both_sites_without_an_rpo():
    plant = MonitoredPlant([RULE, {"match": "b/*", "at": TWO, "policies": ["predictive"]}])

    async def story():
        plant.intercept = lose_changes
        await plant.write("north", b"a/1")
        await plant.write("north", b"b/paused")
        await asyncio.sleep(lag_watch.STUCK_SMALL_S - 10)
        assert not lag_warnings(plant, "north")
        await asyncio.sleep(25)
        assert (
            lag_warnings(plant, "north")
            == lag_warnings(plant, "south")
            == ["the copy of a/* at south is stuck"]
        )
        plant.intercept = lambda _site, _request: None
        await asyncio.sleep(10)
        assert lag_warnings(plant, "north") == lag_warnings(plant, "south") == []

    plant.play(story)


def test_copy_becomes_stale_while_the_link_is_down(monkeypatch):
    monkeypatch.setattr(lag_watch, "STALE_S", 80.0)
    plant = MonitoredPlant([RULE])

    async def story():
        plant.cut("north", "south")
        await plant.write("north", b"a/1")
        await asyncio.sleep(70)
        assert not lag_warnings(plant, "north")
        await asyncio.sleep(25)
        assert lag_warnings(plant, "north") == ["the copy of a/* at south is stale"]

    plant.play(story)


def test_objects_count_against_a_budget_even_after_a_restart():
    # enough for 10 kB
    plant = MonitoredPlant([{**RULE, "policies": ["cost"]}], line={"price": 1e5, "budget": 1})

    async def story():
        await plant.upload("north", b"a/1", b"1" * 6000)
        await asyncio.sleep(25)
        await plant["north"].crash()
        await plant["north"].start()
        await asyncio.sleep(3)
        await plant.write("north", b"a/small")  # its decision to send must not be reused for the object
        await asyncio.sleep(0.3)
        await plant.upload("north", b"a/2", b"2" * 6000)
        await asyncio.sleep(10)
        assert list(user_keys(plant["south"])) == [b"a/1", b"a/small"]
        assert len(plant.disks["south"].chunks) == 1
        assert any("cost more than the remaining budget" in text for text in plant.warnings("north"))
        explained = msgspec.json.decode((await plant.request("north", "explain", body=b'"a/2"')).body)
        assert explained["sites"][0]["backlog"]["size"] > 6000
        report = msgspec.json.decode((await plant.request("north", "report")).body)
        assert report["sites"][0]["rules"][0]["size"] == 12001

    plant.play(story)


@pytest.mark.parametrize("pause_s", [0.2, 5])
def test_value_beyond_the_budget_is_not_sent_and_delays_no_others(pause_s):
    plant = MonitoredPlant([{**RULE, "policies": ["cost"]}], line={"price": 1e5, "budget": 1})

    async def story():
        for key, size in ((b"a/1", 1), (b"a/large", 50_000), (b"a/2", 1)):
            await plant.write("north", key, b"x" * size)
            await asyncio.sleep(pause_s)
        await asyncio.sleep(10)
        assert list(user_keys(plant["south"])) == [b"a/1", b"a/2"]
        assert any("cost more than the remaining budget" in text for text in plant.warnings("north"))

    plant.play(story)


@pytest.mark.parametrize(
    ("first", "end", "resumes"), [(b"a/1", b"", True), (b"\x01", b"\xff", True), (b"a", b"a/", False)]
)
def test_any_access_resumes_a_paused_copy(first, end, resumes):
    rule = {**RULE, "policies": ["predictive"]}
    plant = MonitoredPlant([rule])
    section = {
        "ca": "a",
        "cert": "b",
        "key_file": "c",
        "others": {"x": {"lines": {"y": {"addresses": ["z"]}}}},
    }
    assert SitesSection.model_validate({**section, "rules": [rule]}).rules[0].may_pause

    async def story():
        south = plant["south"]
        use = UseCounter(["a/*"], south.engine, member="1", run="a", on_demand=["a/*"])
        copies = DroppedCopies(south.engine, south.copy)
        copies.on_use = use.count_access
        counting = asyncio.create_task(use.run())
        await plant.write("north", b"a/1")
        await copies.ensure_range(first, end)  # as downloads, queries, lists and watches do
        await asyncio.sleep(25)
        counting.cancel()
        assert bool(user_keys(south)) is resumes

    plant.play(story)


def test_conflict_with_only_a_preview_needs_the_winning_site():
    plant = MonitoredPlant([RULE])

    async def story():
        for site in TWO:
            await plant.write(site, b"a/1", site.encode())
        await asyncio.sleep(3)
        await plant["south"].crash()
        await plant["north"].engine.change(Delete(CONFLICTING, end_of(CONFLICTING)))  # as after an upgrade
        await asyncio.sleep(1)
        started_s = asyncio.get_running_loop().time()
        response = await plant.request("north", "conflicts", "POST", b'{"key": "a/1", "site": "south"}')
        assert "south does not respond" in response.fault
        assert "Nothing was changed" in response.fault
        assert asyncio.get_running_loop().time() == started_s
        await plant["south"].start()
        await asyncio.sleep(5)
        response = await plant.request("north", "conflicts", "POST", b'{"key": "a/1", "site": "south"}')
        assert (response.fault, user_keys(plant["north"])) == ("", {b"a/1": b"south"})

    plant.play(story)


def test_conflicts_lists_stuck_keys_and_lost_fields():
    rules = [
        {**RULE, "both_changed": "fields"},
        {"match": "b/*", "at": TWO, "send_by": {"label": "k", "never": ["p"]}},
    ]
    plant = MonitoredPlant(rules)

    async def story():
        for site in TWO:
            await plant.write(site, b"a/1", b'{"by":"%s"}' % site.encode())
        await plant.write("north", b"b/1", labels={"k": "p"})
        await plant.write("south", b"b/1", b"2")
        await asyncio.sleep(10)
        fields, stuck = msgspec.json.decode((await plant.request("north", "conflicts")).body)
        assert [(change["site"], change["is_incoming"]) for change in stuck["stuck"]] == [("south", True)]
        loser = fields["fields"][0]["losers"][0]["site"]
        await plant.request("north", "conflicts", "POST", msgspec.json.encode({"key": "a/1", "site": loser}))
        await asyncio.sleep(3)
        assert user_keys(plant["south"])[b"a/1"] == b'{"by":"%s"}' % loser.encode()

    plant.play(story)


def test_a_budget_pays_for_other_rules_and_for_both_directions():
    rules = [{**RULE, "policies": ["cost"]}, {"match": "b/*", "at": TWO}]
    plant = MonitoredPlant(rules, line={"price": 1e5, "budget": 1})

    async def story():
        await plant.upload("south", b"b/1", b"1" * 11_000)
        await asyncio.sleep(15)
        await plant.write("north", b"a/1")
        await asyncio.sleep(10)
        assert list(user_keys(plant["south"])) == [b"b/1"]
        for site in TWO:
            assert any("is exhausted" in text for text in plant.warnings(site))

    plant.play(story)
