"""One gateway of a pair is in command. It executes each command at most once, and obeys inhibits."""

from __future__ import annotations

import math
from collections.abc import Iterator
from itertools import pairwise

from tests.simulation.gateway.oracle.pair_facts import ABSENCES, FAULTS, PARTITIONS, Facts, Request
from tests.simulation.gateway.oracle.timeline import Violation

HELD_S = 15  # for which a gateway holds a message
CONTACT_S = 5  # for the members to connect and hand their ids over
RECOVERY_S = 30  # of connections, after a fault


def _writes(facts: Facts) -> list[Request]:
    return [request for request in facts.requests if request.output in {"setpoint", "valve"}]


def one_gateway_writes(facts: Facts) -> Iterator[Violation]:
    """Only the gateway that took over last starts a request, and its partner could not have done so."""
    for request in facts.requests:
        latest = [role.member for role in facts.takeovers if role.at_s <= request.at_s + 1e-6][-1:]
        if len(request.in_command) > 1:
            yield Violation("two gateways are in command", str(request))
        elif not latest == list(request.in_command) == [request.member]:
            yield Violation(f"request without the role: {request.output}", str(request))


def _could_know(facts: Facts, first: Request, second: Request) -> bool:
    """Return whether the id of a write could reach the gateway of a later one.

    Two majorities always have a member in common. A forced gateway depends on contact with its partner.
    """
    if first.member == second.member or not (first.is_forced or second.is_forced):
        return True
    obstacles = [
        upset
        for upset in facts.upsets(ABSENCES | PARTITIONS | {"disk"}, 0, second.at_s)
        if upset.member != 3 or upset.kind in PARTITIONS
    ]
    return any(
        first.at_s < end_s <= second.at_s
        and not any(upset.from_s < end_s and end_s - CONTACT_S < upset.to_s - 1e-6 for upset in obstacles)
        for end_s in (first.at_s + 0.1, *(upset.to_s + CONTACT_S for upset in obstacles))
    )


def commands_run_once(facts: Facts) -> Iterator[Violation]:
    """No command is written twice, unless no message could have carried its id to the second gateway."""
    commands = {(command.output, command.value) for command in facts.all("command")}
    first: dict[int, Request] = {}
    for write in _writes(facts):
        if (write.output, write.value) not in commands:
            yield Violation("write without a command", str(write))
        earlier = first.get(write.value)
        if earlier and _could_know(facts, earlier, write):
            yield Violation("command executed twice", f"{earlier} and {write}")
        first[write.value] = write


def the_bridge_follows(facts: Facts) -> Iterator[Violation]:
    """It writes only counts that its gateway has read. If nothing holds it up, it writes each one once."""
    read_s = {(r.member, r.value): r.at_s for r in reversed(facts.readings) if r.device == "meter"}
    writes = [write for write in facts.requests if write.output == "follower"]
    for write in writes:
        if write.at_s < read_s.get((write.member, write.value), math.inf):
            yield Violation("bridged value was never read", str(write))
    if "write_s" in facts.trace.site["pair"] or any(i.output == "follower" for i in facts.all("inhibit")):
        return
    for before, write in pairwise(writes):
        if write.value != before.value + 1 and facts.is_undisturbed(before.at_s, write.at_s):
            yield Violation("bridge skips or repeats a count", f"{write} after {before}")


def replies_are_true(facts: Facts) -> Iterator[Violation]:
    """A command that is reported as sent was written. One that was sent once and rejected was not."""
    written = {f"c{write.value}" for write in _writes(facts)}
    copies = [command.id for command in facts.all("command") for _ in range(1 + (command.route == "both"))]
    for identity, outcome, reason in facts.all("reply"):
        if outcome in {"sent", "confirmed"} and identity in copies and identity not in written:
            yield Violation("success without a write", identity)
        if outcome in {"rejected", "expired"} and copies.count(identity) == 1 and identity in written:
            yield Violation("rejected command is written", f"{identity}: {reason}")


def inhibits_hold(facts: Facts) -> Iterator[Violation]:
    """Until a release is requested, an inhibit holds on its gateway, and once confirmed on both.

    A forced partner may lack any inhibit.
    """
    for inhibit in facts.all("inhibit"):
        releases = [
            r for r in facts.all("release") if r.output == inhibit.output and r.to_s >= inhibit.from_s
        ]
        until_s = min((release.from_s for release in releases), default=math.inf)
        for write in facts.requests if inhibit.status == 200 else ():
            if write.output != inhibit.output or not inhibit.to_s < write.at_s < until_s:
                continue
            if write.member == inhibit.member:
                yield Violation("write against a local inhibit", f"{write} after {inhibit}")
            elif inhibit.is_confirmed and not write.is_forced:
                yield Violation("write against a confirmed inhibit", f"{write} after {inhibit}")


def inhibits_merge(facts: Facts) -> Iterator[Violation]:
    """In the end, an unconfirmed inhibit holds on both gateways too."""
    written = {write.output for write in facts.requests if write.at_s > facts.end_s - 1.01}
    for inhibit in facts.all("inhibit"):
        is_released = any(
            r.output == inhibit.output and r.to_s >= inhibit.from_s for r in facts.all("release")
        )
        if inhibit.status == 200 and not is_released and inhibit.output in written:
            yield Violation("inhibit never reaches the partner", str(inhibit))


def commands_are_not_lost(facts: Facts) -> Iterator[Violation]:
    """Without a fault, each message is executed, also during a switch. A slow device may expire some."""
    written = {write.value for write in _writes(facts)}
    for command in () if "write_s" in facts.trace.site["pair"] else facts.all("command"):
        is_owed = command.route != "both" and command.output == "setpoint"
        if (
            is_owed
            and command.value not in written
            and not facts.upsets(FAULTS | {"edit"}, 0, command.at_s + HELD_S)
        ):
            yield Violation("command lost without a fault", str(command))


def the_role_moves_for_a_reason(facts: Facts) -> Iterator[Violation]:
    for role in facts.takeovers:
        if role.at_s > facts.ready_s and not facts.upsets(
            FAULTS | {"switch"}, role.at_s - RECOVERY_S, role.at_s
        ):
            yield Violation("role moves without a cause", str(role))


def the_pair_recovers(facts: Facts) -> Iterator[Violation]:
    if (duties := facts.all("duties")[-1]) != ["active", "standby"]:
        yield Violation("roles do not recover", str(duties))
    if not {command.value for command in facts.all("command")[-2:]} & {
        write.value for write in _writes(facts)
    }:
        yield Violation("commands do not recover", str(facts.all("reply")[-2:]))


def nothing_crashes(facts: Facts) -> Iterator[Violation]:
    for log in facts.trace.logs:
        if log.traceback:
            yield Violation(f"traceback: {log.message[3:40]}", f"at {log.at_s:.1f} s: {log.traceback}")


EVENTUAL = (the_pair_recovers, inhibits_merge, commands_are_not_lost)
LAWS = (
    nothing_crashes,
    one_gateway_writes,
    commands_run_once,
    the_bridge_follows,
    replies_are_true,
    inhibits_hold,
    the_role_moves_for_a_reason,
    *EVENTUAL,
)
