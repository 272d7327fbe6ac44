"""A backup can hold writes that were in flight. The restored site neither repeats nor undoes them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from gateway.cluster.keyvalue.write_requests import FORWARDED, WRITE_REQUESTS, decode_write
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.sites.agreement.records import (
    BEGUN,
    PROMISES,
    RANGES_KEPT,
    Committed,
    decode_begun,
)
from gateway.cluster.storage.sites.agreement.routing_engine import programs_engine
from gateway.cluster.storage.sites.changes.stream import ChangeStream
from gateway.cluster.wire.commands import Put
from gateway.core.errors import GatewayError
from tests.cluster.storage.sites.agreement.agreement_rig import GatewayMember
from tests.cluster.storage.sites.agreement.histories import observe, record
from tests.cluster.storage.sites.agreement.programs import Sites, running_sites
from tests.cluster.storage.sites.combination_simulation import try_seed
from tests.cluster.storage.sites.plant import user_keys
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow

KEY = b"a/1"
AGREED, STEPS, WAIT, LED = (
    {"match": "a/*", **kind}
    for kind in ({"all_or_none": True}, {"all_or_none": "undo"}, {"send": "wait"}, {"lead": "north"})
)


def back_up_when(
    sites: Sites, name: str, prefix: bytes, holds: Callable[[bytes], object]
) -> asyncio.Future[bytes]:
    """Return a future for a backup taken when the site first stores a matching value under `prefix`."""
    backup = asyncio.get_running_loop().create_future()

    def on_change(key: bytes, value: bytes | None) -> None:
        if not backup.done() and key.startswith(prefix) and value is not None and holds(value):
            backup.set_result(sites.backup(name))

    observe(sites[name], on_change)
    return backup


IN_FLIGHT = {  # the rule, the writing site, the restored site, and what its backup holds
    "requested": (AGREED, "north", "north", WRITE_REQUESTS, bool),
    "begun": (AGREED, "north", "north", BEGUN, bool),
    "decided": (AGREED, "north", "north", BEGUN, lambda value: decode_begun(value).is_decided),
    "promised": (AGREED, "north", "south", PROMISES, bool),
    "steps begun": (STEPS, "north", "north", BEGUN, bool),
    "step taken": (STEPS, "north", "south", PROMISES, bool),
    "waiting requested": (WAIT, "north", "north", WRITE_REQUESTS, bool),
    "to be forwarded": (LED, "south", "south", WRITE_REQUESTS, bool),
    "forwarded": (LED, "south", "south", WRITE_REQUESTS, lambda value: decode_write(value).passed),
    "at the leader": (LED, "south", "north", WRITE_REQUESTS + FORWARDED, bool),
}


@pytest.mark.parametrize("case", IN_FLIGHT)
def test_a_write_in_a_backup_does_not_replace_a_newer_one(case: str, monkeypatch: pytest.MonkeyPatch) -> None:
    rule, writer, restored, prefix, holds = IN_FLIGHT[case]

    async def main() -> None:
        async with running_sites(rule) as sites:
            backup = back_up_when(sites, restored, prefix, holds)
            for value in (b"old", b"new"):
                await sites.program(writer).change(Put(KEY, value))
                await asyncio.sleep(6)
            history = record(sites["north" if restored == "south" else "south"])
            await sites.restart(restored, backup=backup.result())
            with monkeypatch.context() as patch:
                if case == "decided":  # the other site responds before its handshake has arrived
                    patch.setattr(ChangeStream, "has_greeted", lambda *_: False)
                await asyncio.sleep(1)
            await asyncio.sleep(20)
            assert not history
            assert user_keys(sites["north"]) == user_keys(sites["south"]) == {KEY: b"new"}
            assert not sites.errors()

    run(main())


def test_a_forwarded_write_that_never_arrived_is_not_sent_after_a_restore() -> None:
    async def main() -> None:
        async with running_sites(LED) as sites:
            backup = back_up_when(sites, "south", WRITE_REQUESTS, lambda value: decode_write(value).passed)
            sites.loss = 1.0
            with pytest.raises(GatewayError):
                await sites.program("south").change(Put(KEY, b"old"))
            sites.heal()
            await sites.program("north").change(Put(KEY, b"new"))
            await sites.restart("south", backup=backup.result())
            await asyncio.sleep(20)
            assert user_keys(sites["north"]) == user_keys(sites["south"]) == {KEY: b"new"}

    run(main())


@pytest.mark.parametrize("is_remembered", [True, False])
def test_committed_step_in_a_backup_is_kept_or_replicated_again(is_remembered: bool, monkeypatch) -> None:
    if not is_remembered:
        monkeypatch.setattr(Committed, "adding", lambda self, _number: self)

    async def main() -> None:
        async with running_sites(STEPS) as sites:
            await sites.program("north").change(Put(KEY, b"before"))
            await asyncio.sleep(1)
            backup = back_up_when(sites, "south", PROMISES, bool)
            await sites.program("north").change(Put(KEY, b"step"))
            await asyncio.sleep(6)
            await sites.restart("south", backup=backup.result())
            north, south = record(sites["north"]), record(sites["south"])
            await asyncio.sleep(40)
            assert not north
            assert south == ({} if is_remembered else {KEY: [b"before", b"step"]})
            assert not sites.errors()

    run(main())


def test_an_aborted_step_in_a_backup_is_undone() -> None:
    async def main() -> None:
        async with running_sites(STEPS, names=["north", "south", "west"]) as sites:
            await sites.program("north").change(Put(KEY, b"before"))
            await asyncio.sleep(1)
            backup = back_up_when(sites, "south", PROMISES, bool)
            sites.cut("north", "west")
            with pytest.raises(GatewayError, match="west does not respond"):
                await sites.program("north").change(Put(KEY, b"step"))
            sites.heal()
            await asyncio.sleep(20)
            await sites.program("north").change(Put(b"a/2", b"later"))
            await sites.restart("south", backup=backup.result())
            await asyncio.sleep(40)
            assert all(user_keys(site) == {KEY: b"before", b"a/2": b"later"} for site in sites.sites.values())

    run(main())


@pytest.mark.parametrize("is_command", [True, False])
@pytest.mark.parametrize("case", ["begun", "forwarded", "at the leader"])
def test_waiting_write_survives_an_agent_restart_and_applies_once(case: str, is_command: bool) -> None:
    rule, writer, restarted, prefix, holds = IN_FLIGHT[case]

    async def main() -> None:
        async with running_sites(rule) as sites, asyncio.TaskGroup() as tasks:
            site, history = sites[writer], record(sites["north"])
            member, copy = GatewayMember(site), StoreCopy(site.engine)  # of a gateway that keeps running
            running = tasks.create_task(member.run() if is_command else copy.run())
            program = programs_engine(site.engine, copy, sites.rules[writer], writer, clock=site.clock)
            await asyncio.sleep(1)
            reached = back_up_when(sites, restarted, prefix, holds)
            put = member.put(KEY, b"x") if is_command else program.change(Put(KEY, b"x"))
            writing = tasks.create_task(put)
            sites[restarted].engine.disk_s = 0.005
            async with asyncio.timeout(10):
                await reached
            await sites.restart(restarted)
            assert (await writing).is_done
            await asyncio.sleep(6)
            assert history == {KEY: [b"x"]}
            running.cancel()

    run(main())


def test_only_the_latest_ranges_of_committed_writes_are_kept() -> None:
    committed = Committed().adding(3).adding(1).adding(5).adding(2).adding(2)
    assert committed.ranges == ((1, 3), (5, 5))
    for number in range(RANGES_KEPT - 1):
        committed = committed.adding(7 + 2 * number)
    assert [number for number in range(9) if number in committed] == [5, 7]


@pytest.mark.integration
def test_forwarded_file_keeps_its_content_if_leader_is_restored_mid_call() -> None:
    assert try_seed(2030) is None
