"""Reports the health, status and metrics of all running uplinks."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain
from typing import Final

from gateway.core.bounded import QueueLevel
from gateway.core.clock import Clock
from gateway.core.formatting import rfc3339
from gateway.core.health.accounting import DropReason
from gateway.core.health.components import (
    JOURNAL_NAME,
    Component,
    ComponentKind,
    ComponentState,
    component_id,
)
from gateway.core.health.metrics import MetricFamily, MetricSample
from gateway.core.health.rates import Rates, StateTimes
from gateway.pipeline.delivery.deliveries import Deliveries
from gateway.pipeline.delivery.network_link_monitor import line_view
from gateway.pipeline.delivery.rejected_stores import RejectedStores
from gateway.pipeline.delivery.sending_policy import SendingPolicy
from gateway.pipeline.views.network_links import LineList
from gateway.pipeline.views.source import UplinkStatus
from gateway.runtime.connections.running_uplink import RunningUplink
from gateway.runtime.connections.uplink_health import (
    assess,
    orphaned_components,
    pending_work,
    stall_reason_of,
)


class UplinkReports:
    """A view of the uplinks that `Uplinks` runs."""

    def __init__(
        self,
        running: Mapping[str, RunningUplink],
        *,
        clock: Clock,
        deliveries: Deliveries,
        refused: RejectedStores,
        policy: SendingPolicy,
        is_standby: Callable[[], bool],
    ) -> None:
        self.rates: Final = Rates()
        self._running: Final = running
        self._clock: Final = clock
        self._deliveries: Final = deliveries
        self._refused: Final = refused
        self._policy: Final = policy
        self._is_standby: Final = is_standby
        self._times: Final = StateTimes()

    def warnings(self) -> tuple[str, ...]:
        """Return the warnings about stalled uplinks and about budgets."""
        budgets = [f"uplink {name} {usage}" for name, usage in self._policy.budgets.warnings().items()]
        return (*dict.fromkeys(self._stall_warnings().values()), *budgets)

    def components(self) -> Iterator[Component]:
        """Yield one health component for each uplink, including removed ones that still
        have stored messages.
        """
        now_ns = self._clock.monotonic_ns()
        stalls, budgets = self._stall_warnings(), self._policy.budgets.warnings()
        for name, running in self._running.items():
            report, store = running.uplink.report(), self._refused.by_uplink[name]
            state, reason = assess(report, running.stalled_ns(report, now_ns), store)
            message = stalls.get(name, "")
            if running.is_stopped and state is ComponentState.STARTING:  # it makes no attempt
                state = ComponentState.DOWN
            if name in budgets and not state.is_problem:
                state, reason = ComponentState.DEGRADED, budgets[name]
                message = f"uplink {name} {reason}"
            outboxes = chain.from_iterable(self._deliveries.lanes_of(name))
            batches = sum(outbox.backlog for outbox in outboxes if not outbox.is_paused)
            pending, unit = pending_work(batches, store)
            if self._is_standby() or running.is_closed:  # its records wait for the partner
                pending = 0
            if running.is_closed:
                state, reason, message = ComponentState.STANDBY, report.reason, ""
            yield Component(
                kind=ComponentKind.UPLINK,
                name=name,
                state=state,
                reason=reason,
                message=message,
                pending=pending,
                pending_age_ns=0 if self._is_standby() else self._deliveries.pending_age_ns(name),
                unit=unit,
                progress=report.acknowledged - report.own_acknowledged + report.quarantined,
                tasks=(running.task,),
                depends_on=(component_id(ComponentKind.JOURNAL, JOURNAL_NAME),),
            )
        yield from orphaned_components(self._refused.by_uplink)

    def _stall_warnings(self) -> dict[str, str]:
        """Return a warning for each stalled uplink.

        If all uplinks are stalled, they share one combined warning.
        """
        now_ns = self._clock.monotonic_ns()
        reports = {name: running.uplink.report() for name, running in self._running.items()}
        warnings = {
            name: f"uplink {name} {reason}"
            for name, report in reports.items()
            if (reason := stall_reason_of(report, self._running[name].stalled_ns(report, now_ns)))
        }
        if len(warnings) < len(self._running):
            return warnings
        return dict.fromkeys(
            warnings, f"no uplink is delivering, values are buffered on disk: {'; '.join(warnings.values())}"
        )

    def status(self) -> tuple[UplinkStatus, ...]:
        """Return the status of each uplink."""
        self._times.keep(self._running)
        return tuple([self._status_of(name, running) for name, running in self._running.items()])

    def summary(self) -> str:
        """Return a summary of how many uplinks are up."""
        up = [running.uplink.report().is_up for running in self._running.values()]
        return f"uplinks {sum(up)} of {len(up)} up"

    def levels(self) -> Iterator[QueueLevel]:
        """Yield the queue depths and limits of all uplinks."""
        for name, running in self._running.items():
            for level in running.uplink.levels():
                yield level.of(name)
            yield self._refused.by_uplink[name].level().of(name)
            yield from self._deliveries.queue_levels(name)

    def metrics(self) -> Iterable[MetricFamily]:
        """Yield the metric for unexpected acknowledgements from brokers."""
        yield MetricFamily(
            name="gateway_uplink_stray_acknowledgements_total",
            help="Acknowledgements that match no sent message, which indicates a broker error.",
            kind="counter",
            samples=tuple(
                [
                    MetricSample(running.uplink.report().strays, (("uplink", name),))
                    for name, running in self._running.items()
                ]
            ),
        )

    def line_list(self) -> LineList:
        """Return the line state and data budget of each uplink."""
        policy = self._policy
        for name, running in self._running.items():
            policy.refresh(name, running.uplink.report())
        return LineList(
            uplinks=tuple(
                [
                    line_view(
                        name,
                        policy.link_monitor(name),
                        budget=policy.budgets.status(name),
                        sends_less=policy.reason(name),
                    )
                    for name in self._running
                ]
            )
        )

    def _status_of(self, name: str, running: RunningUplink) -> UplinkStatus:
        report = running.uplink.report()
        self._policy.refresh(name, report)
        cursors = self._deliveries.cursors(name)
        outboxes = list(chain.from_iterable(self._deliveries.lanes_of(name)))
        is_behind = any(outbox.has_backlog for outbox in outboxes)
        ages_ns = [cursor.oldest_age_ns for cursor in cursors] if is_behind and not running.is_closed else []
        if ages_ns:
            ages_ns.append(self._deliveries.earlier_age_ns(name, self._clock.wall_ns()))
        state, line = report.state.value, self._policy.link_monitor(name)
        return UplinkStatus(
            name=name,
            kind=running.spec.kind,
            peer=report.address,
            state=state,  # type: ignore[arg-type]  # values of `LinkState`
            since=rfc3339(self._times.since_ns(name, state, self._clock.wall_ns())),
            reason=report.reason,
            backlog=sum(outbox.backlog for outbox in outboxes),
            backlog_bytes=sum(cursor.lag_bytes for cursor in cursors) if is_behind else 0,
            backlog_age_s=max(ages_ns) / 1e9 if ages_ns else None,
            in_flight=report.in_flight,
            in_flight_limit=report.in_flight_max,
            published_total=report.published,
            acknowledged_total=report.acknowledged,
            own_acknowledged_total=report.own_acknowledged,
            messages_per_s=self.rates.per_second(name),
            quarantined_total=report.quarantined,
            dropped_total=sum(cursor.dropped_records for cursor in cursors)
            + sum(
                counts.dropped[DropReason.UNSTORED] + counts.dropped[DropReason.NOT_CONFIGURED]
                for counts in {outbox.counts for outbox in outboxes}
            )
            + self._refused.by_uplink[name].contents.dropped,
            thinned_values_total=sum(cursor.thinned_values for cursor in cursors)
            + sum(outbox.downsampled_values for outbox in outboxes),
            reconnects_total=max(0, report.connects - 1),
            received_bytes_total=report.bytes_received,
            sent_bytes_total=report.bytes_sent,
            line=line.state.value,
            line_bytes_per_s=round(line.throughput, 1) or None,
            line_at_least=line.throughput > 0 and not line.is_exact,
            need_bytes_per_s=round(line.demand, 1),
            budget=self._policy.budgets.status(name),
            sends_less=self._policy.reason(name),
            spared_values_total=self._policy.dropped_values(name),
        )
