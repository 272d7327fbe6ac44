"""A whole gateway expires the commands that its uplink has held, whatever the sender's clock shows."""

from __future__ import annotations

from dataclasses import replace

import pytest

from tests.simulation.gateway.oracle import laws
from tests.simulation.gateway.oracle.timeline import Timeline
from tests.simulation.gateway.oracle.transit import messages
from tests.simulation.gateway.runner import run
from tests.simulation.gateway.story import Story

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


def play(sender, steps):
    """Return the trace and the values written to the device. `SEND` in a step is a command of `sender`."""
    steps = f"wait 4; {steps}".replace("SEND ", f"commands send {sender} sp0=")
    site = {"plc": {}, sender: {}, "actuator": {}, "commands": {}}
    trace, violations = run(Story(1, site, tuple(steps.split("; "))))
    assert violations == []
    return trace, [note.data[1] for note in trace.noted("output")]


@pytest.mark.parametrize("offset_s", [-3600, 3600])
@pytest.mark.parametrize("sender", ["cloud", "scada"])
def test_only_the_held_command_expires_if_the_clock_of_its_sender_is_wrong(sender, offset_s):
    """After a cut, TCP's backoff can prolong the stall by as long again."""
    short, long = (f"{sender} goes silent; SEND {s}; wait {s}; {sender} goes up; wait {s}" for s in (5, 12))
    steps = f"commands clock {offset_s}; SEND 1; wait 1; {short}; {long}; SEND 2; wait 1"
    assert play(sender, steps)[1] == [1, 5, 2]


def test_a_fresh_time_overrules_the_silence():
    steps = "commands clock 0; cloud goes silent; SEND 1; wait 11; SEND 2; wait 1; cloud goes up; wait 4"
    trace, written = play("cloud", steps)
    outcomes = [response["outcome"] for _, response in messages(Timeline(trace), "ack")]
    assert (written, outcomes.count("expired")) == ([2], 1)


def test_the_oracle_notices_a_held_command():
    trace, _ = play("cloud", "cloud goes silent; SEND 1; wait 12; cloud goes up; wait 12; SEND 2; wait 1")
    [write] = trace.noted("output")
    violations = laws.check(replace(trace, notes=[*trace.notes, write._replace(data=("sp0", 1))]))
    assert "held command is executed" in [violation.kind for violation in violations]
