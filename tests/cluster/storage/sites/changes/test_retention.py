"""Data is retained and deleted as its rule requires, and the report finds violations."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import msgspec
import pytest

from gateway.cluster.keyvalue.guards import GUARDS, GUARDS_END
from gateway.cluster.replication.compliance import Compliance
from gateway.cluster.storage.sites import policies
from gateway.cluster.storage.sites.changes.rules import KeyRule, KeyRules
from gateway.cluster.wire.commands import Delete, Put
from gateway.core.errors import GatewayError
from gateway.core.probation import Probation
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.policies.policy_sites import make_plant, management_get, pass_time
from tests.support.virtual_time import run

ALL = ("north", "south", "west")
RULES = [
    {"match": "pictures/*", "at": ["north"], "keep": "10d"},
    {"match": "logs/*", "at": ["north", "south"], "delete_after": "2d"},
    {"match": "recipes/*", "at": ["north", "south"]},
]


def test_data_stays_at_its_sites_and_follows_keep_and_delete_after() -> None:
    async def main() -> None:
        async with make_plant(RULES) as plant:
            north, south = plant["north"], plant["south"]
            for key in (b"pictures/1", b"logs/1", b"recipes/1"):
                await north.engine.change(Put(key, b"a"))
            await asyncio.sleep(10)
            assert user_keys(south) == {b"logs/1": b"a", b"recipes/1": b"a"}
            for change in (Delete(b"pictures/1"), Put(b"pictures/1", b"b")):
                with pytest.raises(GatewayError, match=r"pictures/1 is locked: kept until .* by the rule"):
                    await north.engine.change(change)
            await pass_time(plant, 49)
            assert b"logs/1" not in user_keys(north)
            assert b"logs/1" not in user_keys(south)
            await pass_time(plant, 8 * 24)
            await north.engine.change(Delete(b"pictures/1"))
            await asyncio.sleep(10)
            report = await management_get(north, "report")
            assert not report["silent"]
            assert sum(rule["violations"] for site in report["sites"] for rule in site["rules"]) == 0
            assert not any(site.failures for site in plant.sites.values())

    run(main())


def test_nothing_is_removed_while_the_clock_is_wrong() -> None:
    async def main() -> None:
        async with make_plant(RULES) as plant:
            north = plant["north"]
            await north.engine.change(Put(b"logs/1", b"a"))
            await asyncio.sleep(10)
            for site in plant.sites.values():
                site.clock.is_right = False
            await pass_time(plant, 400 * 24)
            assert user_keys(north) == {b"logs/1": b"a"}

    run(main())


def test_keys_expire_only_after_the_probation() -> None:
    async def main() -> None:
        probation = Probation(is_active=True)
        async with make_plant(RULES, probation=probation) as plant:
            await plant["north"].engine.change(Put(b"logs/1", b"a"))
            await asyncio.sleep(10)
            await pass_time(plant, 49)
            assert user_keys(plant["north"]) == {b"logs/1": b"a"}
            probation.end()
            await pass_time(plant, 0)
            assert not user_keys(plant["north"])

    run(main())


def test_report_finds_rule_violations() -> None:
    """This includes data that bypassed the guards and the change stream."""

    async def main() -> None:
        async with make_plant(RULES) as plant:
            north, south = plant["north"], plant["south"]
            await north.engine.change(Put(b"pictures/1", b"a"))
            await south.engine.change(Put(b"pictures/2", b"a"))
            await asyncio.sleep(10)
            await north.engine.change(Delete(GUARDS, GUARDS_END))
            await north.engine.change(Delete(b"pictures/1"))
            await asyncio.sleep(10)
            await plant["west"].crash()
            report = await management_get(north, "report")
            violations = {
                (site["site"], example["key"]): (example["found"], example["expected"])
                for site in report["sites"]
                for rule in site["rules"]
                for example in rule["examples"]
            }
            assert violations == {
                ("north", "pictures/1"): ("removed after 10 s", "kept for 10 d"),
                ("south", "pictures/2"): ("at south", "at north only"),
            }
            assert "west" in report["silent"]

    run(main())


def test_retention_continues_after_an_agent_restart() -> None:
    async def main() -> None:
        async with make_plant(RULES) as plant:
            north = plant["north"]
            await north.engine.change(Put(b"logs/1", b"a"))
            await asyncio.sleep(10)
            await pass_time(plant, 24)
            await north.crash()
            await north.start()
            await pass_time(plant, 25)
            assert user_keys(north) == {}

    run(main())


def everywhere(monkeypatch):
    original = KeyRules.for_key

    def of(self, key):
        rule = original(self, key)
        if rule is not None:
            rule.at = frozenset(ALL)
        return rule

    facts = policies.rule_properties
    monkeypatch.setattr(
        policies, "rule_properties", lambda rule: msgspec.structs.replace(facts(rule), sites=frozenset(ALL))
    )
    monkeypatch.setattr(KeyRules, "for_key", of)
    monkeypatch.setattr(KeyRule, "is_sent", property(lambda _: True, lambda *_: None), raising=False)


BREAKS = {
    "none": lambda _: None,
    "where data may lie": everywhere,
    "how long it must stay": lambda patch: patch.setattr(Compliance, "may_change", lambda *_: True),
    "how long it may stay": lambda patch: patch.setattr(Compliance, "is_expired", lambda *_: False),
}


@pytest.mark.parametrize("law", BREAKS)
def test_report_detects_each_broken_enforcement(law, monkeypatch) -> None:
    async def main() -> int:
        async with make_plant(RULES) as plant:
            north = plant["north"]
            for key in (b"pictures/1", b"pictures/2", b"logs/1", b"recipes/1"):
                await north.engine.change(Put(key, b"a"))
            await asyncio.sleep(10)
            await pass_time(plant, 24)
            with suppress(GatewayError):
                await north.engine.change(Delete(b"pictures/1"))
            await pass_time(plant, 25)
            report = await management_get(north, "report")
            assert len(report["sites"]) == 3
            return sum(rule["violations"] for site in report["sites"] for rule in site["rules"])

    BREAKS[law](monkeypatch)
    assert bool(run(main())) == (law != "none")


def test_overdue_keys_wait_with_a_warning_until_the_grace_period_ends() -> None:
    async def main() -> None:
        async with make_plant(RULES, has_grace=True) as plant:
            north = plant["north"]
            await north.engine.change(Put(b"logs/1", b"a"))
            await asyncio.sleep(70)
            retention = north.parts[2]
            assert not retention.warnings()
            await pass_time(plant, 7 * 24 - 1)
            assert user_keys(north) == {b"logs/1": b"a"}
            (warning,) = retention.warnings()
            assert "the deletion of overdue keys waits until" in warning
            await pass_time(plant, 1)
            assert (user_keys(north), retention.warnings()) == ({}, ())

    run(main())
