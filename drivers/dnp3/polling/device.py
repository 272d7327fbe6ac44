"""The master's view of one outstation: its start-up sequence, poll schedule and health."""

from __future__ import annotations

import enum
import logging
from collections.abc import Callable, Collection
from typing import Final

import msgspec

from drivers.dnp3.polling.identity import attributes_request, parse_identity
from drivers.dnp3.polling.indications import IndicationTracker
from drivers.dnp3.polling.intake import Intake, QualityMark
from drivers.dnp3.polling.missing import UNREAD, MissingPoints, affected_points
from drivers.dnp3.polling.poll_settings import PollSettings
from drivers.dnp3.polling.reads import Reads
from drivers.dnp3.polling.rejections import describe_rejected_request
from drivers.dnp3.polling.task import Task, Tasks
from drivers.dnp3.polling.timekeeping import Timekeeper
from drivers.dnp3.timestamps import Zone
from drivers.dnp3.wire import requests
from drivers.dnp3.wire.describe import describe_indications
from drivers.dnp3.wire.events import Failed, IndicationsChanged, Received, ResponseComplete, Unreadable
from drivers.dnp3.wire.master import MasterSession, Request
from drivers.dnp3.wire.objects import Objects
from drivers.dnp3.wire.secure.secure_master import SecureMasterSession
from drivers.dnp3.wire.terms import Function, Indications
from gateway.core.clock import Clock
from gateway.core.contracts.gated_driver import WriteGuard
from gateway.kit.device_health import DeviceHealth
from gateway.kit.parse_error_log import ParseErrorLog
from gateway.kit.timetable import Timetable
from gateway.kit.unmapped_points import GATHER_NS
from gateway.pipeline.flow.scans.schedule import FOREVER_NS

_log = logging.getLogger("drivers.dnp3")

RETRY_NS: Final = 60_000_000_000  # retry delay after a rejected integrity poll or time sync
FALLBACK_NS: Final = 10_000_000_000  # poll interval for classes that fail to arrive unsolicited
FETCH_NS: Final = 5_000_000_000  # minimum interval between polls for indicated events
REREAD_NS: Final = 600_000_000_000  # minimum interval between integrity polls caused by unreadable data
_ERROR_INDICATIONS: Final = Indications.DEVICE_TROUBLE | Indications.CONFIGURATION_CORRUPT
# automatic requests that change nothing outside this master's association
_READS: Final = frozenset({Function.READ, Function.ENABLE_UNSOLICITED, Function.DISABLE_UNSOLICITED})


class _Cause(enum.Enum):
    """Why an outstation that responds is degraded."""

    REJECTED = enum.auto()
    INDICATIONS = enum.auto()
    AUTHENTICATION = enum.auto()


class Device:
    """One outstation. The driver reports link changes to it and passes it the events of its session.

    The start-up sequence disables unsolicited responses, clears the restart indication, sets classes and
    deadbands, fetches buffered events, runs an integrity poll, sets the time and enables unsolicited
    responses. It is repeated whenever the outstation restarts.
    """

    def __init__(
        self,
        *,
        name: str,
        address: int,
        session: MasterSession,
        intake: Intake,
        settings: PollSettings,
        clock: Clock,
        health: DeviceHealth,
        gone: Callable[[Device], None],
        mark: Callable[[Device, QualityMark], None],
        wake: Callable[[], None],
    ) -> None:
        """`gone(device)` is called when the outstation stops responding.

        `mark(device, mark)` is called to lower the quality of some points, and `wake()` when there is
        something to send.
        """
        self.name: Final = name
        self.address: Final = address
        self.session: Final = session
        self.intake: Final = intake
        self.health: Final = health  # an integrity poll counts as a scan
        self.events_lost = 0  # number of event buffer overflows reported
        self.report: Final = IndicationTracker(session)
        self.observers: Final[set[Callable[[Received], None]]] = set()  # get all values, for "Find tags"
        self.guard: Final = WriteGuard()
        self._has_skipped_writes = False  # because this gateway of a pair was not active
        self._settings: Final = settings
        self._clock: Final = clock
        self._gone: Final = gone
        self._wake: Final = wake
        self._tasks: Final = Tasks()
        self._time: Final = Timekeeper(
            name,
            settings.procedure,
            zone=Zone(settings.time_zone),
            clock=clock,
            queue_next_step=self._tasks.put_first,
        )
        self._timetable: Final = Timetable(clock)
        self.delivers = False  # values or a complete integrity poll arrived since it was last lost
        self._is_up = False  # the link is open
        self._is_paused = False  # storage is not keeping up
        self._is_set_up = False  # classes and deadbands were sent since its last restart
        self._fetched_ns = 0  # time of the last poll for indicated events
        self._read_again_ns = 0  # earliest time to poll again after unreadable data
        self.parse_errors: Final = ParseErrorLog(_log, clock=clock, device=name)
        self._points: Final = MissingPoints(
            name,
            intake.places,
            add_task=self._tasks.add,
            mark=lambda places, quality: mark(self, QualityMark(places, quality)),
            schedule_retry=self._schedule_missing_points,
        )
        self._reads: Final = Reads(session, self._tasks, self._points, self.health)

    @property
    def waiting(self) -> int:
        """The number of this device's requests that are queued or in flight."""
        return len(self._tasks)

    def offline_reason(self) -> str:
        """Return why the outstation cannot accept commands, or an empty string if it can."""
        if not self._is_up:
            return "its link is not open"
        if self.health.is_demoted:
            return self.health.reason or "it is not responding"
        return "" if self.health.is_responding else "it has not responded yet"

    # --- events from the driver ----------------------------------------------------------------------------

    def on_connect(self, now_ns: int) -> None:
        """Run the start-up sequence after the link has come up."""
        self._is_up, self.health.consecutive_failures = True, 0
        self._start(now_ns)

    def on_disconnect(self) -> None:
        """Drop all pending tasks and timers after the link has gone down."""
        self._is_up = self.health.is_responding = self.delivers = False
        self._timetable.clear()
        self._tasks.clear()

    def pause(self) -> None:
        """Stop polling and disable unsolicited responses, so that the outstation keeps its events while
        storage is blocked.
        """
        self._is_paused = True
        if self._is_up:
            self._start(self._clock.monotonic_ns())

    def resume(self, now_ns: int, *, can_confirm: bool) -> None:
        """Resume polling. Unless it `can_confirm` events, waiting for the backlog would block the values."""
        self._is_paused = False
        if self._is_up:
            self._start(now_ns, fetches_backlog=can_confirm)

    def poll(self) -> None:
        """Queue an integrity poll because values were lost."""
        self.intake.silent.has_all_events = False
        if self._is_up and not self._is_paused:
            self._tasks.add(self._reads.backlog(), self._reads.everything())

    def read_now(self, now_ns: int) -> None:
        """Poll all values now on demand, even if the outstation is demoted."""
        if self._is_up and not self._is_paused:
            self._timetable.set("start" if self.health.is_demoted else "integrity", now_ns)

    def read_outputs(self, tags: Collection[str]) -> None:
        """Read the polled outputs among `tags`, because many outstations report no events for them."""
        if self._is_up and not self._is_paused and not self.health.is_demoted:
            outputs = [self.intake.outputs[tag] for tag in tags if tag in self.intake.outputs]
            polled = [at for at in outputs if self._settings.is_polled(at.family.static, at.index)]
            self._tasks.add(self._reads.written(polled))
            self._send_next()

    def on_values(self, event: Received) -> list[Received | QualityMark]:
        """Record received values and events, and return what should be passed to the journal."""
        if isinstance(event.token, Task) and event.token.points is not None:
            event.token.points.record(event)
        self._points.mark_received(event)
        for observe in self.observers:
            observe(event)
        self.delivers = self.delivers or bool(event.objects)
        return [event]

    def unreadable(self, event: Unreadable, now_ns: int) -> list[Received | QualityMark]:
        """Handle an unparsable fragment and return the quality marks for its points.

        The fragment is still confirmed, or the outstation would resend it forever.
        """
        self.health.failure_count += 1
        self.parse_errors.record(event.reason, event.octets, is_lost=event.has_values)
        if not event.has_values:
            return []
        self.intake.silent.has_all_events = False
        is_read_again = isinstance(event.token, Task) and event.token.points is not None  # an explicit read
        if not is_read_again and self._is_up and not self._is_paused:
            self._timetable.set_by("read again", max(now_ns, self._read_again_ns))
        affected = affected_points(event, self.intake.places)
        return [QualityMark(affected, UNREAD)] if affected else []

    def record_activity(self, now_ns: int) -> None:
        """Record that the outstation sent an unsolicited response or completed a response."""
        self._schedule_event_poll(now_ns)
        if self.intake.unmapped.is_new and "unmapped points" not in self._timetable:
            self._timetable.set("unmapped points", now_ns + GATHER_NS)
        if self.health.record_response():
            self.health.reason = ""
            _log.info("outstation is responding again", extra={"device": self.name})
            if self._tasks.current is None:
                self._start(now_ns)

    def on_response(self, event: ResponseComplete, now_ns: int) -> None:
        """Handle the response to one of this device's requests, which may be a rejection."""
        self.record_activity(now_ns)
        task = self._tasks.end(event.token)
        if task is None:
            return
        if event.rejection:
            self._on_rejected(task, event.rejection, now_ns)
        else:
            self.health.clear_problem((_Cause.REJECTED, task.name))
            if isinstance(self.session, SecureMasterSession) and self.session.has_keys:
                self.health.clear_problem(_Cause.AUTHENTICATION)
            self.delivers |= task.points is not None
            task.done(event)
        if task.points is not None:
            self._points.on_read_complete(task.points, is_refused=bool(event.rejection))
        self._send_next()

    def on_failure(self, event: Failed, now_ns: int) -> None:
        """Handle a request that got no response or an unreadable one."""
        task = self._tasks.end(event.token)
        if not self._is_up:
            return
        health = self.health
        if not event.sent or (task is not None and task.is_optional):
            health.failure_count += 1
            if event.sent and task is not None and task.points is not None:
                self._points.on_read_failed(task.points)
            self._send_next()
            return
        was_demoted, reason = health.is_demoted, health.reason
        if self._is_paused:  # the cause may be our withheld confirmation
            health.failure_count += 1
        elif health.record_failure(event.reason, now_ns):
            self._lose(is_news=not was_demoted)
            return
        health.reason = reason  # a single missed response is not reported
        if task is not None and not self._is_paused:
            self._tasks.put_first(task)  # retry
        self._send_next()

    def on_indications(self, event: IndicationsChanged, now_ns: int) -> None:
        """Handle a change in the outstation's internal indications (IIN)."""
        new = event.indications & ~event.before
        if new & Indications.EVENTS_LOST:
            self._on_overflow(now_ns)
        set_ns = self._time.synced_ns or self._clock.wall_ns()
        self.report.track_clock(event, set_ns if self._clock.is_synchronised() else 0)
        errors = event.indications & _ERROR_INDICATIONS
        if errors:
            reason = f"the outstation reports: {describe_indications(errors)}"
            self.health.set_problem(_Cause.INDICATIONS, reason)
        else:
            self.health.clear_problem(_Cause.INDICATIONS)
        if new & Indications.DEVICE_RESTART and self.report.should_handle(Indications.DEVICE_RESTART):
            _log.info("outstation has restarted", extra={"device": self.name})
            self._is_set_up = False
            if not self._is_paused and self.health.is_responding:
                self._start(now_ns)
        elif new & Indications.NEED_TIME and self._settings.sets_time and not self._is_paused:
            self._tasks.add(self._time.start())
            self._timetable.set_by("time", now_ns + RETRY_NS)
        self._send_next()

    def take_over(self, now_ns: int) -> None:
        """Repeat the start-up sequence if writes were skipped while the gateway was not active."""
        if self._has_skipped_writes:
            self._has_skipped_writes = self._is_set_up = False
            if self._is_up and not self._is_paused and self.health.is_responding:
                self._start(now_ns)

    def authentication_failed(self, reason: str) -> None:
        """Record a Secure Authentication failure."""
        _log.error(
            "Secure Authentication with the outstation failed", extra={"device": self.name, "reason": reason}
        )
        self.health.set_problem(_Cause.AUTHENTICATION, reason)

    def unreachable(self, reason: str, now_ns: int) -> None:
        """Demote the outstation because its link layer is not responding."""
        if self._is_up and not self.health.is_demoted:  # if demoted, a retry is already scheduled
            self.health.reason = reason
            self.health.demote(now_ns)
            self._lose(is_news=True)

    # --- internal indications ------------------------------------------------------------------------------

    def _on_overflow(self, now_ns: int) -> None:
        self.intake.silent.has_all_events = False
        if not self.report.should_handle(Indications.EVENTS_LOST):
            self._timetable.set_by("read again", max(now_ns, self._read_again_ns))
            return
        self.events_lost += 1
        _log.error("outstation lost events: its buffer overflowed", extra={"device": self.name})
        self.poll()

    def _schedule_event_poll(self, now_ns: int) -> None:
        """Schedule a poll for indicated events that no periodic poll covers."""
        if self._is_paused or not self._is_up:
            return
        if self.report.waiting(self._settings.on_demand):
            self._timetable.set_by("events", max(now_ns, self._fetched_ns + FETCH_NS))
        elif self.report.waiting(self._settings.unsolicited):  # they should arrive unsolicited
            self._timetable.set_by("events", now_ns + FALLBACK_NS)

    # --- timers --------------------------------------------------------------------------------------------

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` must next be called, or None."""
        return self._timetable.next_ns()

    def free_until_ns(self) -> int:
        """Return until when another outstation may hold a shared line, without costing this one a poll."""
        return 0 if self._tasks else self._timetable.latest_ns() or FOREVER_NS

    def on_deadline(self, now_ns: int) -> None:
        """Queue the tasks that are due."""
        for timer in self._timetable.take(now_ns):
            if timer == "start":
                self._start(now_ns)
                return
            if timer == "integrity":
                self.intake.silent.has_all_events = not self.session.indications & Indications.EVENTS_LOST
                self._tasks.add(self._reads.everything())
            elif timer == "read again":
                self._read_again_ns = now_ns + REREAD_NS
                self._tasks.add(self._reads.everything())
            elif timer == "unmapped points":
                self.intake.unmapped.log_new()
            elif timer == "missing points":
                self._points.retry()
            elif timer == "events":
                self._fetched_ns = now_ns
                waiting = self.report.waiting({*self._settings.on_demand, *self._settings.unsolicited})
                self._tasks.add(self._reads.events(waiting))
            elif timer == "time":
                self._set_time(now_ns)
            elif timer == "freeze":
                self._tasks.add(self._reads.freeze(clear=self._settings.freeze_clears))
            elif timer.startswith("class"):
                self._tasks.add(self._reads.events({int(timer.removeprefix("class"))}))
            else:
                points = next(points for name, points, _every_ns in self._settings.reads if name == timer)
                self._tasks.add(self._reads.points(timer, points))
        self._send_next()

    # --- requests ------------------------------------------------------------------------------------------

    def _start(self, now_ns: int, *, fetches_backlog: bool = True) -> None:
        settings = self._settings
        self.intake.silent.has_all_events = False
        self._tasks.clear()
        self._timetable.clear()
        self._reads.clear_due_classes()
        self._points.reset()
        self._tasks.add(Task("unsolicited off", requests.disable_unsolicited))
        if self._is_paused:
            self._send_next()
            return
        self._tasks.add(
            Task("restart", self._clear_restart, done=self._restart_cleared),
            *(Task(name, self._setting(request)) for name, request in settings.settings),
            Task("set up", self._mark_set_up),
            *([self._reads.backlog()] if fetches_backlog else []),
            self._reads.everything(),
            Task("time", self._need_time),
        )
        if settings.unsolicited:
            self._tasks.add(Task("unsolicited on", self._enable_unsolicited))
        if settings.identifies:
            self._tasks.add(
                Task("identity", attributes_request, on_objects=self._store_identity, is_optional=True)
            )
        settings.schedule_polls(self._timetable, now_ns)
        self._send_next()

    def _send_next(self) -> None:
        if not self._is_up:
            return
        while (next_request := self._tasks.next()) is not None:
            task, request = next_request
            if request.function not in _READS:
                if self._skip_write():
                    self._tasks.end(task)
                    continue
                request = msgspec.structs.replace(request, is_withdrawn=self._skip_write)
            self.session.submit(request, token=task)
        self._wake()

    def _skip_write(self) -> bool:
        is_read_only = self.guard.is_read_only()
        self._has_skipped_writes |= is_read_only
        return is_read_only

    def _clear_restart(self) -> Request | None:
        is_restarted = self.session.indications & Indications.DEVICE_RESTART
        return requests.clear_restart() if is_restarted else None

    def _restart_cleared(self, _response: ResponseComplete) -> None:
        self.session.mark_handled(Indications.DEVICE_RESTART)

    def _setting(self, request: Request) -> Callable[[], Request | None]:
        return lambda: None if self._is_set_up else request

    def _enable_unsolicited(self) -> Request:
        return requests.enable_unsolicited(*self._settings.unsolicited)

    def _mark_set_up(self) -> None:
        self._is_set_up = True

    def _schedule_missing_points(self, after_ns: int) -> None:
        self._timetable.set("missing points", self._clock.monotonic_ns() + after_ns)

    def _store_identity(self, objects: list[Objects]) -> None:
        self.health.identity = parse_identity(objects) or self.health.identity

    # Time

    def _need_time(self) -> Request | None:
        """Set the time after start-up if it is needed, since the indication may not be new."""
        if not self.report.has_time and self._settings.sets_time:
            self._set_time(self._clock.monotonic_ns())
        return None

    def _set_time(self, now_ns: int) -> None:
        """Queue a time sync if one is needed, and schedule the next check."""
        every_ns = self._settings.time_every_ns
        if every_ns or not self.report.has_time:
            self._timetable.set("time", now_ns + (every_ns if self.report.has_time else RETRY_NS))
            self._tasks.put_first(self._time.start())

    # --- errors --------------------------------------------------------------------------------------------

    def _on_rejected(self, task: Task, errors: Indications, now_ns: int) -> None:
        if task.is_optional or task.name == "unsolicited off":
            return  # not supported, which is harmless
        if task.name == "time" and errors & Indications.NO_FUNCTION and self._time.fall_back():
            self._tasks.put_first(self._time.start())
            return
        self.health.failure_count += 1
        reason = describe_rejected_request(task.name, errors, procedure=self._time.procedure)
        if reason != self.health.reason:
            _log.warning("outstation rejected a request", extra={"device": self.name, "reason": reason})
        self.health.set_problem((_Cause.REJECTED, task.name), reason)
        if task.name == "unsolicited on":
            for number in self._settings.unsolicited:
                self._timetable.repeat(f"class{number}", FALLBACK_NS, now_ns)
        elif task.name == "event poll":
            self._reads.clear_due_classes()  # each class returns to its own schedule
        elif task.name == "integrity poll":
            self._timetable.set_by("integrity", now_ns + RETRY_NS)

    def _lose(self, *, is_news: bool) -> None:
        health = self.health
        health.is_responding = self.delivers = False
        self._tasks.clear()
        self._timetable.clear()
        self._timetable.set("start", health.retry_at_ns)
        self._gone(self)  # may add to the reason
        if is_news:
            fields = {"device": self.name, "remote": self.address, "reason": health.reason}
            _log.warning("outstation is not responding, retrying", extra=fields)
