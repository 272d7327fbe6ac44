"""Derives a gateway's fitness from its health model."""

from __future__ import annotations

from collections.abc import Iterator

from gateway.config.site import Site
from gateway.core.health.components import JOURNAL_NAME, ComponentKind, ComponentState
from gateway.features.redundancy.role.fitness import DEVICE, DISK, UPLINK, Fitness, Resource
from gateway.pipeline.status.model import HealthReport


def fitness_of(report: HealthReport, site: Site) -> Fitness:
    """Return the state of the devices, the uplinks and the disk."""
    by_state: dict[ComponentState, set[Resource]] = {state: set() for state in ComponentState}
    for resource, state in _states(report, site):
        by_state[state].add(resource)
    return Fitness(
        working=frozenset(by_state[ComponentState.OK] | by_state[ComponentState.DEGRADED]),
        failed=frozenset(by_state[ComponentState.DOWN]),
        untested=frozenset(by_state[ComponentState.STANDBY]),
    )


def _states(report: HealthReport, site: Site) -> Iterator[tuple[Resource, ComponentState]]:
    links = {}
    for verdict in report.verdicts:
        kind, name = verdict.facts.kind, verdict.facts.name
        if kind is ComponentKind.LINK:
            links[name] = verdict
        elif kind is ComponentKind.UPLINK:
            state = verdict.state
            if state is ComponentState.STARTING:  # it is reconnecting, or connects only to send
                state = ComponentState.DOWN if verdict.facts.pending else ComponentState.STANDBY
            yield (UPLINK, name), state
        elif kind is ComponentKind.JOURNAL and name == JOURNAL_NAME:
            yield (DISK, ""), ComponentState.DOWN if verdict.state.is_problem else verdict.state
    for name, device in site.devices.items():
        if (link := links.get(device.link or "")) is None:
            continue
        state = link.state
        if name in link.facts.outages and state not in {ComponentState.STANDBY, ComponentState.DOWN}:
            state = ComponentState.STARTING if link.facts.outages[name] is None else ComponentState.DOWN
        yield (DEVICE, name), state
