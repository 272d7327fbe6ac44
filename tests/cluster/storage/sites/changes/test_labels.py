"""A key's label decides whether the writer waits for another site, or the key is sent later or never."""

from __future__ import annotations

import asyncio

import msgspec
import pytest

from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.entries import DETAILS, Details
from gateway.cluster.storage.sites.agreement.routing_engine import AgentRoutingEngine
from gateway.cluster.storage.sites.agreement.rules import AgreementRules
from gateway.cluster.wire.commands import Delete, Put, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.plant import user_keys
from tests.cluster.storage.sites.policies.policy_sites import make_plant, management_get
from tests.support.virtual_time import run

AT = ["north", "south"]
BY_URGENCY = {"label": "urgency", "wait": ["alarm", "1"], "later": ["info"], "never": ["private"]}


def make_engine(site, rule) -> AgentRoutingEngine:
    rules = AgreementRules([SiteRule.model_validate(rule)], site.local_site)
    return AgentRoutingEngine(site.engine, site.copy, waits=rules.waits_by_label())


def labelled_write(key, value, **labels) -> Transaction:
    details = msgspec.msgpack.encode(Details(labels=labels))
    return Transaction((), (Put(key, value), Put(DETAILS + key, details)))


@pytest.mark.parametrize("policies", [[], ["cost", "adaptive", "auto_tune"]])
@pytest.mark.parametrize("send", ["later", "wait", "never"])
def test_a_label_decides_whether_other_sites_have_a_key(send, policies) -> None:
    rule = {"match": "notes/*", "at": AT, "send": send, "send_by": BY_URGENCY, "policies": policies}

    async def main() -> None:
        async with make_plant([rule]) as plant:
            await asyncio.sleep(10)
            north, south = plant["north"], plant["south"]
            programs = make_engine(north, rule)
            await programs.change(labelled_write(b"notes/1", b"a", urgency="alarm"))
            assert user_keys(south)[b"notes/1"] == b"a"  # before the write returns
            await programs.change(labelled_write(b"notes/2", b"b", urgency=1))
            assert user_keys(south)[b"notes/2"] == b"b"
            await programs.change(labelled_write(b"notes/3", b"c", urgency="private"))
            await programs.change(labelled_write(b"notes/4", b"d", urgency="info"))
            assert b"notes/4" not in user_keys(south)
            await programs.change(labelled_write(b"notes/5", b"e", urgency="other"))
            assert (b"notes/5" in user_keys(south)) == (send == "wait")
            await asyncio.sleep(30)
            expected_keys = {b"notes/1", b"notes/2", b"notes/4", *([b"notes/5"] if send != "never" else [])}
            assert set(user_keys(south)) == expected_keys
            plant.cut(*AT)
            with pytest.raises(GatewayError, match="nothing was written: no other site that may store"):
                await programs.change(labelled_write(b"notes/1", b"x", urgency="alarm"))
            await programs.change(labelled_write(b"notes/4", b"x", urgency="info"))
            assert north.engine.store.get(b"notes/4").value == b"x"
            explanation = await management_get(north, "explain", b'"notes/1"')
            assert "by urgency: wait for alarm, 1; later for info; never for private" in str(explanation)
            assert not any(site.failures for site in plant.sites.values())

    run(main())


def test_private_key_stays_local_until_its_label_changes() -> None:
    rule = {"match": "notes/*", "at": AT, "send_by": BY_URGENCY}

    async def main() -> None:
        async with make_plant([rule]) as plant:
            await asyncio.sleep(10)
            north, south = plant["north"], plant["south"]
            programs = make_engine(north, rule)
            await programs.change(labelled_write(b"notes/1", b"open", urgency="info"))
            await asyncio.sleep(5)
            await programs.change(labelled_write(b"notes/1", b"secret", urgency="private"))
            await programs.change(labelled_write(b"notes/2", b"secret", urgency="private"))
            await asyncio.sleep(5)
            assert user_keys(south) == {b"notes/1": b"open"}
            await north.crash()
            await north.start()
            await south.engine.change(Put(b"notes/1", b"south"))  # a concurrent change
            await asyncio.sleep(90)
            assert user_keys(south) == {b"notes/1": b"south"}
            assert user_keys(north) == {b"notes/1": b"secret", b"notes/2": b"secret"}
            assert "secret" not in str(south.engine.store.range(b"", b"\xff" * 9, limit=10**6))
            await north.engine.change(Delete(b"notes/2"))
            await programs.change(labelled_write(b"notes/3", b"secret", urgency="private"))
            await programs.change(labelled_write(b"notes/3", b"open", urgency="info"))
            await asyncio.sleep(30)
            assert user_keys(south) == {b"notes/1": b"south", b"notes/3": b"open"}
            await programs.change(labelled_write(b"notes/3", b"secret", urgency="private"))
            await asyncio.sleep(5)
            await north.engine.change(Delete(b"notes/3"))
            await asyncio.sleep(30)
            assert user_keys(south) == {b"notes/1": b"south"}
            assert not any(site.failures for site in plant.sites.values())

    run(main())
