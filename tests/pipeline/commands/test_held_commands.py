"""The age of a command that the gateway's own connection may have held."""

import pytest

from gateway.config.section_models.commands import CommandPolicy
from gateway.core.command import AgeProof, Arrival, Outcome, Policy
from tests.pipeline.commands.gatekeeper_rig import SECOND, WALL, GatekeeperRig
from tests.support.declared_limits import reaches

HOUR = 3600 * SECOND
NEVER = Policy(accepts_held=True)


def live(ttl_s):
    return Policy(ttl_ns=ttl_s * SECOND, age_proof=AgeProof.LIVE_DELIVERY)


@reaches("gateway.pipeline.commands.checks.HELD_NS_MAX")
@pytest.mark.parametrize(
    ("held_s", "issued_ns", "policy", "is_executed"),
    [
        (10, None, Policy(), True),
        (11, None, Policy(), False),
        (28, WALL - 28 * SECOND, Policy(), False),
        (28, WALL - SECOND, Policy(), True),  # a fresh time overrules the silence
        (28, WALL + HOUR, Policy(), False),
        (0, WALL - HOUR, Policy(), True),  # a wrong clock rejects nothing
        (0, WALL + HOUR, Policy(), True),
        (600, None, NEVER, True),
        (28, WALL - 28 * SECOND, Policy(ttl_ns=60 * SECOND), True),
        (28, None, live(60), True),
        (61, None, live(60), False),
        (8, None, live(6), False),
        (3, None, live(1), True),  # the silence between two pings
    ],
)
def test_only_a_stall_beyond_the_limit_expires_a_command(held_s, issued_ns, policy, is_executed):
    rig = GatekeeperRig()
    arrival = Arrival(held_ns=held_s * SECOND, expiry_ns=SECOND)
    result = rig.do(rig.command(issued_ns=issued_ns), arrival=arrival, policy=policy)
    assert result.outcome is (Outcome.VERIFIED if is_executed else Outcome.EXPIRED)
    assert bool(rig.route.seen) == is_executed
    assert bool(rig.gatekeeper.failures.warnings()) != is_executed


def test_a_clock_that_is_not_synchronised_proves_no_command_fresh():
    rig = GatekeeperRig()
    rig.clock.synchronised = False
    assert (
        rig.do(rig.command(issued_ns=WALL), arrival=Arrival(held_ns=28 * SECOND)).outcome is Outcome.EXPIRED
    )


def test_health_names_the_stalled_uplink_for_a_minute():
    rig = GatekeeperRig()
    result = rig.do(rig.command(), arrival=Arrival(held_ns=28 * SECOND))
    assert "may have held the command for 28 s" in result.reason
    rig.clock.now_ns += 59 * SECOND
    assert rig.gatekeeper.failures.warnings() == (
        "commands have expired, because the connection of uplink cloud stalled",
    )
    rig.clock.now_ns += SECOND
    assert not rig.gatekeeper.failures.warnings()


@pytest.mark.parametrize("ttl", ["0s", "50ms", "2h"])
def test_a_ttl_out_of_range_names_never(ttl):
    with pytest.raises(ValueError, match="from 100ms to 1h, or never"):
        CommandPolicy.model_validate({"ttl": ttl})
