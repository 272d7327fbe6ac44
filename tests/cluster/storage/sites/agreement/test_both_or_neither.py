"""An all-or-none write is applied at all sites or at none, despite failures."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

import msgspec
import pytest

from gateway.cluster.keyvalue.guards import GUARDS, GUARDS_END
from gateway.cluster.settings.sites import SiteRule
from gateway.cluster.storage.engine import NoAnswer
from gateway.cluster.storage.entries import DETAILS, Details, Manifest
from gateway.cluster.storage.platform import AGENT, remove_guards
from gateway.cluster.storage.rpc.calls import as_failure
from gateway.cluster.storage.sites.agreement.records import PROMISES
from gateway.cluster.storage.sites.agreement.routing_engine import AgentRoutingEngine
from gateway.cluster.wire.changes import end_of
from gateway.cluster.wire.commands import Check, Delete, Grant, Put, Transaction
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.agreement.agents import make_agent_parts
from tests.cluster.storage.sites.agreement.agreement_rig import running_plant
from tests.cluster.storage.sites.agreement.histories import record
from tests.cluster.storage.sites.plant import LinkedSites, user_keys
from tests.support.virtual_time import run


def writer(site, **options):
    """Return an engine that writes as the storage platform does at a member of the site."""
    return AgentRoutingEngine(site.engine, site.copy, **options)


def test_a_write_goes_to_all_sites_of_its_rule() -> None:
    async def main() -> None:
        async with running_plant() as plant:
            north, south, west = plant.sites.values()
            outcome = await writer(north).change(Put(b"released/1", b"a"))
            assert outcome.is_done
            assert north.engine.store.get(b"released/1").changed == outcome.revision
            await asyncio.sleep(1)
            assert user_keys(north) == user_keys(south) == {b"released/1": b"a"}
            assert user_keys(west) == {}
            check = Check(b"released/1", revision=outcome.revision)
            assert (await writer(north).change(Transaction((check,), (Put(b"released/1", b"b"),)))).is_done
            assert not (
                await writer(north).change(Transaction((check,), (Put(b"released/1", b"c"),)))
            ).is_done
            await writer(south).change(Transaction((), (Delete(b"released/1"), Put(b"everywhere/1", b""))))
            await writer(south).change(Put(b"released/drafts/1", b"only here"))
            await asyncio.sleep(1)
            assert user_keys(north) == user_keys(west) == {b"everywhere/1": b""}
            assert user_keys(south) == {b"everywhere/1": b"", b"released/drafts/1": b"only here"}

    run(main())


def test_writes_that_cannot_be_replicated_are_rejected() -> None:
    async def main() -> None:
        async with running_plant() as plant:
            north = plant["north"]
            lease = (await north.engine.change(Grant(60_000))).revision
            details = msgspec.msgpack.encode(Details(manifest=Manifest(1, b"", b"")))
            for changes, reason in (
                ([Put(b"released/1", b"", lease)], "a key with a lease"),
                ([Put(b"released/1", b""), Put(DETAILS + b"released/1", details)], "found an object"),
                ([Delete(b"released/", b"released0")], "a range of keys"),
                ([Put(b"released/%d" % number, b"") for number in range(121)], "found 121 keys"),
            ):
                with pytest.raises(GatewayError, match=reason):
                    await writer(north).change(Transaction((), tuple(changes)))
            assert user_keys(north) == {}

    run(main())


def test_nothing_is_written_while_a_site_is_unreachable() -> None:
    async def main() -> None:
        async with running_plant() as plant:
            north, south, _ = plant.sites.values()
            plant.cut("north", "south")
            with pytest.raises(GatewayError, match="nothing was written: south does not respond"):
                await writer(north).change(Put(b"released/1", b"a"))
            assert (await writer(north).change(Put(b"others", b"a"))).is_done, "other keys are not blocked"
            plant.heal()
            assert (await writer(north).change(Put(b"released/1", b"b"))).is_done
            await asyncio.sleep(30)
            assert user_keys(south) == {b"released/1": b"b"}

    run(main())


@pytest.mark.parametrize("kind", [True, "undo"])
def test_no_step_is_taken_while_a_site_is_known_to_be_down(kind) -> None:
    async def main() -> None:
        rules = [SiteRule(match="a/*", at=["north", "south", "west"], all_or_none=kind)]
        async with LinkedSites(1, lambda site: make_agent_parts(rules, site)) as plant:
            north, south, _ = plant.sites.values()
            await asyncio.sleep(1)
            await writer(north).change(Put(b"a/1", b"a"))
            await asyncio.sleep(10)
            plant.cut("north", "west")
            started_s, before = asyncio.get_running_loop().time(), south.copy.get(b"a/1")
            with pytest.raises(GatewayError) as error:
                await writer(north).change(Put(b"a/1", b"b"))
            assert asyncio.get_running_loop().time() - started_s < 0.1
            assert south.copy.get(b"a/1") == before
            failure = as_failure(error.value)
            assert (failure.code.name, failure.field, failure.found) == ("UNAVAILABLE", "site", "west")

    run(main())


@pytest.mark.integration
def test_promise_is_kept_until_the_coordinator_returns() -> None:
    async def main() -> None:
        async with running_plant() as plant:
            north, south, _ = plant.sites.values()
            writing = asyncio.create_task(writer(north).change(Put(b"released/1", b"a")))
            async with aclosing(south.copy.subscribe(PROMISES, end_of(PROMISES))) as updates:
                await anext(updates)
            plant.cut("north", "south")
            await asyncio.sleep(3600)
            plant.knows_outages = False
            with pytest.raises(
                GatewayError, match="nothing was written: north has an all-or-none write in progress"
            ):
                await writer(south).change(Put(b"released/1", b"b"))
            (warning,) = south.parts[0].warnings()
            assert warning.startswith("released/1: locked until north reports the outcome of north-")
            with pytest.raises(GatewayError):
                await writing
            plant.heal()
            await asyncio.sleep(60)
            assert not south.parts[0].warnings()
            assert user_keys(south) == user_keys(north) == {}
            assert (await writer(south).change(Put(b"released/1", b"c"))).is_done

    run(main())


def test_a_write_without_an_agent_never_happens() -> None:
    async def main() -> None:
        async with running_plant() as plant:
            north = plant["north"]
            copy = north.copy
            for task in north._tasks[1:]:  # the copy keeps running, like that of another member
                task.cancel()
            with pytest.raises(NoAnswer, match="nothing was written") as error:
                await AgentRoutingEngine(north.engine, copy).change(Put(b"released/1", b"a"))
            assert not error.value.may_have_happened
            await north.crash()
            await north.start()
            await asyncio.sleep(10)
            assert user_keys(north) == {}

    run(main())


def promises_request(site, method="GET", **body):
    """Send a request as `gateway cluster settle` does."""
    handler = site.parts[0].operator_handlers["promises"]
    return handler(method, msgspec.json.encode(body), "ann")


@pytest.mark.parametrize("do", ["write", "drop"])
def test_operator_settles_a_promise_manually(do) -> None:
    async def main() -> None:
        async with running_plant() as plant:
            north, south, _ = plant.sites.values()
            plant.delay_s = 1.0
            writing = asyncio.create_task(writer(north).change(Put(b"released/1", b"a")))
            async with aclosing(south.copy.subscribe(PROMISES, end_of(PROMISES))) as updates:
                await anext(updates)
            plant.cut("north", "south", one_way=True)  # the promise arrives, the decision does not
            with pytest.raises(GatewayError, match="stored here, but no other site has confirmed"):
                await writing
            (view,) = msgspec.json.decode((await promises_request(south)).body)["promises"]
            assert view["keys"] == ["released/1"]
            assert view["coordinator"] == "north"
            await promises_request(south, "POST", name=view["name"], do=do)
            assert user_keys(south) == ({b"released/1": b"a"} if do == "write" else {})
            with pytest.raises(GatewayError, match="no undecided promise"):
                await promises_request(south, "POST", name=view["name"], do=do)
            plant.heal()
            await asyncio.sleep(60)
            conflicts = msgspec.json.decode((await promises_request(south)).body)["conflicts"]
            if do == "write":
                assert not conflicts
                return
            (conflict,) = conflicts
            assert conflict["keys"] == ["released/1"]
            assert "released/1: ann settled" in south.parts[0].warnings()[0]
            assert user_keys(south) == {b"released/1": b"a"}
            await writer(south).change(Put(b"released/1", b"b"))
            await asyncio.sleep(10)
            assert not south.parts[0].warnings()
            assert user_keys(north) == user_keys(south)

    run(main())


def test_decision_is_learned_from_another_participant() -> None:
    async def main() -> None:
        async with running_plant() as plant:
            north, south, west = plant.sites.values()
            plant.delay_s = 1.0
            writing = asyncio.create_task(writer(north).change(Put(b"everywhere/1", b"a")))
            async with aclosing(south.copy.subscribe(PROMISES, end_of(PROMISES))) as updates:
                await anext(updates)
            plant.cut("north", "south", one_way=True)
            assert (await writing).is_done
            await asyncio.sleep(5)
            await north.crash()  # the whole site stays down
            assert user_keys(west) == {b"everywhere/1": b"a"}
            await asyncio.sleep(60)
            assert user_keys(south) == {b"everywhere/1": b"a"}, "west knew north's decision"

    run(main())


def test_keys_are_unlocked_once_no_other_sites_are_configured() -> None:
    async def main() -> None:
        async with running_plant() as plant:
            north = plant["north"]
            freeing = asyncio.create_task(remove_guards(north.engine, north.copy))
            await asyncio.sleep(100)
            with pytest.raises(GatewayError, match="only the agent"):
                await north.engine.change(Put(b"released/1", b"a"))
            # the last member that was configured with other sites stops
            await north.engine.change(Delete(AGENT))
            await freeing
            await north.engine.change(Put(b"released/1", b"a"))

    run(main())


STEPS = [SiteRule(match="steps/*", at=["north", "south", "west"], all_or_none="undo")]


def test_steps_are_undone_in_reverse_order_if_a_later_one_fails() -> None:
    async def main() -> None:
        async with LinkedSites(1, lambda site: make_agent_parts(STEPS, site)) as plant:
            await asyncio.sleep(1)
            north, south, west = plant.sites.values()
            await writer(north).change(Transaction((), (Put(b"steps/1", b"a"), Put(b"steps/2", b"a"))))
            await asyncio.sleep(20)
            assert (
                user_keys(north)
                == user_keys(south)
                == user_keys(west)
                == {b"steps/1": b"a", b"steps/2": b"a"}
            )
            history, plant.knows_outages = record(south), False
            plant.cut("north", "west")
            change = Transaction((), (Put(b"steps/1", b"b"), Delete(b"steps/2"), Put(b"steps/3", b"b")))
            with pytest.raises(GatewayError, match="nothing was written: west does not respond"):
                await writer(north).change(change)
            assert user_keys(south) == {b"steps/1": b"b", b"steps/3": b"b"}, "west is contacted first"
            plant.heal()
            await asyncio.sleep(60)
            assert (
                user_keys(north)
                == user_keys(south)
                == user_keys(west)
                == {b"steps/1": b"a", b"steps/2": b"a"}
            )
            assert history == {
                b"steps/1": [b"b", b"a"], b"steps/2": [None, b"a"], b"steps/3": [b"b", None]
            }  # fmt: skip
            await writer(west).change(Put(b"steps/1", b"c"))
            await asyncio.sleep(20)
            assert user_keys(north) == user_keys(south) == user_keys(west)

    run(main())


def test_key_changed_since_a_step_is_not_rolled_back() -> None:
    """This needs the guards to be removed, because no agent writes the keys while the step is open."""

    async def main() -> None:
        async with LinkedSites(1, lambda site: make_agent_parts(STEPS, site)) as plant:
            await asyncio.sleep(1)
            north, south, _ = plant.sites.values()
            plant.knows_outages = False
            plant.cut("north", "west")
            change = Transaction((), (Put(b"steps/1", b"a"), Put(b"steps/2", b"a")))
            with pytest.raises(GatewayError, match="west does not respond"):
                await writer(north).change(change)
            await south.engine.change(Delete(GUARDS, GUARDS_END))
            await south.engine.change(Put(b"steps/1", b"by hand"))
            plant.heal()
            await asyncio.sleep(60)
            assert user_keys(south) == {b"steps/1": b"by hand"}

    run(main())
