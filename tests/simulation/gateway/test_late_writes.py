"""A cut during a write: the simulated kernel resends it, and the gateway must prevent that in time."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from tests.simulation.gateway.machine import Machine
from tests.simulation.gateway.network import HOST
from tests.simulation.gateway.oracle import laws
from tests.simulation.gateway.parts.commands import flash_during_cut
from tests.simulation.gateway.runner import run
from tests.simulation.gateway.story import Story
from tests.support import virtual_time
from tests.support.seeds import sample

pytestmark = [pytest.mark.slow, pytest.mark.simulation]
SITE = {"plc": {}, "cloud": {}, "actuator": {}, "commands": {}}


def cut_during(command, ending):
    steps = ["wait 3.5", "actuator goes silent", f"commands send cloud {command}", "actuator pause 0.1"]
    return Story(
        1, SITE, (*steps, *ending.split("; "), "actuator goes up", "wait 9", "commands send cloud sp0=8")
    )


@pytest.mark.parametrize(
    "ending", ["wait 7", "gateway kill 7", "gateway restart 7", "actuator retune; wait 7"]
)
@pytest.mark.parametrize("command", ["sp0=7", "horn=1"])
def test_a_lost_write_is_not_resent_once_it_is_given_up(command, ending):
    trace, violations = run(cut_during(command, ending))
    assert violations == []
    assert trace.noted("departure")[0].at_s < trace.faults[0].from_s + 0.1, "the cut lost no write"


@pytest.mark.parametrize("interrupt", ["gateway kill 7", "gateway restart 7", "actuator retune"])
def test_the_lost_end_of_a_pulse_does_not_undo_a_later_command(interrupt):
    steps = flash_during_cut(interrupt, 0.3, 0.3, 1, 3).split("; ")
    trace, violations = run(Story(1, SITE, ("wait 3.5", *steps, "wait 9")))
    assert violations == []
    writes = trace.noted("output")
    assert [writes[0].data, *(write.data for write in writes[-2:])] == [("lamp", 1), ("lamp", 0), ("lamp", 1)]
    late = writes[-2]._replace(at_s=writes[-1].at_s + 5)
    notes = sorted([*trace.notes, late], key=lambda note: note.at_s)
    kinds = [violation.kind for violation in laws.check(replace(trace, notes=notes))]
    assert kinds == ["output does not end as last commanded"]


def test_a_write_survives_a_cut_that_is_shorter_than_its_timeout():
    trace, violations = run(cut_during("sp0=7", "actuator pause 0.2"))
    assert violations == []
    assert [note.data for note in trace.noted("output")] == [("sp0", 7), ("sp0", 8)]


@pytest.mark.parametrize(
    "ending", sample(["kill 1 20", "stop 1 20", "pause 1 20", "cut 1 members both 20", "switch 1"], every=2)
)
def test_a_lost_write_does_not_overrule_the_partner(ending):
    steps = ["pair cut 1 actuator both 10", "operator send broker 1 0", "wait 0.1", f"pair {ending}"]
    trace, violations = run(Story(0, {"pair": {}}, (*steps, "wait 6", "operator send broker 2 0.5")))
    assert violations == []
    assert {note.data.machine for note in trace.noted("departure")} == {1, 2}


def test_a_lost_heartbeat_does_not_arrive_late():
    steps = ("wait 0.8", "pair cut 1 actuator out 3", "wait 9")
    trace, violations = run(Story(0, {"pair": {"heartbeat": True}}, steps))
    assert violations == []
    assert any(note.data.age_s for note in trace.noted("departure")), "the cut lost no heartbeat"


def test_the_oracle_notices_a_late_write():
    trace, _ = run(cut_during("sp0=7", "wait 7"))
    lost, *_, newer = trace.noted("departure")
    assert (lost.data.word, newer.data.word) == (7, 8)
    for kind, before, change in (
        ("write leaves after it was given up", [], {"age_s": 3}),
        ("write leaves after it was given up", [], {"age_s": 0.2, "is_closed": True}),
        ("write leaves after a newer one", [newer], {"age_s": 0.2}),
    ):
        others = [note for note in trace.notes if note.kind != "departure"]
        late = lost._replace(data=lost.data._replace(**change))
        violations = laws.check(replace(trace, notes=[*others, lost, *before, late]))
        assert [violation.kind for violation in violations] == [kind]


@pytest.mark.parametrize(
    ("ending", "limit_s", "arrivals_s"),
    [
        ("close", None, [13]),
        ("kill", None, [13]),
        ("pause", None, [13]),
        ("power_cut", None, []),
        ("kill", 20, []),
        ("pause", 20, [13]),
        ("pause", 5, []),
    ],
)
def test_the_kernel_resends_with_backoff_unless_an_option_forbids_it(tmp_path, ending, limit_s, arrivals_s):
    async def main():
        machine, loop, arrivals = Machine(1, tmp_path), asyncio.get_running_loop(), []

        class Device(asyncio.Protocol):
            def data_received(self, data):
                arrivals.append(round(loop.time() - start_s))

        async def write():
            transport, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, HOST, 7)
            machine.network.set(7, "silent")
            if limit_s is not None:
                transport.get_extra_info("device_socket").limit(limit_s)
            transport.write(b"on")
            if ending == "close":
                transport.abort()

        await loop.create_server(Device, HOST, 7)
        machine.configure("{version: 1, gateway: {name: gw}}")
        await machine.start()
        start_s = loop.time()
        await machine.call(write)
        if ending == "pause":
            machine.pause()
        elif ending != "close":
            await getattr(machine, ending)()
        await asyncio.sleep(7)
        machine.network.set(7, "up")
        await asyncio.sleep(200)
        await machine.kill()
        return arrivals

    assert virtual_time.run(main()) == arrivals_s
