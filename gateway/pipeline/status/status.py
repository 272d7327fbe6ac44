"""The status of a running gateway, assembled in memory from the reports of its parts."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.aio.host.logs import extra_fields, redact_urls
from gateway.aio.host.software_version import software_version
from gateway.aio.tasks.crashes import TaskProblem
from gateway.config.site import Site
from gateway.core.clock import NS_PER_S, Clock, undetermined_reason
from gateway.core.formatting import rfc3339
from gateway.core.frames import FrameLog, FrameSource
from gateway.core.health.accounting import Account
from gateway.core.health.metrics import MetricFamily
from gateway.core.health.rates import Rates
from gateway.core.service import MonitoredPart
from gateway.pipeline.delivery import losses
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.status.frame_capture import FrameCapture
from gateway.pipeline.status.levels import queue_metric_families
from gateway.pipeline.status.model import HealthModel, HealthReport, state_warnings
from gateway.pipeline.status.point_board import PointBoard
from gateway.pipeline.status.site_attention import assess_site
from gateway.pipeline.status.tag_inputs import TagInputs
from gateway.pipeline.status.tag_states import TagAssessor, TagStates, neutral_reasons
from gateway.pipeline.status.verdicts import Verdict
from gateway.pipeline.views import source as api
from gateway.pipeline.views.source import Health

SAMPLE_NS_MAX: Final = 6 * NS_PER_S  # just above the period of the system alarms, which sample first
LINE_FINDINGS_MAX: Final = 5
NOTICES_MAX: Final = 10
NOTICE_CHARACTERS_MAX: Final = 400
_FIELDS: Final = frozenset(api.Status.__struct_fields__)
_ORDER: Final = ("journal", "links", "servers", "uplinks", "commands", "interventions", "bridges")
_AFTER_FIELDS: Final = ("http", "history")
_FIRST: Final = ("links", "uplinks", "servers", "deliveries")  # in the line for `systemctl status`


class _Notices(logging.Handler):
    """A log handler that keeps the latest warnings and errors for display in the status."""

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self.last: deque[api.Notice] = deque(maxlen=NOTICES_MAX)

    def emit(self, record: logging.LogRecord) -> None:
        message = redact_urls(record.getMessage())
        fields = {key: redact_urls(str(value)) for key, value in extra_fields(record).items()}
        facts = " ".join(f"{key}={value}" for key, value in fields.items())
        text = f"{message}  {facts}" if facts else message
        self.last.append(
            api.Notice(
                time=rfc3339(int(record.created * 1e9)),
                level="warning" if record.levelno < logging.ERROR else "error",
                text=text[:NOTICE_CHARACTERS_MAX],
                message=_shortened(message),
                fields={key: _shortened(value) for key, value in fields.items()},
            )
        )


def _shortened(text: str) -> str:
    return (
        text if len(text) <= NOTICE_CHARACTERS_MAX else f"{text[:NOTICE_CHARACTERS_MAX].rsplit(' ', 1)[0]} …"
    )


class Status:
    """Implements `StatusSource`."""

    def __init__(
        self,
        *,
        hub: Hub,
        parts: Callable[[], Mapping[str, MonitoredPart]],
        clock: Clock,
        site: Site,
        inputs: TagInputs,
        crashes: Callable[[], Sequence[TaskProblem]] = lambda: (),
        receivers: Callable[[], tuple[Account, ...]] = lambda: (),
    ) -> None:
        """`parts()` returns all parts that report status, keyed by their field name in `/v1/status`."""
        self._hub = hub
        self._parts = parts
        self._receivers = receivers
        self._clock = clock
        self._site = site
        # errors for which the last reload rejected the configuration on disk
        self.refused: tuple[str, ...] = ()
        self._rates = Rates()
        self._notices = _Notices()
        logging.getLogger().addHandler(self._notices)
        self._started_ns = clock.wall_ns()
        self._started_monotonic_ns = clock.monotonic_ns()
        self._board = PointBoard(site.scans, clock=clock)
        self._tags: Final = TagAssessor(hub, site, inputs, clock=clock)
        self._frame_capture = FrameCapture(self._find_frame_log, clock=clock)
        self._version = software_version()
        self.model: Final = HealthModel(parts=self._in_order, crashes=crashes, clock=clock)

    def set_site(self, site: Site, inputs: TagInputs) -> None:
        """Switch to a newly applied configuration."""
        self._site = site
        self._board.set_scans(site.scans)
        self._tags.set_site(site, inputs)

    @property
    def tag_inputs(self) -> TagInputs:
        """The inputs of the derived tags."""
        return self._tags.inputs

    def tag_states(self) -> TagStates:
        """Return the current judgement of the tags."""
        return self._tags.states(self._hub.image.views(), self.model.report().links)

    def recent_tag_states(self) -> TagStates:
        """Return the judgement of the tags by the last sample of the links, which is cheaper."""
        return self._tags.states(self._hub.image.views(), self.model.last_report().links)

    def each_second(self) -> None:
        """Update the rates, and sample the health model if nothing else has read it lately."""
        for part in self._parts().values():
            part.each_second()
        counters = self._hub.counters
        counts = {"points": counters.values, "changes": counters.values_reported}
        now_ns = self._clock.monotonic_ns()
        self._rates.sample(now_ns, counts)
        if now_ns - self.model.sampled_ns >= SAMPLE_NS_MAX:
            self.model.report()

    # StatusSource

    def health(self) -> Health:
        """Return the response of `/healthz`."""
        return _health_of(self.model.report())

    def liveness(self) -> api.Liveness:
        """Return the response of `/livez`."""
        reasons = tuple(
            [verdict.sentence for verdict in self.model.report().verdicts if verdict.needs_restart]
        )
        return api.Liveness(ok=not reasons, reasons=reasons)

    def line(self) -> str:
        """Return the line for `systemctl status`: links, uplinks and any health findings."""
        return self._format_line(self.health())

    def recent_line(self) -> str:
        """Return `line`, but reuse the last sample if it has no findings. Sampling many links is costly."""
        report = self.model.last_report()
        return self.line() if report.reasons or report.warnings else self._format_line(_health_of(report))

    def _format_line(self, health: Health) -> str:
        parts = self._parts()
        names = dict.fromkeys([*_FIRST, *parts])
        summary = ", ".join(filter(None, [parts[name].summary() for name in names if name in parts]))
        findings = [*health.reasons, *health.warnings]
        if len(findings) > LINE_FINDINGS_MAX:
            findings[LINE_FINDINGS_MAX:] = [
                f"and {len(findings) - LINE_FINDINGS_MAX} more: see `gateway status`"
            ]
        if self.refused:
            findings.append(
                f"the configuration on disk was rejected, the previous one stays active: {self.refused[0]}"
            )
        return "; ".join((summary, *findings))

    def status(self) -> api.Status:
        """Return the response of `/v1/status`."""
        report, views = self.model.report(), self._hub.image.views()
        states = self._tags.states(views, report.links)
        now_ns = self._clock.wall_ns()
        epoch, seq = self._hub.position
        statuses = {
            name: part_status for name, part in self._in_order() if (part_status := part.status()) is not None
        }
        others = {name: part_status for name, part_status in statuses.items() if name not in _FIELDS}
        register = self._parts().get(losses.NAME)
        return api.Status(
            gateway=self._site.name,
            site=self._site.site,
            version=self._version,
            config_version=self._site.version,
            config_errors=self.refused,
            epoch=epoch,
            seq=seq,
            time=rfc3339(now_ns),
            time_synchronised=self._clock.is_synchronised(),
            time_undetermined=undetermined_reason(self._clock) or msgspec.UNSET,
            started=rfc3339(self._started_ns),
            uptime_s=round((self._clock.monotonic_ns() - self._started_monotonic_ns) / 1e9, 1),
            points=self._board.counts(view for view in views if not view.layout.is_inner),
            points_per_s=self._rates.per_second("points"),
            changes_per_s=self._rates.per_second("changes"),
            receivers=self._receivers(),
            notices=tuple(self._notices.last),
            health=_health_of(report),
            attention=assess_site(
                report,
                states,
                self._site.devices,
                partial(self._tags.has_faulty_origin, states),
                (view.layout for view in views),
                has_losses=isinstance(register, losses.LossRegister) and register.has_findings,
            ),
            warnings_by_source=report.warnings_by_source,
            components=tuple(
                [_component_status(verdict, self.model.sampled_ns, now_ns) for verdict in report.verdicts]
            ),
            services=others or msgspec.UNSET,
            **{name: part_status for name, part_status in statuses.items() if name in _FIELDS},  # type: ignore[arg-type]  # each part fills its own field
        )

    def points(self, since: int) -> Callable[[], api.Points]:
        """Return a function that lists the points changed since counter `since`.

        Changes are found by comparison with the last request, so there is no cost between requests.
        """
        views = self._hub.image.views()
        neutral = partial(neutral_reasons, self._tags.states(views, self.model.last_report().links))
        return self._board.points(since, views, epoch=self._hub.run_id, neutral=neutral)

    def named_points(self) -> Callable[[Sequence[str]], list[api.PointView]]:
        """Return a function, callable from any thread, that returns the points with the given names."""
        return self._board.named_points(self._hub.image.views())

    def good_tags(self) -> Callable[[], dict[str, bool]]:
        """Return a function, callable from any thread, that maps each point to whether
        it is currently good. Supplied tags are omitted: they may have no value for hours.
        """
        hub = self._hub
        return self._board.good_tags([view for view in hub.image.views() if view.layout not in hub.supplied])

    def frames(self, link: str, since: int) -> api.Frames | None:
        """Return the frames captured on a link after `since`."""
        return self._frame_capture.frames(link, since)

    def watch_frames(self, link: str, for_ns: int) -> api.Frames | None:
        """Capture a link's frames for `for_ns` nanoseconds; 0 stops the capture."""
        return self._frame_capture.watch(link, for_ns)

    def families(self) -> tuple[MetricFamily, ...]:
        """Return the metrics: depth, limit and losses of each bounded queue, and each part's own metrics."""
        parts = [part for _name, part in self._in_order()]
        levels = queue_metric_families(level for part in parts for level in part.levels())
        return (*levels, *(family for part in parts for family in part.metrics()))

    # Parts

    def _in_order(self) -> Iterator[tuple[str, MonitoredPart]]:
        """Yield the parts for metrics and health: first those that have a field in `/v1/status`."""
        parts = self._parts()
        with_field = [name for name in parts if name in _FIELDS]
        names = dict.fromkeys([*_ORDER, *with_field, *_AFTER_FIELDS, *parts])
        return ((name, parts[name]) for name in names if name in parts)

    def _find_frame_log(self, link: str) -> FrameLog | None:
        sources = [part for part in self._parts().values() if isinstance(part, FrameSource)]
        return next((log for source in sources if (log := source.frames_of(link)) is not None), None)


def _health_of(report: HealthReport) -> Health:
    notices = report.notices or msgspec.UNSET
    return Health(ok=not report.reasons, reasons=report.reasons, warnings=report.warnings, notices=notices)


def _component_status(verdict: Verdict, now_ns: int, wall_ns: int) -> api.ComponentStatus:
    """Convert a verdict for the API. `now_ns` is the monotonic time that corresponds to `wall_ns`."""
    facts = verdict.facts
    age_ns = None if verdict.progress_ns is None else max(0, now_ns - verdict.progress_ns)
    return api.ComponentStatus(
        id=facts.id,
        kind=facts.kind.value,
        name=facts.name,
        state=verdict.state.value,
        reason=verdict.reason,
        since=rfc3339(wall_ns - (now_ns - verdict.since_ns)),
        last_progress=None if age_ns is None else rfc3339(wall_ns - age_ns),
        progress_age_s=None if age_ns is None else round(age_ns / 1e9, 1),
        pending=facts.pending,
        pending_unit=facts.unit,
        waiting_for=verdict.waiting_for,
        state_warnings=tuple(state_warnings(verdict)),
    )
