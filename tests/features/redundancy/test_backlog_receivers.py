"""Notifications, records, shadows and a control centre's events leave a pair once."""

import asyncio
import copy
import json

import pytest

from gateway.features.redundancy.backlog import outbox
from tests.features.redundancy.centres import outstation, poll_events, receive_events, serving
from tests.features.redundancy.rig import PLC, SITE, PairRig
from tests.support import virtual_time
from tests.support.declared_limits import reaches

pytestmark = pytest.mark.slow

LEVEL, DONE, ACK = 2, 3, 4


def site_with(tags, **sections):
    site = copy.deepcopy(SITE) | sections
    site["devices"]["plc"]["tags"] |= tags
    return site


def scenario(folder, site, play):
    async def main():
        async with PairRig(folder, site) as rig:
            await asyncio.sleep(8)
            await play(rig)

    virtual_time.run(main())


def senders(rig, topic):
    return [message.member for message in rig.messages if message.topic == topic]


ALARMING = site_with(
    {"level": {"at": f"hr:{LEVEL}", "type": "uint16", "alarm": {"high": {"limit": 90, "priority": "high"}}}},
    notify={"to": {"board": {"mqtt": {"uplink": "cloud", "topic": "board/{gateway}"}, "match": "plc/level"}}},
    redundancy={"switch_after": "1h"},
)


def notifications(rig):
    messages = [(m.member, json.loads(m.payload)) for m in rig.messages if m.topic == "board/north"]
    return [(member, body["gateway"], entry["what"]) for member, body in messages for entry in body["alarms"]]


def test_a_failover_sends_only_the_undelivered_notification(tmp_path):
    async def play(rig):
        rig.registers[LEVEL] = 95
        await asyncio.sleep(10)
        rig.registers[LEVEL] = 0  # its message waits for a minute after the first
        await asyncio.sleep(8)
        await rig[1].kill()
        await asyncio.sleep(12)
        assert notifications(rig) == [(1, "north", "new"), (2, "north", "over")]

    scenario(tmp_path, ALARMING, play)


def test_the_standby_notifies_of_an_alarm_that_only_it_can_see(tmp_path):
    async def play(rig):
        rig.cut(1, PLC)
        rig.registers[LEVEL] = 95
        await rig.until(lambda: notifications(rig))
        assert notifications(rig) == [(2, "north-2", "new")]

    scenario(tmp_path, ALARMING, play)


def test_records_and_shadows_come_from_one_gateway(tmp_path):
    record = {"trigger": "plc/done", "on": "rise", "match": ["plc/count"]}
    site = site_with(
        {
            "done": {"at": f"hr:{DONE}", "type": "uint16"},
            "ack": {"at": f"hr:{ACK}", "type": "uint16", "write": {"max": 1}},
        },
        records=[record | {"name": "cycle", "acknowledge": "plc/ack"}, record | {"name": "free"}],
        publish=[{"uplink": "cloud", "match": ["cycle/*", "free/*"], "topic": "{device}"}],
        sync=[{"match": "plc/setpoint", "uplink": "cloud", "topic": "{gateway}/{device}/shadow"}],
    )

    async def play(rig):
        for level in (1, 0):
            rig.registers[DONE] = level
            await asyncio.sleep(4)
        assert set(senders(rig, "north/plc/shadow")) == {1}
        await rig[1].kill()
        rig.registers[DONE] = 1
        await asyncio.sleep(12)
        assert senders(rig, "cycle") == senders(rig, "free") == [1, 2]
        assert [(write.member, write.value) for write in rig.writes] == [(1, 1), (1, 0), (2, 1)]
        assert senders(rig, "north/plc/shadow")[-1] == 2

    scenario(tmp_path, site, play)


async def poll_and_disconnect(member, seconds):
    """Act as a DNP3 master that opens a new connection for each poll."""
    values = []
    for _ in range(2 * seconds):
        values += await poll_events(member, 0.25)
        await asyncio.sleep(0.5)
    return values


@pytest.mark.parametrize(
    ("site", "receive"),
    [
        (serving, receive_events),
        pytest.param(outstation, poll_events, marks=pytest.mark.long),
        (outstation, poll_and_disconnect),
    ],
)
def test_a_control_centre_gets_only_unconfirmed_events_from_the_other_gateway(tmp_path, site, receive):
    async def play(rig):
        seen = set()
        for member in (1, 2, 1):
            values = await receive(member, 14)
            assert len({value for value in seen.intersection(values) if value > 3}) <= 2, values
            assert values[-1] >= rig.registers[0] - 1
            seen.update(values)
            await asyncio.sleep(4)
        assert seen >= set(range(1, max(seen)))

    scenario(tmp_path, site, play)


@reaches("gateway.features.redundancy.backlog.outbox.SELECTED_VALUES_MAX")
def test_a_standby_warns_when_it_cannot_hand_over_its_selection(tmp_path, monkeypatch):
    monkeypatch.setattr(outbox, "SELECTED_VALUES_MAX", 1)

    async def play(rig):
        rig.cut(1, PLC)
        await receive_events(1, 10)
        assert "connect the client to this gateway" in str(rig.service(2).health().warnings)

    scenario(tmp_path, serving, play)
