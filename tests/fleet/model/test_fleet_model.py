"""The fleet converges after events in any order, and each invariant detects a planted fault."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from firmware_bridge.update_machine import UpdateMachine
from gateway.fleet.agent import decisions, observed
from gateway.fleet.agent.situation import Situation
from gateway.fleet.errors import FleetError
from gateway.fleet.installer import joint_check, steps
from gateway.fleet.server import overview
from gateway.fleet.server.storage.rollout_records import RolloutRecord
from tests.fleet.model.campaign import run_seed
from tests.support.seeds import seeds

pytestmark = [pytest.mark.slow, pytest.mark.simulation]


@seeds(3, of=200)
def test_fleet_converges(seed):
    run_seed(seed)


@pytest.mark.parametrize(
    "seed", [111, 119, 20869], ids=["recalled predecessor", "recall after confirmation", "spoilt rollback"]
)
def test_rare_order_of_events(seed):
    run_seed(seed)


def decide_without_when(machine, seen, now_s, decide=UpdateMachine.decide):
    return decide(machine, replace(seen, unmet=""), now_s)


# The last item is a seed that detects the fault. If the model changes, the following seeds are tried.
FAULTS = {
    "recall": (Situation, "is_recalled", lambda *_: False, "started after its recall", 0),
    "withdrawal": (
        RolloutRecord,
        "is_recalled",
        property(lambda record: record.state == "returning"),
        "no rollback|recall",
        0,
    ),
    "when": (UpdateMachine, "decide", decide_without_when, "against `when`", 0),
    "window": (steps, "is_open", lambda *_: True, "outside the window", 3),
    "alarm": (UpdateMachine, "_attention", lambda _: "", "raises no alarm", 6),
    "report": (observed, "_differs", lambda *_: False, "wrong report", 0),
    "prerequisite": (joint_check, "UpdatePostponedError", FleetError, "waiting counted as failing", 0),
    "pair": (decisions, "_companions", lambda *_: (), "not converged", 0),
    "attention": (overview, "_needs_operator", lambda _: False, "no attention", 0),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_planted_fault_is_detected(monkeypatch, fault):
    owner, name, replacement, law, first_seed = FAULTS[fault]
    monkeypatch.setattr(owner, name, replacement)
    with pytest.raises(AssertionError, match=rf"\A[^\n]*({law})"):  # noqa: PT012 - any of the seeds
        for seed in range(first_seed, first_seed + 200):
            run_seed(seed)
