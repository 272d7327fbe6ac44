"""Starts and stops uplinks, and keeps unchanged ones running across reloads."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain
from typing import TYPE_CHECKING, Any, Final

from gateway.api.ports import Ports
from gateway.api.topics import FeatureTopics, UplinkTopics
from gateway.config.plugins.packages import describe_missing
from gateway.config.referenced_files import Connection
from gateway.config.site import Site, UplinkSpec
from gateway.core.alarms import RepeatsAlarms, ReportedAlarms
from gateway.core.bounded import QueueLevel
from gateway.core.contracts.abilities import implements
from gateway.core.errors import LinkError, StorageError
from gateway.core.health.accounting import DropReason, ReceiverKind
from gateway.core.health.components import Component
from gateway.core.health.metrics import MetricFamily
from gateway.core.pair.duty import Output, OutputGate
from gateway.core.pair.pair_identity import TakeoverSigns
from gateway.core.point import Layout
from gateway.core.probation import Probation
from gateway.core.samples import MEMORY_SEQ_MIN, UNSTORED_SEQ_MIN
from gateway.core.service import ServiceHealth
from gateway.pipeline.commands.dispatcher import CommandDispatcher
from gateway.pipeline.commands.topic_diverter import TopicDiverter
from gateway.pipeline.delivery.budgets import Budgets
from gateway.pipeline.delivery.current_state import CurrentState
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.delivery.rejected_stores import RejectedStores
from gateway.pipeline.delivery.sending_policy import SendingPolicy
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.flow.outboxes.outbox import Position
from gateway.pipeline.flow.service import FlowService
from gateway.pipeline.flow.uplink import (
    CompiledUplink,
    HasSession,
    RetainsMessages,
    TakesDocuments,
    Uplink,
    UplinkCommands,
    UplinkFeed,
    UplinkPorts,
)
from gateway.pipeline.plan.compiled import CompiledSite
from gateway.pipeline.plan.uplink_plugins import is_shipped
from gateway.pipeline.views.network_links import LineList
from gateway.pipeline.views.source import UplinkStatus
from gateway.runtime.connections.running_uplink import RunningUplink
from gateway.runtime.connections.third_party_uplinks import FailedUplink, GuardedUplink
from gateway.runtime.connections.uplink_reports import UplinkReports

if TYPE_CHECKING:  # imported lazily, because it is rarely needed
    from gateway.pipeline.delivery.rejected_requests import RejectedRequestHandler
    from gateway.runtime.connections.paired_uplink import PairedUplink

_log = logging.getLogger("gateway.uplink")

DRAIN_S: Final = 1.8  # time allowed at shutdown for peers to acknowledge messages in flight
STOP_S: Final = 1.2  # stop timeout of each uplink, after draining
POLL_INTERVAL_S: Final = 0.01  # polling interval while draining


class Uplinks(FlowService[CompiledSite]):
    """Manages all uplinks of a running gateway."""

    def __init__(
        self,
        ports: Ports,
        *,
        committed: Callable[[], Position],
        is_settled: Callable[[], bool],
        stop_reason: Callable[[], str] = lambda: "",
    ) -> None:
        """`committed()` returns the journal position known to be on disk.

        `is_settled()` returns whether all commands and commits have completed during shutdown.
        `stop_reason()` returns the failure because of which the gateway stops, or an empty string.
        """
        clock, filesystem, state = ports.clock, ports.filesystem, ports.state
        supervisor, run_in_thread = ports.supervisor, ports.run_in_thread
        hub, deliveries = ports.host(Hub), ports.host(Deliveries)
        self._ports: Final = ports
        self._supervisor: Final = supervisor
        self._clock: Final = clock
        self._deliveries: Final = deliveries
        self._hub: Final = hub
        self._current_state: Final = CurrentState(deliveries, hub)
        self._committed: Final = committed
        self._is_settled: Final = is_settled
        self._stop_reason: Final = stop_reason
        self._is_stopping = False
        self._topic_errors: Sequence[str] = ()
        self._site: Site
        self._running: Final[dict[str, RunningUplink]] = {}
        self._count = 0
        self._refused: Final = RejectedStores(
            clock=clock,
            hub=hub,
            deliveries=deliveries,
            filesystem=filesystem,
            state=state,
            launch=supervisor.launch,
            run_in_thread=run_in_thread,
            is_on_probation=lambda: self._probation.is_active,
        )
        self._policy: Final = SendingPolicy(
            clock=clock,
            hub=hub,
            deliveries=deliveries,
            budgets=Budgets(
                clock=clock,
                filesystem=filesystem,
                state=state,
                run_in_thread=run_in_thread,
                launch=supervisor.launch,
                alarms=partial(ports.service, ReportedAlarms, running_only=False),
            ),
        )
        self._reports: Final = UplinkReports(
            self._running,
            clock=clock,
            deliveries=deliveries,
            refused=self._refused,
            policy=self._policy,
            is_standby=lambda: self._is_standby,
        )
        self._probation: Final = ports.host(Probation)
        self._probation.on_end(self._on_confirmed)

    # Life cycle

    async def start(self, section: CompiledSite) -> None:
        """Start the uplinks that are not running yet, and connect all uplinks to the current rules."""
        self._site = section.site
        self._current_state.follow_configuration()
        consumers = self._deliveries.consumers
        await self._policy.budgets.set_site(section.site, consumers.key)
        self._refused.kinds.update({name: spec.model.kind for name, spec in section.site.uplinks.items()})
        await self._refused.set_uplinks(section.site.uplinks, consumers.assignment)
        layouts, topics = section.layouts, FeatureTopics(section.site)
        self._topic_errors = topics.errors
        for name, spec in section.site.uplinks.items():
            running = self._running.get(name)
            if running is None:
                parts = section.uplinks[name]
                self._count += 1
                create: Callable[[], Uplink] = partial(self._create_uplink, spec, parts, topics.on(name))
                if (stopped := section.stopped.get(Connection("uplink", name))) is not None:
                    create = partial(FailedUplink, stopped.reason, is_rejected=False)
                paired = self._pair_uplink(spec, parts, create)
                running = RunningUplink(
                    spec,
                    parts,
                    paired or create(),
                    self._count,
                    paired=paired,
                    is_stopped=stopped is not None,
                )
                self._running[name] = running
                running.delivered_ns = self._clock.monotonic_ns()
                running.uplink.connect(self._build_feed(name, layouts))
                self._supervisor.spawn(running.task, running.uplink.run)
            else:
                running.uplink.connect(self._build_feed(name, layouts))
                self._running[name] = self._running.pop(name)  # reinsert to keep the configuration's order
            self._deliveries.attach(name, running.uplink.wake)
            self._refused.attach(name, running.uplink.wake)
            self._policy.update(name, running.uplink.report())
        self._policy.on_reload()

    def _pair_uplink(
        self, spec: UplinkSpec, parts: CompiledUplink, create: Callable[[], Uplink]
    ) -> PairedUplink | None:
        if (pair := self._site.pair) is None:
            return None
        from gateway.runtime.connections.paired_uplink import PairedUplink

        needs = None if is_shipped(spec.kind) else Output.PUBLISH
        if isinstance(parts, HasSession):
            needs = Output.SESSION if parts.is_exclusive() else None

        def reset() -> None:
            self._refused.by_uplink[spec.name].detach()
            self._refused.attach(spec.name, uplink.wake)

        needs = Output.SESSION if pair.side is None else needs
        on_lost = partial(
            self._deliveries.ledger.losses.add, ReceiverKind.UPLINK, spec.name, DropReason.INTERRUPTED
        )
        uplink = PairedUplink(
            create, gate=self._ports.host(OutputGate), needs=needs, reset=reset, on_lost=on_lost
        )
        return uplink

    @property
    def _is_standby(self) -> bool:
        return self._site.pair is not None and not self._ports.host(OutputGate).allows(Output.PUBLISH)

    def _report_takeover(self) -> None:
        for service in self._ports.services(TakeoverSigns):
            service.report_takeover()

    def _on_confirmed(self) -> None:
        """Apply lower limits to the rejected messages, and let the uplinks clear old topics."""
        for name, running in self._running.items():
            self._refused.attach(name, running.uplink.wake)
            running.uplink.wake()

    async def release(self, section: CompiledSite) -> int:
        """Stop the uplinks that the new configuration removes or changes, and return their number."""
        changed = [
            name
            for name, running in self._running.items()
            if name not in section.uplinks
            or running.is_stopped
            or section.uplinks[name].made_from != running.parts.made_from
        ]
        for name in changed:
            await self._supervisor.stop(self._running.pop(name).task)
            self._deliveries.detach(name)
            self._refused.by_uplink[name].detach()
        self._policy.keep(section.uplinks)
        return len(changed)

    async def reload(self, section: CompiledSite) -> bool:
        """Apply a new configuration in the same way as `start`. Never needs a restart."""
        await self.start(section)
        return True

    async def stop(self) -> None:
        """Give peers a short time to acknowledge messages in flight, then stop all uplinks concurrently."""
        self._is_stopping = True
        clock_s = asyncio.get_running_loop().time
        deadline_s = clock_s() + DRAIN_S
        # the condition depends on many components
        while clock_s() < deadline_s and not (self._are_drained() and self._is_settled()):  # noqa: ASYNC110
            await asyncio.sleep(POLL_INTERVAL_S)
        await self._policy.budgets.save()
        tasks = [running.task for running in self._running.values()]
        await asyncio.gather(*[self._supervisor.stop(task, timeout_s=STOP_S) for task in tasks])
        for store in self._refused.by_uplink.values():
            await store.close()

    def connection(self, uplink: str) -> int:
        """Return a number that identifies an uplink's current connection, or 0 if it may not be used."""
        running = self._running.get(uplink)
        report = None if running is None else running.uplink.report()
        if running is None or report is None or not report.is_up or self._is_standby:
            return 0
        turn = 0 if running.paired is None else running.paired.generation + self._ports.host(OutputGate).term
        return turn << 64 | running.number << 32 | report.connects

    def command_connection(self, uplink: str) -> int:
        """As `UplinkMessages.command_connection`."""
        running = self._running.get(uplink)
        if running is None or not (report := running.uplink.report()).is_up:
            return 0
        generation = 0 if running.paired is None else running.paired.generation
        return generation << 64 | running.number << 32 | report.connects

    async def publish(
        self, uplink: str, topic: bytes, payload: bytes, *, is_urgent: bool = False
    ) -> str | None:
        """Publish one message on an uplink. Implements `UplinkMessages.publish`."""
        running = self._running.get(uplink)
        if self._is_stopping or running is None or not implements(running.uplink, TakesDocuments):
            raise LinkError(f"uplink {uplink} is not running")
        if self._policy.is_used_up(uplink) and not is_urgent:
            raise LinkError(self._policy.reason(uplink))
        return await running.uplink.publish_document(topic, payload)

    async def publish_retained(self, uplink: str, topic: bytes, payload: bytes) -> str | None:
        """As `UplinkMessages.publish_retained`."""
        running = None if self._is_stopping or self._is_standby else self._running.get(uplink)
        if running is None or not implements(running.uplink, RetainsMessages):
            raise LinkError(f"uplink {uplink} is not running")
        return await running.uplink.publish_retained(topic, payload)

    def _receiver_may_be_empty(self, uplink: str) -> None:
        self._current_state.receiver_may_be_empty(uplink)
        if (alarms := self._ports.service(RepeatsAlarms, running_only=False)) is not None:
            alarms.receiver_may_be_empty(uplink)

    async def _accept_document(self, uplink: str, topic: bytes, payload: bytes) -> None:
        from gateway.core.contracts.document_transport import UplinkIntakes

        intakes = self._ports.service(UplinkIntakes)
        if intakes is None:
            raise StorageError("documents are not being accepted at the moment")
        file_name = topic.decode(errors="replace").replace("/", "-")
        await intakes.intake_of(uplink).accept(payload, file_name=file_name)

    def _are_drained(self) -> bool:
        """Return whether every connected peer has acknowledged all data queued for it."""
        for name, running in self._running.items():
            boxes = [box for box in chain.from_iterable(self._deliveries.lanes_of(name)) if not box.is_paused]
            if running.uplink.report().is_up and not (
                running.uplink.is_idle
                and (self._is_standby or not any(box.window or box.has_backlog for box in boxes))
            ):
                return False
        return True

    def _create_uplink(
        self, spec: UplinkSpec, parts: CompiledUplink, topics: Sequence[UplinkTopics]
    ) -> Uplink:
        name = spec.name
        ports = UplinkPorts(
            clock=self._clock,
            launch=self._supervisor.launch,
            run_in_thread=self._ports.run_in_thread,
            filesystem=self._ports.filesystem,
            state=self._ports.state,
            commands=self._command_service(topics),
            image=lambda: self._hub.image,
            position=lambda: self._hub.position,
            status=partial(self._birth_status, name),
            caught_up=partial(self._deliveries.caught_up, name),
            tell_again=partial(self._deliveries.republish_for_home_assistant, name),
            receiver_may_be_empty=partial(self._receiver_may_be_empty, name),
            has_retained_events=partial(self._current_state.has_retained_events, name),
            restore_events=partial(self._current_state.restore_events, name),
            unrestorable_streams=partial(self._current_state.unrestorable_streams, name),
            accept_document=partial(self._accept_document, name),
            refused=self._refused.by_uplink[name],
            listeners=self._deliveries.listeners.of(self._deliveries.consumers.key(name)),
            counts=self._deliveries.ledger.counts,
            key=self._deliveries.consumers.key(name),
            gate=None if self._site.pair is None else self._ports.host(OutputGate),
            report_takeover=self._report_takeover,
            # A standby must not clear topics either, because its partner may still use them.
            is_on_probation=lambda: self._probation.is_active or self._is_standby,
        )
        try:
            uplink: object = parts.make_uplink(ports)
            if not isinstance(uplink, Uplink):
                raise TypeError(f"found {type(uplink).__name__}, which {describe_missing(uplink, Uplink)}")
            return uplink if is_shipped(spec.kind) else GuardedUplink(uplink, spec)
        # one failing uplink must not stop the others; the traceback is logged
        except Exception as error:  # noqa: BLE001
            _log.exception("cannot create uplink", extra={"uplink": name, "kind": spec.kind})
            return FailedUplink(f"uplink kind {spec.kind} failed: {type(error).__name__}: {error}")

    def _command_service(self, topics: Sequence[UplinkTopics]) -> UplinkCommands:
        """Return the command service of one uplink, which passes these topics on to features."""
        commands: UplinkCommands = self._ports.host(CommandDispatcher)
        for entry in topics:
            try:
                receive = entry.receiver(self._ports)
            except Exception as error:  # noqa: BLE001 - values must still be delivered
                _log.exception(
                    "cannot set up a feature's topic subscriptions", extra={"uplink": entry.uplink}
                )
                reason = f"cannot subscribe to {', '.join(entry.filters)}: {type(error).__name__}: {error}"
                self._topic_errors = (*self._topic_errors, reason)
            else:
                filters = list(entry.filters.items())
                commands = TopicDiverter(
                    commands, receive, entry.topics or entry.filters, filters, entry.prefixes
                )
        return commands

    def _build_feed(self, name: str, layouts: Sequence[Layout]) -> UplinkFeed:
        deliveries = self._deliveries
        own = deliveries.for_consumer(name)
        configured = {delivery.stream.name for delivery in own if delivery.cursor.is_configured}
        return UplinkFeed(
            lanes=deliveries.lanes_of(name),
            routes=deliveries.routes,
            streams=[(delivery.stream, delivery.kept.rule) for delivery in own],
            draining=frozenset(delivery.stream.name for delivery in own) - configured,
            site=self._site,
            layouts=layouts,
            rename=partial(deliveries.earlier_tags.rename, followed=None),
            successors={
                stream: rules[0]
                for stream, rules in deliveries.draining_rules().items()
                if all(rule.model.topic for rule in rules) or all(rule.model.table for rule in rules)
            },
        )

    def _birth_status(self, name: str) -> Mapping[str, Any]:
        """Return the status data that receivers need to reconcile: the gateway's identity and its committed
        and delivered positions.
        """
        delivered = self._deliveries.delivered_position(name)
        if (oldest := self._refused.by_uplink[name].contents.oldest) is not None:
            delivered = min(delivered, (oldest[0], oldest[1] - 1))
        if self._site.pair is not None:
            delivered = (0, 0)  # receivers would apply it to the partner's lower epochs too
        committed = self._committed()
        if delivered[1] >= UNSTORED_SEQ_MIN and committed == (0, 0):
            delivered = (0, 0)  # a journal that cannot be read may have a backlog
        if committed[1] >= MEMORY_SEQ_MIN:
            # The journal is in memory. Receivers would take all numbers below this run's first as missing.
            # Without that number, a collector cannot see a backlog, so its comparison is made here.
            running, due = self._running.get(name), committed
            if running is not None and is_shipped(running.spec.kind):  # a plug-in's `report` may call this
                due = running.due_at_status(committed)
            delivered = delivered if delivered >= due else (0, 0)
            committed = (committed[0], 0)
        return {
            **({"reason": reason} if (reason := self._stop_reason()) else {}),
            "gateway": self._site.public_name,
            "site": self._site.site,
            "config": self._site.version,
            "epoch": self._hub.position[0],
            "committed": list(committed),
            "delivered": list(delivered),
        }

    # Status reporting

    def each_second(self) -> None:
        """Sample the counters for rates and stalled uplinks, and resend current values that are due."""
        now_ns, counts = self._clock.monotonic_ns(), dict[str, int]()
        for name, running in self._running.items():
            report = running.uplink.report()
            self._policy.update(name, report)
            if self._is_standby:  # a takeover publishes the current values
                self._current_state.cancel(name)
            elif report.is_up and not self._policy.is_used_up(name):
                self._current_state.send_due(name, now_ns)
            counts[name] = report.acknowledged
            running.observe_connects(report, now_ns)
            running.stalled_ns(report, now_ns)
        self._reports.rates.sample(now_ns, counts)
        self._policy.budgets.each_second()
        self._deliveries.listeners.each_second(now_ns, is_standby=self._is_standby)
        for store in self._refused.by_uplink.values():
            store.each_second()

    def health(self) -> ServiceHealth:
        """Return warnings about stalled uplinks, whose values are queued on disk, and about budgets and topic
        errors.
        """
        return ServiceHealth(warnings=(*self._reports.warnings(), *self._topic_errors), names_itself=True)

    def components(self) -> Iterator[Component]:
        """As `UplinkReports.components`."""
        return self._reports.components()

    def status(self) -> tuple[UplinkStatus, ...]:
        """As `UplinkReports.status`."""
        return self._reports.status()

    def summary(self) -> str:
        """As `UplinkReports.summary`."""
        return self._reports.summary()

    def levels(self) -> Iterator[QueueLevel]:
        """As `UplinkReports.levels`."""
        return self._reports.levels()

    def metrics(self) -> Iterable[MetricFamily]:
        """As `UplinkReports.metrics`."""
        return self._reports.metrics()

    # For `/v1/uplinks`

    def rejected_message_handler(self) -> RejectedRequestHandler:
        """Return the handler for API requests about rejected messages."""
        return self._refused.requests()

    def line_list(self) -> LineList:
        """As `UplinkReports.line_list`."""
        return self._reports.line_list()
