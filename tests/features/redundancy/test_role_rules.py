"""The rules of the role, without I/O."""

from __future__ import annotations

import pytest

from gateway.core.pair.duty import Duty
from gateway.features.redundancy.config import PairSpec
from gateway.features.redundancy.role.fitness import Comparison, Fitness
from gateway.features.redundancy.role.state import RoleState

S = 10**9
PLC, METER, RTU, RTU2 = (("device", name) for name in ("plc", "meter", "rtu", "rtu2"))
SCADA = ("uplink", "scada")
EXCLUSIVE = frozenset({RTU, RTU2, SCADA})
END = 2000


def moves(outages):
    """Return the seconds at which the role moves. An outage is (gateway, resource, from, to)."""
    sides, active, times = {1: Comparison(10 * S), 2: Comparison(10 * S)}, 1, []
    for now in range(0, END, 2):
        for member, side in sides.items():
            untested = frozenset() if member == active else EXCLUSIVE
            failed = frozenset(
                what for who, what, start, end in outages if who == member and start <= now < end
            )
            working = (EXCLUSIVE | {PLC, METER}) - failed - untested
            side.update(Fitness(working=working, failed=failed - untested, untested=untested), now * S)
            sides[3 - member].partner = side.local
            if side.decide(now * S, can_switch=member == active):
                active = 3 - member
                times.append(now)
    return times


CASES = {
    "a lost device": ([(1, PLC, 10, 500)], [20]),
    "short outages": ([(1, PLC, start, start + 8) for start in range(10, 200, 12)], []),
    "a common fault with a late recovery": ([(1, PLC, 10, 360), (2, PLC, 14, 300)], []),
    "a common fault without a recovery": ([(1, PLC, 10, END), (2, PLC, 14, 300)], [400]),
    "different faults": ([(1, PLC, 10, END), (2, METER, 10, END)], []),
    "no quick return": ([(1, PLC, 10, 24), (2, METER, 26, END)], [20, 80]),
    "one of two exclusive devices": ([(1, RTU, 10, END)], []),
    "all exclusive devices": ([(1, RTU, 10, END), (1, RTU2, 10, END)], [70]),
    "an untested common fault": ([(1, SCADA, 10, END), (2, SCADA, 10, END)], [70]),
    "the same, and later its own": (
        [(1, SCADA, 10, 200), (2, SCADA, 10, 200), (2, SCADA, 900, END)],
        [70, 960],
    ),
    "an old untested fault does not pin the role": ([(1, SCADA, 10, 200), (2, PLC, 1500, END)], [70, 1510]),
}


@pytest.mark.parametrize("case", CASES)
def test_faults_move_the_role(case):
    outages, expected = CASES[case]
    assert moves(outages) == expected


def state_of(member=1):
    return RoleState(
        PairSpec(name="north", gateways=(1, 2), member=member, lease_ns=5 * S, switch_after_ns=S)
    )


def active_state(member=1, revision=7):
    state = state_of(member)
    state.on_majority()
    state.on_acquired(revision, requested_ns=0)
    state.on_prepared(state.attempt)
    return state


def test_a_lease_counts_from_the_request_and_a_lapse_needs_a_new_preparation():
    state = active_state()
    state.on_renewed(4 * S, requested_ns=S)
    assert (state.duty(5.4 * S), state.duty(5.5 * S)) == (Duty.ACTIVE, Duty.ISOLATED_LAST_ACTIVE)
    earlier = state.attempt
    state.on_renewed(6 * S, requested_ns=5 * S)
    state.on_prepared(earlier)
    assert state.duty(6 * S) is Duty.ISOLATED_LAST_ACTIVE
    state.on_prepared(state.attempt)
    assert state.duty(6 * S) is Duty.ACTIVE


@pytest.mark.parametrize(("revision", "duty"), [(3, Duty.ISOLATED_LAST_ACTIVE), (9, Duty.STANDBY)])
def test_only_a_later_claim_is_a_sign_of_a_takeover(revision, duty):
    state = active_state()
    state.on_heartbeat(active_state(2, revision).heartbeat(0))
    assert state.duty(6 * S) is duty


@pytest.mark.parametrize("contact", [RoleState.on_majority, lambda state: state.on_contact(9 * S)])
def test_any_contact_ends_a_forced_role(contact):
    state = state_of()
    state.on_store_failure(0)
    assert "still trying" in state.force_error(0)
    state.on_store_failure(4 * S)
    assert not state.force_error(4 * S)
    state.force(0)
    state.on_prepared(state.attempt)
    assert state.duty(9 * S) is Duty.ACTIVE
    contact(state)
    assert state.duty(9 * S) is Duty.ISOLATED_LAST_ACTIVE
