"""Writes that a partition or a failover delays, interrupts or skips."""

from __future__ import annotations

import asyncio
from contextlib import suppress

import pytest

from gateway.cluster.embedded.service import EmbeddedMember
from gateway.cluster.embedded.shared_store import StoreUnavailableError
from gateway.cluster.keyvalue.reserved_keys import RESERVED_ERROR
from gateway.cluster.service import CLIENTS_GROUP
from gateway.cluster.wire.commands import Grant, Put, Revoke
from gateway.core.command import Outcome, RejectionCause
from gateway.features.redundancy.commands import receipts
from gateway.features.redundancy.role.lease import ROLE_KEY
from gateway.pipeline.bridges.bridges import Bridges
from gateway.uplink.mqtt.compiled import CompiledMqtt
from tests.features.redundancy.command_rig import CommandRig, command_site
from tests.features.redundancy.rig import BROKER, PLC
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


@pytest.mark.parametrize("is_isolated", [False, True])
def test_a_copy_that_an_unbroken_connection_delays_is_not_executed(tmp_path, is_isolated):
    site = command_site(publish=[])
    site["uplinks"]["cloud"]["keep_alive"] = "5m"

    async def main():
        async with CommandRig(tmp_path, site) as rig:
            await rig.lead(3)
            await asyncio.sleep(4)
            rig.cut(2, BROKER)
            if is_isolated:
                rig.isolate(2)
            assert await rig.outcome(1) == "sent"
            await asyncio.sleep(35)
            await rig[1].kill()
            rig.heal()
            rig.cut(2, BROKER)
            await rig.until_active(2)
            await asyncio.sleep(4)
            rig.heal()
            await asyncio.sleep(2)
            assert rig.written() == [(1, 1)]
            assert await rig.outcome(1) == "sent"

    run(main())


@pytest.mark.parametrize("keep_alive", ["10s", "5m"], ids=["queued", "stalled"])
def test_a_copy_that_outlasts_its_receipt_is_not_executed(tmp_path, monkeypatch, keep_alive):
    monkeypatch.setattr(receipts, "_DELAY_NS", 20 * 10**9)
    site = command_site(publish=[])
    site["uplinks"]["cloud"]["keep_alive"] = keep_alive

    async def main():
        async with CommandRig(tmp_path, site) as rig:
            await rig.lead(3)
            await asyncio.sleep(4)
            rig.cut(2, BROKER)
            assert await rig.outcome(1) == "sent"
            await asyncio.sleep(35)
            await rig[1].kill()
            await rig.until_active(2)
            await asyncio.sleep(4)
            rig.heal()
            await asyncio.sleep(30)
            assert rig.written() == [(1, 1)]
            assert await rig.outcome(1) == "sent"

    run(main())


def test_a_response_that_a_moving_session_leaves_behind_is_listed(tmp_path, monkeypatch):
    monkeypatch.setattr(CompiledMqtt, "is_exclusive", lambda _: True)  # as at a cloud service

    async def losses(member):
        status = (await member.request("GET", "/v1/status")).json()
        return [(loss["kind"], loss["name"], loss["reason"]) for loss in status.get("losses", ())]

    async def main():
        async with CommandRig(tmp_path, command_site(publish=[])) as rig:
            await rig.lead(3)
            await asyncio.sleep(4)
            assert await rig.outcome(1) == "sent"
            await rig.switch()
            await asyncio.sleep(10)
            assert await losses(rig[1]) == []
            rig.responds_to_writes = False
            rig.send(2)
            await rig.until(lambda: len(rig.written()) == 2)
            rig.cut(2, BROKER)
            await asyncio.sleep(15)
            await rig.switch()
            await asyncio.sleep(10)
            assert await losses(rig[2]) == [("uplink", "cloud", "interrupted")]

    run(main())


def test_a_delayed_copy_is_still_expected_after_a_restart(tmp_path):
    async def main():
        async with CommandRig(tmp_path, command_site(publish=[])) as rig:
            await rig.lead(3)
            await asyncio.sleep(4)
            assert await rig.outcome(2) == "sent"
            rig.cut(2, BROKER)
            assert await rig.outcome(1) == "sent"
            await rig.until(lambda: rig.service(1).pair.store.items(receipts.RECEIPTS))
            await asyncio.sleep(35)
            assert not rig.service(1).pair.store.items(receipts.RECEIPTS)
            await rig[2].kill()
            rig.heal()
            await rig[2].start()
            await asyncio.sleep(8)
            await rig.switch()
            await asyncio.sleep(4)
            assert [await rig.outcome(value) for value in (2, 1, 1)] == ["sent", "unknown", "sent"]

    run(main())


@reaches("gateway.features.redundancy.commands.receipts.OVERDUE_MAX")
@pytest.mark.parametrize("is_killed", [False, True])
def test_the_receipts_for_an_absent_standby_block_only_the_commands_that_it_missed(
    tmp_path, monkeypatch, is_killed
):
    monkeypatch.setattr(receipts, "OVERDUE_MAX", 2)

    async def main():
        async with CommandRig(tmp_path, command_site(publish=[])) as rig:
            await rig.lead(3)
            await asyncio.sleep(4)
            rig.isolate(2)
            if is_killed:
                await rig[2].kill()
            assert [await rig.outcome(1) for _ in range(3)] == ["sent"] * 3
            await asyncio.sleep(35)
            assert len(rig.service(1).pair.store.items(receipts.RECEIPTS)) == 2
            rig.heal()
            if is_killed:
                await rig[2].start()
            await asyncio.sleep(8)
            await rig.switch()
            assert [await rig.outcome(2), await rig.outcome(1, "new")] == ["sent"] * 2
            expected = ["unknown", "unknown", "sent"] if is_killed else ["sent"]
            assert [await rig.outcome(1) for _ in expected] == expected
            await rig.until(lambda: not rig.service(2).pair.store.items(receipts.RECEIPTS))

    run(main())


def test_a_forced_gateway_does_not_execute_a_delayed_copy(tmp_path):
    async def main():
        async with CommandRig(tmp_path, command_site(publish=[])) as rig:
            await asyncio.sleep(4)
            rig.cut(2, BROKER)
            assert await rig.outcome(1) == "sent"
            await asyncio.sleep(1)
            await rig[1].kill()
            await rig[3].kill()
            await rig.force(2)
            await asyncio.sleep(4)
            rig.heal()
            await asyncio.sleep(1)
            assert rig.written() == [(1, 1)]

    run(main())


def test_a_bridge_warns_of_a_pulse_that_was_due_without_a_majority(tmp_path):
    tags = {
        "button": {"at": "hr:3", "type": "bool", "bit": 0},
        "horn": {"at": "hr:4", "type": "bool", "bit": 0, "write": {"pulse": "2s"}},
    }
    site = command_site(tags, bridge=[{"from": "plc/button", "to": "plc/horn"}])

    async def main():
        async with CommandRig(tmp_path, site) as rig:
            await rig[1].kill()
            await rig[3].kill()
            rig.registers[3] = 1
            await asyncio.sleep(25)
            await rig[3].start()
            await rig.until_active(2)
            await asyncio.sleep(2)
            assert rig.writes == []
            assert "may not have been sent" in str(rig.ports(2).service(Bridges).health().warnings)

    run(main())


@pytest.mark.parametrize("event", ["kill", "pause", "switch"])
def test_a_recipe_is_completed_at_a_switch_and_never_resumed_after_a_failure(tmp_path, event):
    values = list(range(1, 41))
    recipe = {"id": "batch", "device": "plc", "values": [{"tag": "setpoint", "v": v} for v in values]}

    async def main():
        async with CommandRig(tmp_path) as rig:
            rig.publish("set", recipe)
            async with asyncio.timeout(5):
                while len(rig.writes) < 3:  # noqa: ASYNC110 - virtual time
                    await asyncio.sleep(0.0005)
            assert len(rig.writes) < 10
            if event == "pause":
                rig[1].pause()
            else:
                await (rig[1].kill() if event == "kill" else rig.switch())
            await rig.until_active(2)
            count = len(rig.writes)
            assert (count == len(values)) == (event == "switch")
            if event == "pause":
                rig[1].resume()
            rig.publish("set", recipe)
            await asyncio.sleep(3)
            assert rig.written() == [(1, value) for value in values[:count]]
            assert {reply["outcome"] for reply in rig.replies()} == {
                "sent" if event == "switch" else "unknown"
            }
            alarms = [component.reason for component in rig.commands(2).components()]
            expected = "the recipe for plc may be incomplete (gateway 1 was writing it at the takeover)"
            assert alarms == [expected] * (event != "switch")

    run(main())


@pytest.mark.parametrize("ttl_s", [5, 20])
def test_a_recipe_waits_for_the_writes_of_the_partner_before_its_first_value(tmp_path, ttl_s):
    site = command_site()
    site["links"]["slow"] = {"driver": "modbus", "host": f"127.0.0.1:{PLC + 1}", "timeout": "12s"}
    site["devices"]["far"] = {
        "link": "slow",
        "unit": 1,
        "tags": {"setpoint": {"at": "hr:2", "type": "uint16", "write": {}}},
    }
    site["commands"][0] |= {"match": "*/setpoint", "rule": {"ttl": f"{ttl_s}s"}}
    values = [{"device": device, "tag": "setpoint", "v": 7} for device in ("plc", "far")]

    async def main():
        async with CommandRig(tmp_path, site) as rig:
            await asyncio.start_server(rig._serve_plc, port=PLC + 1)
            await asyncio.sleep(10)
            await rig[1].kill()
            await rig.until_active(2)
            await asyncio.sleep(2)
            rig.publish("set", {"id": "batch", "t": rig[2].clock.wall_ns() // 10**6, "values": values})
            await rig.until(rig.replies)
            if ttl_s == 5:
                assert (rig.replies()[0]["outcome"], rig.writes) == ("rejected", [])
            else:
                first, second = rig.writes
                assert second.at_s - first.at_s < 0.5

    run(main())


def test_a_pair_writes_a_burst_in_order(tmp_path):
    async def main():
        async with CommandRig(tmp_path, command_site(publish=[])) as rig:
            for value in range(300):
                rig.send(value, f"id-{value}")
            await rig.until(lambda: len(rig.replies()) == 300)
            assert rig.written() == [(1, value) for value in range(300)]

    run(main())


@pytest.mark.parametrize("knows_lease", [False, True])
def test_a_lagging_member_does_not_revoke_a_reserved_lease_for_a_client(tmp_path, knows_lease):
    async def main():
        async with CommandRig(tmp_path) as rig:
            await rig.lead(1)
            store, results = rig.service(1).pair.store, []
            if not knows_lease:
                rig.network.cut(1, 3)
            lease = (await rig[1].call(lambda: store.change_lease(Grant(60_000)))).revision
            if knows_lease:
                await rig.until(lambda: rig.service(3).pair.store.lease(lease))
                rig.network.cut(1, 3)
            await rig[1].call(lambda: store.commit([Put(b"test", b"", lease)]))

            async def revoke():
                service, now_ns = (
                    rig.ports(3).service(EmbeddedMember).running_member,
                    rig[3].clock.monotonic_ns(),
                )
                service.member(CLIENTS_GROUP).submit(
                    Revoke(lease), results.append, now_ns, until_ns=now_ns + 10**10
                )
                service.wake()

            await rig[3].call(revoke)
            await asyncio.sleep(0.1)
            rig.heal()
            await rig.until(lambda: results)
            assert store.get(b"test") is not None
            assert results[0].error == RESERVED_ERROR

    run(main())


@pytest.mark.parametrize("is_active", [False, True])
def test_an_old_copy_that_arrives_long_after_a_reconnection_is_not_executed(tmp_path, is_active):
    async def main():
        async with CommandRig(tmp_path, command_site(publish=[])) as rig:
            await asyncio.sleep(4)
            rig.cut(2, BROKER)
            assert await rig.outcome(1) == "sent"
            for stream in list(rig.network.streams):
                if (stream.host, stream.peer.host) == (2, BROKER):
                    stream.reset()
                    stream.peer.reset()
            rig.heal()
            await asyncio.sleep(35)
            await rig[1].kill()
            if is_active:
                await rig.until_active(2)
            rig.send(1)
            await rig.until_active(2)
            await asyncio.sleep(2)
            assert rig.written() == [(1, 1)]
            assert "an identical message" in str(rig.service(2).health().warnings)
            assert await rig.outcome(1) == "sent"

    run(main())


@pytest.mark.parametrize("is_finished", [False, True])
def test_a_response_survives_the_recall_of_unconfirmed_values(tmp_path, is_finished):
    site = command_site()
    site["links"]["plc"]["timeout"] = "5s"

    async def main():
        async with CommandRig(tmp_path, site) as rig:
            await rig.lead(1)
            await rig[2].kill()
            await asyncio.sleep(5)
            rig.network.cut(1, BROKER)
            await asyncio.sleep(3)
            rig.responds_to_writes = is_finished
            rig.send(7, "first")
            await asyncio.sleep(1)
            for stream in list(rig.network.streams):
                if (stream.host, stream.peer.host) == (1, BROKER):
                    stream.reset()
                    stream.peer.reset()
            rig.heal()
            await asyncio.sleep(10)
            assert rig.written() == [(1, 7)]
            assert [reply["outcome"] for reply in rig.replies()] == ["sent" if is_finished else "unknown"]

    run(main())


@pytest.mark.parametrize("standby_saw_claim", [True, False])
def test_a_successor_waits_out_a_lease_that_another_program_has_revoked(tmp_path, standby_saw_claim):
    """The holder is cut off, so it keeps writing. A member of an earlier release passes such a request on."""

    async def main():
        async with CommandRig(tmp_path) as rig:
            await rig.lead(3)
            store = rig.service(3).pair.store
            if not standby_saw_claim:
                await rig[2].kill()
            rig.isolate(1)
            revocation = Revoke(store.get(ROLE_KEY).lease)
            revoking = asyncio.create_task(rig[3].call(lambda: store.change_lease(revocation)))
            if not standby_saw_claim:
                await rig[2].start()
            with suppress(StoreUnavailableError):  # the leader may resign first, and commit it later
                await revoking
            await rig.until(lambda: (item := store.get(ROLE_KEY)) is None or item.lease != revocation.lease)
            assert rig.active() == 1
            assert await rig.until_active(2) < 9  # `active` fails while both are

    run(main())


def test_after_a_failure_commands_wait_until_the_partners_writes_have_expired(tmp_path):
    horn = {"at": "hr:4", "type": "bool", "bit": 0, "write": {"pulse": "1s"}}
    site = command_site({"horn": horn})
    site["links"]["plc"]["timeout"] = "8s"

    async def main():
        async with CommandRig(tmp_path, site) as rig:
            now = asyncio.get_running_loop().time
            await rig.switch()
            began = now()
            assert (await rig.write(2, 1)).outcome is Outcome.SENT
            assert now() - began < 1  # a planned switch leaves no write unfinished
            await rig[2].kill()
            await rig.until_active(1)
            began = now()
            pulse = await rig.write(1, True, "horn")
            assert (pulse.outcome, pulse.cause) == (Outcome.REJECTED, RejectionCause.BUSY)
            assert "the former active gateway's last write can still arrive" in pulse.reason
            assert (await rig.write(1, 2)).outcome is Outcome.SENT
            assert 7 < now() - began < 9
            assert (await rig.write(1, True, "horn")).outcome is Outcome.SENT

    run(main())
