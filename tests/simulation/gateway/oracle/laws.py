"""The oracle: laws that every trace must obey. It imports nothing from the gateway or its drivers."""

from __future__ import annotations

from collections.abc import Iterator

from tests.simulation.gateway.oracle import (
    alarms,
    bridges,
    centres,
    changed_plant,
    changed_state,
    changed_values,
    commands,
    delivery,
    disabling,
    figures,
    health,
    held_commands,
    isolation,
    late_writes,
    order,
    over_protection,
    overrides,
    pair_figures,
    pair_outputs,
    pair_values,
    records,
    repetition,
    truth,
)
from tests.simulation.gateway.oracle.pair_facts import Facts
from tests.simulation.gateway.oracle.timeline import Timeline, Violation
from tests.simulation.gateway.trace import Trace

LAWS = (
    health.nothing_crashes,
    truth.values_are_genuine,
    truth.nothing_frozen_is_good,
    truth.sound_values_are_good,
    truth.readings_are_not_stale,
    truth.working_devices_are_alive,
    delivery.accepted_values_arrive,
    centres.centres_end_with_the_state,
    delivery.accounts_balance,
    delivery.losses_are_reported,
    delivery.history_is_complete,
    delivery.history_is_not_thinned,
    delivery.history_gives_way_sparingly,
    delivery.history_is_compacted,
    isolation.faults_delay_nothing_else,
    isolation.servers_respond,
    isolation.reconnects_back_off,
    health.faults_are_named,
    health.working_parts_are_healthy,
    health.everything_recovers,
    *repetition.LAWS,
    *order.LAWS,
    *commands.LAWS,
    held_commands.no_held_command_begins,
    late_writes.no_write_leaves_late,
    *overrides.LAWS,
    *bridges.LAWS,
    *figures.LAWS,
    *alarms.LAWS,
    *records.LAWS,
    *disabling.LAWS,
)
LAWS_OF_A_PAIR = (*pair_outputs.LAWS, late_writes.no_write_leaves_late, *pair_values.LAWS, *pair_figures.LAWS)
LAWS_OF_CHANGES = (
    health.nothing_crashes,
    *changed_values.LAWS,
    *changed_state.LAWS,
    late_writes.no_write_leaves_late,
    *changed_plant.LAWS,
    *over_protection.LAWS,
)


def check(trace: Trace) -> list[Violation]:
    """Return the first violation of each law."""
    return list(violations(trace))


def violations(trace: Trace) -> Iterator[Violation]:
    """Yield the first violation of each law. A law is checked only when its result is needed."""
    if "pair" in trace.site:
        index, laws = Facts(trace), LAWS_OF_A_PAIR
    else:
        index, laws = Timeline(trace), LAWS_OF_CHANGES if "engineer" in trace.site else LAWS
    return (violation for law in laws if (violation := next(iter(law(index)), None)))


def is_settled(trace: Trace) -> bool:
    """Return whether the site has recovered and delivered its backlogs, so that the story can end early."""
    timeline = Timeline(trace)
    if "engineer" in trace.site:
        final_laws = (
            changed_values.everything_recovers,
            changed_plant.receivers_have_the_current_state,
            over_protection.no_finding_remains,
            changed_values.waiting_values_arrive,
        )
        return not any(any(law(timeline)) for law in final_laws)
    return not any(health.everything_recovers(timeline)) and not any(
        delivery.accepted_values_arrive(timeline)
    )
