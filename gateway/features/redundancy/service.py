"""The service `redundancy`: runs the role and the parts, and reports their state."""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Iterator
from typing import Final, TypeVar

from gateway.api.ports import Ports
from gateway.cluster.embedded.service import EmbeddedMember
from gateway.cluster.embedded.shared_store import SharedStore
from gateway.cluster.service import ClusterMember
from gateway.config.site import Site
from gateway.core.bounded import QueueLevel
from gateway.core.clock import NS_PER_S
from gateway.core.errors import GatewayError
from gateway.core.formatting import first_few
from gateway.core.health.components import JOURNAL_NAME, Component, ComponentKind, ComponentState
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.pair.duty import Duty, OutputGate
from gateway.core.service import Service, ServiceHealth
from gateway.features.redundancy.backlog.notifications import NotificationExchange
from gateway.features.redundancy.backlog.part import Backlog
from gateway.features.redundancy.commands.part import PairCommands
from gateway.features.redundancy.config import PairSpec
from gateway.features.redundancy.configuration.part import ConfigurationPart
from gateway.features.redundancy.links import LinkHandover
from gateway.features.redundancy.partner import Partner
from gateway.features.redundancy.ports import Pair, PairPart
from gateway.features.redundancy.role.actions import RoleActions
from gateway.features.redundancy.role.fitness import DEVICE, DISK, UPLINK, Fitness, Resource, describe
from gateway.features.redundancy.role.place import Place
from gateway.features.redundancy.role.reachability import Reachability
from gateway.features.redundancy.role.runner import RoleRunner
from gateway.features.redundancy.role.servers import StandbyServers
from gateway.features.redundancy.sharing.part import StatePart
from gateway.features.redundancy.views import FORCE_WARNING, PairGateway, PairView, PairVoter
from gateway.pipeline.status.model import HealthReport
from gateway.pipeline.status.status import Status
from gateway.pipeline.views.source import ClusterView

PartT = TypeVar("PartT", bound=PairPart)
_FORCED: Final = f"the active role is forced: {FORCE_WARNING}"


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


def _voters(cluster: ClusterView, spec: PairSpec) -> Iterator[PairVoter]:
    for member in cluster.members:
        if member.number in spec.gateways:
            continue
        problem = ""
        if not member.is_connected:
            problem = member.trouble or f"no connection to {member.address}"
        elif member.role in {"learner", "outside"}:
            problem = "it has not finished joining"
        yield PairVoter(member=member.number, problem=problem)


class PairService(Service[PairSpec]):
    """One member's share of the pair. If it fails, the gate stays closed or the lease runs out."""

    def __init__(self, ports: Ports, spec: PairSpec) -> None:
        self._ports: Final = ports
        self._spec: Final = spec
        self._failing: set[tuple[ComponentKind, str]] = set()  # at the last sample
        gate, store = ports.host(OutputGate), SharedStore(self._cluster_member, ports.clock)
        partner = Partner(spec.partner, send=self._send, launch=ports.supervisor.launch)
        partner.is_too_old = self._is_partner_too_old
        self._reachability: Final = Reachability(ports.site, every_s=spec.switch_after_ns / NS_PER_S)
        self._runner: Final = RoleRunner(
            spec,
            gate=gate,
            store=store,
            partner=partner,
            clock=ports.clock,
            sample=self._sample,
        )
        self.pair: Final = Pair(
            spec=spec, ports=ports, gate=gate, store=store, partner=partner, role=self._runner
        )
        self.actions: Final = RoleActions(self.pair, self._runner)
        self._parts: Final = [] if spec.is_voter else create_parts(self.pair)
        if not spec.is_voter:
            self._parts.append(Place(self.pair, self._runner, self._cluster_member))
            self._parts.append(StandbyServers(self.pair, self._runner))
        self._runner.parts = self._parts
        self._tasks: Final = {f"role {name}": run for name, run in self._runner.tasks().items()} | {
            f"pair {part.name}": part.run for part in self._parts
        }
        self._tasks["role reachability"] = self._reachability.run

    def _sample(self) -> Fitness:
        report = self._ports.host(Status).model.report()
        failing = {(each.facts.kind, each.facts.name) for each in report.verdicts if each.state.is_problem}
        if failing - self._failing and (backlog := self.part(Backlog)) is not None:
            backlog.end_idling()  # the cause may be the disk, which the member notices only when it writes
        self._failing = failing
        sample = fitness_of(report, self._ports.site())
        is_standby = self.pair.gate.duty is Duty.STANDBY
        return self._reachability.complete(sample, self._runner.comparison.partner, is_standby=is_standby)

    def part(self, kind: type[PartT]) -> PartT | None:
        """Return the part of a class, or None on a member that only votes."""
        return next((part for part in self._parts if isinstance(part, kind)), None)

    def _cluster(self) -> EmbeddedMember | None:
        # its service starts later and stops earlier, but the member runs until the gateway exits
        return self._ports.service(EmbeddedMember, running_only=False)

    def _cluster_member(self) -> ClusterMember | None:
        return None if (cluster := self._cluster()) is None else cluster.running_member

    def _send(self, data: bytes) -> bool:
        return (member := self._cluster_member()) is not None and member.send_direct(self._spec.partner, data)

    def _is_partner_too_old(self) -> bool:
        member = self._cluster_member()
        return member is not None and member.memory.releases.is_too_old(self._spec.partner)

    async def start(self, section: PairSpec) -> None:
        """Start the role and the parts."""
        if not section.is_voter and (cluster := self._cluster()) is not None:
            cluster.on_direct = self.pair.partner.receive
        for name, run in self._tasks.items():
            self._ports.supervisor.spawn(name, run)

    async def reload(self, section: PairSpec) -> bool:
        """Adopt a new partner and `standby_servers`. Return False if another change needs a restart."""
        self._spec.standby_refuses = section.standby_refuses
        if (section.member, section.side) == (self._spec.member, self._spec.side):
            self._spec.gateways = section.gateways
            self.pair.partner.member = section.partner
        self._spec.has_local_keys = section.has_local_keys
        return section == self._spec

    async def stop(self) -> None:
        """Hand the role over, and stop the parts."""
        await self._runner.stop()
        await asyncio.gather(*map(self._ports.supervisor.stop, self._tasks))
        await asyncio.gather(*(part.stop() for part in self._parts))

    async def switch_role(self, to: int | None, *, by: str) -> None:
        """As `PairControl.switch_role`."""
        await self.actions.switch(to, by=by)

    async def force_role(self, *, by: str) -> None:
        """As `PairControl.force_role`."""
        await self.actions.force(by=by)

    def report_takeover(self) -> None:
        """As `TakeoverSigns.report_takeover`."""
        self._runner.report_takeover()

    async def copy_configuration(self, *, by: str) -> None:
        """As `PairControl.copy_configuration`."""
        if (part := self.part(ConfigurationPart)) is None:
            raise GatewayError("this member only votes: run the command on one of the two gateways")
        await part.overwrite_partner(by)

    def each_second(self) -> None:
        """Pass the call on to the parts."""
        for part in self._parts:
            part.each_second()

    def status(self) -> PairView:
        """Return the state of the pair."""
        spec, runner, now_ns = self._spec, self._runner, self._ports.clock.monotonic_ns()
        health, servers = self.health(), self.part(StandbyServers)
        cluster = self._cluster_view()
        voters = () if cluster is None else tuple(_voters(cluster, spec))
        missing = [
            f"member {voter.member} does not vote: {voter.problem}"
            for voter in voters
            if voter.problem and not runner.state.is_replaced
        ]
        return PairView(
            name=spec.name,
            member=spec.member,
            role=self.summary(),
            role_age_s=(now_ns - runner.changed_ns) // NS_PER_S,
            active=self.actions.active(),
            has_majority=runner.has_majority,
            is_forced=runner.is_forced,
            can_force=not runner.is_forced and not runner.state.force_error(now_ns),
            is_switching=runner.is_draining,
            handover_reason=runner.handover_reason,
            gateways=tuple(map(self._gateway, spec.gateways)),
            problems=(*health.reasons, *health.warnings, *missing),
            voters=voters,
            survives_failure=cluster is not None and self._survives_failure(cluster),
            closed_servers=() if servers is None else servers.closed(),
            parts={part.name: status for part in self._parts if (status := part.status()) is not None},
        )

    def _cluster_view(self) -> ClusterView | None:
        cluster = self._cluster()
        return None if cluster is None or cluster.running_member is None else cluster.view()

    def _survives_failure(self, cluster: ClusterView) -> bool:
        runner = self._runner
        if not cluster.spare_voters or not runner.has_majority:
            return False
        if self._spec.is_voter:
            return all(
                member.is_connected for member in cluster.members if member.number in self._spec.gateways
            )
        return runner.is_partner_ready and not runner.state.is_newcomer

    def _gateway(self, member: int) -> PairGateway:
        comparison = self._runner.comparison
        role, fitness = "active" if member == self.actions.active() else "unknown", None
        if member == self._spec.member:
            role, fitness = self.summary(), comparison.local
        elif (partner := self._runner.state.partner(self._ports.clock.monotonic_ns())) is not None:
            role, fitness = partner.duty.value, comparison.partner
        return PairGateway(
            member=member, role=role, faults=None if fitness is None else tuple(describe(fitness.failed))
        )

    def summary(self) -> str:
        """Return this member's role."""
        return "voter" if self._spec.is_voter else self.pair.gate.duty.value

    def health(self) -> ServiceHealth:
        """Return the findings of the role and of the parts."""
        parts = [part.health() for part in self._parts]
        reasons = tuple(text for health in parts for text in health.reasons)
        if self._runner.state.is_replaced:  # the warnings would advise reconnecting it
            return ServiceHealth(reasons=reasons)
        return ServiceHealth(
            reasons=reasons,
            warnings=(*self._warnings(), *(text for health in parts for text in health.warnings)),
            notices=tuple(text for health in parts for text in health.notices),
        )

    def _warnings(self) -> Iterator[str]:
        runner, partner = self._runner, f"gateway {self._spec.partner}"
        if self._spec.is_voter or not (runner.has_majority or runner.state.is_isolated):
            return
        if runner.is_forced:
            yield _FORCED
        elif runner.state.is_isolated and runner.state.is_newcomer:
            yield "no majority"
        elif runner.state.is_isolated:
            yield "no majority: this gateway does not write to devices, and receivers may get duplicates"
        if runner.failure:
            yield f"this gateway could not become active: {runner.failure}"
        if not runner.has_partner:
            yield f"no contact with {partner}"
        elif (fitness := runner.comparison.partner) and (
            lost := fitness.failed & runner.comparison.local.working
        ):
            yield f"{partner} has lost: {first_few(describe(lost), 3)}"

    def components(self) -> Iterator[Component]:
        """Yield the parts' components, and one for a forced role, so that it has an alarm of its own."""
        if self._runner.is_forced:
            yield Component(
                kind=ComponentKind.SERVICE,
                name="forced role",
                state=ComponentState.DEGRADED,
                reason=_FORCED,
                message=f"redundancy: {_FORCED}",
            )
        for part in self._parts:
            yield from part.components()

    def levels(self) -> Iterator[QueueLevel]:
        """Yield the depths of the parts' queues."""
        for part in self._parts:
            yield from part.levels()

    def metrics(self) -> Iterator[MetricFamily]:
        """Yield the metrics of the role and of the parts."""
        runner, gate = self._runner, self.pair.gate
        yield from role_families(
            is_active=gate.duty is Duty.ACTIVE,
            is_forced=runner.is_forced,
            has_majority=runner.has_majority,
            is_partner_ready=runner.state.is_partner_ready(self._ports.clock.monotonic_ns()),
            activations=gate.term,
        )
        for part in self._parts:
            yield from part.metrics()


def create(ports: Ports) -> PairService:
    """Create the service `redundancy`."""
    spec = ports.site().section(PairSpec)
    assert spec is not None
    return PairService(ports, copy.copy(spec))


def create_parts(pair: Pair) -> list[PairPart]:
    """Create the parts of one gateway."""
    backlog = Backlog(pair)
    return [
        backlog,
        NotificationExchange(pair),
        LinkHandover(pair),
        PairCommands(pair),
        StatePart(pair, on_totals=backlog.trust_totals),
        ConfigurationPart(pair),
    ]


def role_families(
    *,
    is_active: bool = False,
    is_forced: bool = False,
    has_majority: bool = False,
    is_partner_ready: bool = False,
    activations: int = 0,
) -> Iterator[MetricFamily]:
    """Yield the metrics of one gateway."""
    for name, text, value in (
        ("active", "1 while this gateway is the active one of its pair", is_active),
        ("forced", "1 while the active role is forced", is_forced),
        ("majority", "1 while this gateway reaches a majority", has_majority),
        ("partner_ready", "1 while the partner is reachable and has a majority", is_partner_ready),
    ):
        yield MetricFamily(
            name=f"gateway_redundancy_{name}", help=text, kind="gauge", samples=(MetricSample(value),)
        )
    yield MetricFamily(
        name="gateway_redundancy_activations_total",
        help="Times that this gateway has become active",
        kind="counter",
        samples=(MetricSample(activations),),
    )
