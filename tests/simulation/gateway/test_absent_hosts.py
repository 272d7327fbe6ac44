"""A Sparkplug host that has announced itself gets what it missed, with the default settings."""

from __future__ import annotations

import json
from collections import Counter
from dataclasses import replace

import pytest

from gateway.kit.sparkplug.wire.payload import DataType, Metric, Payload, encode_payload
from gateway.pipeline.delivery.listeners import LISTENERS_MAX
from tests.simulation.gateway import runner
from tests.simulation.gateway.parts.uplinks import Scada
from tests.simulation.gateway.peers.broker import BrokerConnection
from tests.simulation.gateway.story import Story
from tests.simulation.gateway.trace import Trace
from tests.simulation.gateway.world import World
from tests.support.declared_limits import reaches
from tests.support.virtual_time import run

pytestmark = [pytest.mark.simulation, pytest.mark.slow]

SITE = {"plc": {}, "scada": {}}


def story(steps):
    return runner.run(Story(1, SITE, tuple(steps.split(","))))


@pytest.mark.parametrize(
    "steps",
    [
        "scada host stops,wait 10",
        "scada host fails,wait 120",
        "scada host fails,wait 20",  # it is back before its will
        "scada host stops,wait 10,gateway restart,wait 10",
        "scada host fails,wait 10,gateway power_cut 5,wait 100",
        "scada host stops,wait 10,scada retune,wait 10",
        "scada host stops,wait 10,scada goes refuse,wait 10,scada host returns,wait 10",
        "scada host stops,wait 30,scada host returns,scada host fails,wait 100",
    ],
)
def test_the_host_gets_every_value(steps):
    trace, violations = story(f"wait 8,{steps},scada host returns,wait 5")
    assert violations == []
    assert any(arrival.is_historical for arrival in trace.arrivals)


def test_a_host_is_sent_only_its_last_silence_again():
    trace, violations = story("wait 8,scada host stops,scada host returns,wait 200,scada host stops,wait 40")
    assert violations == []
    *_, warning = (text for sample in trace.samples for text in sample.warnings if "absent" in text)
    repeated = [a for a in trace.arrivals if a.is_historical and a.at_s >= trace.healed_s]
    assert 40 + 115 < trace.healed_s - min(trace.values[a.number].made_s for a in repeated) < 40 + 120 + 15
    assert warning.endswith("run `gateway uplinks forget scada scada`")


def test_a_host_that_loses_power_with_its_broker_gets_every_value(monkeypatch):
    monkeypatch.setattr(Scada, "WILL_S", 10_000)  # the broker has stored the online STATE, but not the will
    steps = (
        "wait 8,scada host fails,scada goes refuse,wait 4,scada goes up,wait 200,scada host returns,wait 5"
    )
    assert story(steps)[1] == []


def test_a_backlog_that_overruns_the_host_is_sent_again_more_slowly(tmp_path, monkeypatch):
    """The broker drops a part of the first attempt, and the host notices the gap."""
    monkeypatch.setattr("gateway.uplink.sparkplug.hosts._BURST", 30)
    monkeypatch.setattr("gateway.uplink.sparkplug.hosts._RECORDS_PER_S", 10)
    monkeypatch.setattr("gateway.uplink.sparkplug.hosts._RETURN_S", 3)
    rebirth = Metric(name="Node Control/Rebirth", datatype=DataType.BOOLEAN, boolean_value=True)

    async def main():
        async with World(1, Trace(SITE), tmp_path) as world:
            await runner.start_parts(world)
            await world.start()
            for step in ("wait 8", "scada host stops", "wait 250", "scada host returns", "wait 2"):
                await runner.perform(world, step)
            scada = world.parts["scada"]
            scada.is_listening = False
            await runner.perform(world, "wait 3")
            scada.is_listening = True
            assert scada.publish("spBv1.0/plant/NCMD/gw", encode_payload(Payload(metrics=[rebirth])))
            await runner.perform(world, "wait 30")
            await world.stop()
            return world.trace

    trace = run(main())
    arrivals = [arrival for arrival in trace.arrivals if arrival.receiver == "scada"]
    assert {n for n, value in trace.values.items() if value.made_s < 290} <= {a.number for a in arrivals}
    per_second = Counter(int(a.at_s) for a in arrivals if a.is_historical and a.tag == "plc/a")
    assert (
        max(count for at_s, count in per_second.items() if at_s > 264) <= 6 < max(per_second.values()) <= 11
    )


def test_the_backlog_of_an_edited_rule_is_delivered_after_a_restart(tmp_path):
    async def main():
        async with World(1, Trace(SITE), tmp_path) as world:
            await runner.start_parts(world)
            await world.start()
            for step in ("wait 5", "scada goes refuse", "wait 20"):
                await runner.perform(world, step)
            world.trace.receivers["scada"] = replace(world.trace.receivers["scada"], tags=("plc/a",))
            for step in ("gateway reload", "gateway restart", "scada goes up", "wait 40"):
                await runner.perform(world, step)
            await world.stop()
            return world.trace

    trace = run(main())
    waited = {number for number, value in trace.values.items() if value.sent_s and 5 < value.sent_s[0] < 24}
    assert {trace.values[number].tag for number in waited} == {"plc/a", "plc/b"}
    assert waited <= {arrival.number for arrival in trace.arrivals if arrival.receiver == "scada"}
    assert not trace.samples[-1].warnings


@pytest.mark.parametrize("is_absent", [False, True])
def test_a_full_buffer_is_a_loss_only_for_an_absent_host(is_absent):
    steps = ("wait 8", *(["scada host stops"] * is_absent), "wait 60")
    trace, _ = runner.run(Story(1, SITE | {"scada": {"keep": 10}}, steps))
    assert (
        any("records dropped" in log.message and "(host scada)" in log.message for log in trace.logs)
        == is_absent
    )


def test_a_short_restart_of_the_host_raises_no_warning():
    trace, _ = story("wait 8,scada host stops,wait 20,scada host returns,wait 20")
    assert not any(sample.warnings for sample in trace.samples)


def test_a_retired_host_never_pauses_the_reading_and_can_be_forgotten(tmp_path):
    async def main():
        site = SITE | {"scada": {"full": "block", "keep": 30}}
        async with World(1, Trace(site), tmp_path) as world:
            await runner.start_parts(world)
            await world.start()
            for step in ("wait 8", "scada host stops", "wait 100"):
                await runner.perform(world, step)
            before = world.trace.samples[-1]
            unknown = (
                await world.machine.request("PUT", "/v1/uplinks/refused?do=forget&uplink=scada&host=other")
            ).json()
            await world.machine.request("PUT", "/v1/uplinks/refused?do=forget&uplink=scada&host=scada")
            for step in ("gateway restart", "wait 40"):
                await runner.perform(world, step)
            await world.stop()
            return before, unknown, world.trace

    before, unknown, trace = run(main())
    assert any("the host scada is absent" in warning for warning in before.warnings)
    assert any(104 < at_s < 108 for value in trace.values.values() for at_s in value.sent_s)
    assert "expected scada of scada" in str(unknown)
    assert not any("absent" in warning for warning in trace.samples[-1].warnings)


@reaches("gateway.pipeline.delivery.listeners.UNSEEN_KEEP_NS")
@pytest.mark.parametrize("keep_s", [86_400, 20])
def test_a_host_that_left_before_the_first_start_gets_its_values_or_a_listed_loss(
    tmp_path, monkeypatch, keep_s
):
    monkeypatch.setattr("gateway.pipeline.delivery.listeners.UNSEEN_KEEP_NS", keep_s * 10**9)

    async def main():
        async with World(1, Trace(SITE), tmp_path) as world:
            await runner.start_parts(world)
            scada = world.parts["scada"]
            scada.is_listening, scada.is_announced, scada._left_s = False, False, 0
            await world.start()
            for step in ("wait 40", "gateway restart", "wait 60"):
                await runner.perform(world, step)
            assert not any(sample.warnings for sample in world.trace.samples)
            for step in ("scada host returns", "wait 10", "scada host stops", "wait 5"):
                await runner.perform(world, step)
            losses = (await world.machine.request("GET", "/v1/losses")).json()["losses"]
            await runner.perform(world, "wait 35")
            await world.stop()
            return world.trace, losses

    trace, losses = run(main())
    arrived = {arrival.number for arrival in trace.arrivals if arrival.receiver == "scada"}
    missed = [v.sent_s[0] for n, v in trace.values.items() if v.sent_s and n not in arrived]
    last_missed_s = max([at_s for at_s in missed if at_s < 105], default=0)
    lost = len({at_s for at_s in missed if at_s < 105})
    assert [(loss["reason"], loss["records"]) for loss in losses] == [("too_old", lost)] * (keep_s < 100)
    assert last_missed_s < 1 if keep_s > 100 else 30 < last_missed_s < 85
    assert any("the host scada is absent" in warning for warning in trace.samples[-1].warnings)


@reaches("gateway.pipeline.delivery.listeners.LISTENERS_MAX")
def test_hosts_beyond_the_limit_are_logged_and_get_no_backlog(tmp_path):
    async def main():
        async with World(1, Trace(SITE), tmp_path) as world:
            await runner.start_parts(world)
            await world.start()
            for is_online in (True, False):
                await runner.perform(world, "wait 3")
                for number in range(LISTENERS_MAX):
                    state = json.dumps({"online": is_online, "timestamp": 1})
                    assert world.parts["scada"].publish(f"spBv1.0/STATE/h{number}", state.encode())
            await runner.perform(world, "wait 40")
            await world.stop()
            return world.trace

    trace = run(main())
    assert sum("is absent" in warning for warning in trace.samples[-1].warnings) == LISTENERS_MAX - 1
    assert any("too many Sparkplug hosts" in log.message and "host=h15" in log.message for log in trace.logs)


@pytest.mark.parametrize("denial", ["disconnect", "reject"])
def test_a_broker_that_denies_the_state_of_hosts_still_gets_verified_values(denial, monkeypatch):
    change_filters = BrokerConnection._change_filters

    def deny(connection, kind, body):
        if b"/STATE/" not in body:
            change_filters(connection, kind, body)
        elif denial == "disconnect":
            connection.writer.close()
        else:
            connection._send(0x90, body[:2] + b"\0\x87")

    monkeypatch.setattr(BrokerConnection, "_change_filters", deny)
    trace, violations = story("wait 40")
    assert violations == []
    state, remark = trace.samples[-1].components["uplink/scada"]
    assert (state, remark) == (
        "ok",
        "no values are kept for absent hosts, as the broker denies spBv1.0/STATE/+",
    )
    assert len(trace.noted("connection", "scada")) == 1 + (denial == "disconnect")
