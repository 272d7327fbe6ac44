"""Shared alarms, totals, memory tags, users and dashboards, on three whole gateways in virtual time."""

from __future__ import annotations

import asyncio
import copy
import json

import pytest

from gateway.api.management.auth.tokens import Tokens
from gateway.api.users.store import User, UserStore
from gateway.core.alarms import Alarms
from gateway.core.role import Role
from gateway.features.alarms.pair import sharing
from gateway.features.dashboards.store import FOLDER
from tests.features.redundancy.rig import SITE, PairRig
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

pytestmark = [pytest.mark.slow, pytest.mark.simulation]
HIGH, HOT = "plc/level:high", "plc/heat:high"


def site(*, is_shared=True):
    config = copy.deepcopy(SITE)
    config["links"]["plc"]["shared"] = is_shared
    config["links"]["memory"] = {"driver": "memory"}
    config["devices"]["orders"] = {"link": "memory", "tags": {"limit": {"type": "int", "write": {"max": 99}}}}
    config["devices"]["plc"]["tags"] |= {
        "level": {"at": "hr:2", "type": "uint16", "alarm": {"high": 10}},
        "heat": {"at": "hr:3", "type": "uint16", "alarm": {"high": 10}},
        "parts": {"at": "hr:4", "type": "uint16"},
        "made": {"expr": "prev + parts - prev(parts)", "start": 0},
        "seconds": {"expr": "prev + (1 + 0 * level) * dt", "start": 0},
        "peak": {"expr": "max(count)", "every": "5s"},
        "peaks": {"expr": "prev + peak", "start": 0},
    }
    config["commands"] = [{"uplink": "cloud", "match": "orders/limit", "topic": "set", "reply": "ack"}]
    return config


def value(rig, member, name):
    return rig.ports(member).read(*name.split("/")).value


def alarm(rig, member, name=HIGH):
    return rig.ports(member).service(Alarms).find(name)


async def act(rig, member, action, name=HIGH, **options):
    method = getattr(rig.ports(member).service(Alarms), action)
    assert await rig[member].call(lambda: method(name, by="anna", **options)) == ""


async def write_limit(rig, number):
    rig.messages.clear()
    rig.publish("set", {"id": f"limit-{number}", "device": "orders", "tag": "limit", "v": number})
    await rig.until(
        lambda: any(each.topic == "ack" and b'"sent"' in each.payload for each in rig.messages), 5
    )


def test_a_gateway_that_was_down_takes_over_with_the_state_in_the_store(tmp_path):
    async def main():
        async with PairRig(tmp_path, site()) as rig:
            await write_limit(rig, 10)
            await rig.until(lambda: value(rig, 2, "orders/limit") == 10, 1)
            await asyncio.sleep(4)
            await rig[2].stop()
            rig.registers[4] = 500
            await act(rig, 1, "take_out_of_service")
            await act(rig, 1, "shelve", HOT, for_ns=3600 * 10**9)
            await asyncio.sleep(25)
            await write_limit(rig, 20)
            await rig[1].kill()
            await rig[2].start()
            await rig.until_active(2)
            assert (value(rig, 2, "orders/limit"), value(rig, 2, "plc/made")) == (20, 500)
            assert alarm(rig, 2).is_out_of_service
            assert alarm(rig, 2, HOT).shelved_until_ns is not None

            await write_limit(rig, 30)
            await act(rig, 2, "return_to_service")
            rig.registers[4] = 507
            await asyncio.sleep(6)
            await rig[1].start()
            await asyncio.sleep(13)
            for member in (1, 2):
                assert (value(rig, member, "orders/limit"), value(rig, member, "plc/made")) == (30, 507)
                assert not alarm(rig, member).is_out_of_service
                assert not [text for text in rig.service(member).status().problems if "share" in text]
            assert value(rig, 1, "plc/seconds") == pytest.approx(value(rig, 2, "plc/seconds"), abs=1.1)
            await rig.until(lambda: value(rig, 1, "plc/peaks") == value(rig, 2, "plc/peaks"), 6)

            rig.registers[4] = 510
            await rig.switch()
            await asyncio.sleep(2)
            assert (value(rig, 1, "orders/limit"), value(rig, 1, "plc/made")) == (30, 510)

    run(main())


@reaches("gateway.features.alarms.pair.sharing.LOG_ENTRIES_MAX")
def test_both_gateways_have_every_action_in_the_alarm_history(tmp_path, monkeypatch):
    monkeypatch.setattr(sharing, "LOG_ENTRIES_MAX", 4)

    async def main():
        async with PairRig(tmp_path, site()) as rig:

            async def history(member):
                service = rig.ports(member).service(Alarms)
                return (await rig[member].call(lambda: service.history_since(0))).actions

            rig.registers[2] = 20
            await asyncio.sleep(2)
            rig.isolate(2)
            await act(rig, 1, "comment", text="first")
            await act(rig, 2, "comment", text="meanwhile")
            await act(rig, 1, "comment", text="second")
            await act(rig, 1, "shelve", for_ns=3600 * 10**9)
            await act(rig, 1, "unshelve")
            rig.heal()
            await asyncio.sleep(15)
            actions = await history(1)
            assert len(actions) == 5
            assert set(await history(2)) == set(actions)
            assert alarm(rig, 2).shelved_until_ns is None

            await rig[2].stop()
            for text in "abcde":
                await act(rig, 1, "comment", text=text)
            await rig[2].start()
            await asyncio.sleep(8)
            assert [action.comment for action in (await history(2))[5:]] == list("bcde")

    run(main())


def test_an_acknowledgement_reaches_only_its_own_activation(tmp_path):
    async def main():
        async with PairRig(tmp_path, site()) as rig:
            rig.registers[2:4] = 20, 20
            await asyncio.sleep(2)
            await act(rig, 2, "acknowledge", HOT, comment="on my way")
            await rig.until(lambda: alarm(rig, 1, HOT).is_acknowledged, 1)
            assert (alarm(rig, 1, HOT).changed_by, alarm(rig, 1, HOT).comment) == ("anna", "on my way")

            rig.isolate(2)
            await act(rig, 2, "acknowledge")
            await act(rig, 2, "take_out_of_service", HOT)
            for rig.registers[2] in (0, 20):
                await asyncio.sleep(2)
            rig.heal()
            await rig.until(lambda: alarm(rig, 1, HOT).is_out_of_service)
            assert not alarm(rig, 1).is_acknowledged

            await rig[2].stop()
            await act(rig, 1, "acknowledge")
            (rig[2].state / "alarms").unlink()
            await rig[2].start()  # it raises the alarm after the acknowledgement
            await rig.until(lambda: alarm(rig, 2).is_active and alarm(rig, 2).is_acknowledged, 15)

    run(main())


def test_alarms_and_totals_of_an_exclusive_link_continue_after_a_failover(tmp_path):
    async def main():
        async with PairRig(tmp_path, site(is_shared=False)) as rig:
            await asyncio.sleep(3)
            rig.registers[2:5] = 20, 20, 100
            await asyncio.sleep(2)
            await act(rig, 1, "acknowledge")
            rig.registers[3] = 0
            await asyncio.sleep(7)
            await rig[1].kill()
            rig.registers[4] = 103
            await rig.until_active(2)
            await asyncio.sleep(3)
            assert value(rig, 2, "plc/made") == 103
            assert (alarm(rig, 2).is_active, alarm(rig, 2).is_acknowledged, alarm(rig, 2).quality) == (
                True,
                True,
                0,
            )
            assert (alarm(rig, 2, HOT).is_active, alarm(rig, 2, HOT).is_acknowledged) == (False, False)
            rig.registers[2] = 0
            await rig.until(lambda: not alarm(rig, 2).is_active, 2)

    run(main())


def test_users_and_dashboards_pass_directly_and_damage_does_not_spread(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:
            first, second = UserStore(rig[1].state), UserStore(rig[2].state)
            boards = [rig[member].state / FOLDER / "boiler.json" for member in (1, 2)]
            first.replace({"anna": (None, User(role="engineer", password="the-hash"))})
            second.add("ben", Role.VIEWER)
            boards[0].parent.mkdir(parents=True)
            boards[0].write_text(json.dumps({"name": "Boiler", "widgets": []}))
            await rig.until(lambda: first.read() == second.read() and boards[1].exists(), 5)
            await asyncio.sleep(1)
            holders = [
                path for path in tmp_path.rglob("*") if path.is_file() and b"the-hash" in path.read_bytes()
            ]
            assert sorted(holders) == [first.path, second.path]

            second.path.unlink()
            boards[1].write_text("{")
            await asyncio.sleep(5)
            assert first.read().keys() == second.read().keys() == {"anna", "ben"}
            assert json.loads(boards[0].read_text())["name"] == "Boiler"

            tokens = Tokens(rig[2].clock, rig[2].state)
            tokens.add("script", Role.ENGINEER, by="anna", ends_ns=None, owner="anna")
            await rig[2].kill()
            first.remove("anna")
            boards[0].unlink()
            second.add("cleo", Role.VIEWER)
            await rig[2].start()
            await rig.until(lambda: first.read().keys() == second.read().keys() == {"ben", "cleo"}, 20)
            await rig.until(lambda: list(boards[1].parent.glob("*.json")) == [boards[1]], 5)
            tokens.load()
            assert not tokens.by_name

    run(main())


def test_simultaneous_edits_keep_both_dashboards_and_report_the_replaced_user(tmp_path):
    async def main():
        async with PairRig(tmp_path) as rig:

            def edit(member, author, role):
                (folder := rig[member].state / FOLDER).mkdir(parents=True, exist_ok=True)
                board = {"name": "Boiler", "changed_by": author, "widgets": []}
                (folder / "boiler.json").write_text(json.dumps(board))
                users = UserStore(rig[member].state)
                users.replace({"dora": (users.read().get("dora"), User(role=role))})

            def authors(member):
                paths = (rig[member].state / FOLDER).glob("*.json")
                return sorted(json.loads(path.read_text())["changed_by"] for path in paths)

            def warnings():
                return str([rig.service(member).health().warnings for member in (1, 2)])

            edit(1, "anna", "viewer")
            await asyncio.sleep(3)
            assert "both gateways" not in warnings()
            edit(1, "ben", "operator")
            edit(2, "cleo", "engineer")
            await asyncio.sleep(7)
            assert authors(1) == authors(2) == ["ben", "cleo"]
            assert "is kept as Boiler (conflict " in warnings()
            assert "users: both gateways changed dora" in warnings()

    run(main())


def test_an_alarm_that_the_partner_gets_later_is_still_shelved(tmp_path):
    without_alarm = site()
    del without_alarm["devices"]["plc"]["tags"]["heat"]["alarm"]

    async def main():
        async with PairRig(tmp_path, lambda member: site() if member == 1 else without_alarm) as rig:
            await act(rig, 1, "shelve", HOT, for_ns=3600 * 10**9)
            await asyncio.sleep(3)
            assert alarm(rig, 2, HOT) is None
            assert (await rig[1].request("POST", "/v1/redundancy/sync")).status == 200
            await rig.until(lambda: alarm(rig, 2, HOT).shelved_until_ns is not None)

    run(main())
