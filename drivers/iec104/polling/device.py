"""A station on a link: the schedule of its requests, and its health."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from typing import Final

import msgspec

from drivers.iec104.polling import inquiry
from drivers.iec104.polling.inquiry import CLOCK, Inquiries, Step
from drivers.iec104.polling.intake import MISSING, Intake
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.asdu import Asdu
from drivers.iec104.wire.elements import QOI_STATION, Freeze
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core.clock import Clock, unsynchronised_reason
from gateway.core.contracts.gated_driver import WriteGuard
from gateway.core.formatting import first_few
from gateway.kit.device_health import DeviceHealth
from gateway.kit.timetable import Timetable
from gateway.kit.unmapped_points import GATHER_NS

_log = logging.getLogger("drivers.iec104")

# an event that predates its connection by more than this was buffered by the station
LATE_NS: Final = 10_000_000_000
MISSING_SHOWN_MAX: Final = 10
RETRY_NS: Final = 60_000_000_000  # delay before a failed interrogation is retried
# minimum interval between interrogations triggered by undecodable data
REREAD_INTERVAL_NS: Final = 600_000_000_000


class PollSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The requests sent to a station and their intervals. An interval of 0 means never."""

    at_start: bool = True
    interrogate_every_ns: int = 0
    groups: tuple[int, ...] = ()
    timeout_ns: int = 60_000_000_000
    counters_every_ns: int = 0
    counter_groups: tuple[int, ...] = ()
    freeze: Freeze = Freeze.READ
    set_clock_every_ns: int = 0


class Device:
    """A station with one common address.

    The driver notifies it when data transfer starts or stops, and passes it its ASDUs.
    """

    def __init__(
        self,
        *,
        name: str,
        common_address: int,
        intake: Intake,
        poll_settings: PollSettings,
        zone: Zone,
        clock: Clock,
        send: Callable[[Asdu], str],
        is_window_full: Callable[[], bool],
        on_unresponsive: Callable[[Device, int], None] = lambda _station, _since_ns: None,
        originator: int = 0,
    ) -> None:
        """`send(asdu)` sends an ASDU immediately or returns the reason why it cannot.

        `on_unresponsive(station, since_ns)` is called if the station has responded to interrogations before
        but has sent nothing since the last request.
        """
        self.name: Final = name
        self.common_address: Final = common_address
        self.intake: Final = intake
        self.health: Final = DeviceHealth(name)  # each interrogation counts as a scan
        self.guard: Final = WriteGuard()
        self._is_clock_deferred = False  # until this gateway of a pair is active
        self._poll_settings: Final = poll_settings
        self._zone: Final = zone
        self._clock: Final = clock
        self._send: Final = send
        self._on_unresponsive: Final = on_unresponsive
        self._originator: Final = originator
        self._inquiries: Final = Inquiries(
            send=self._send_step,
            is_window_full=is_window_full,
            on_started=self._on_step_started,
            ended=self._on_step_ended,
            timeout_ns=poll_settings.timeout_ns,
        )
        self._is_started = False
        self._started_ns = 0  # wall-clock time at which data transfer started
        self._has_buffered_events = False  # whether events buffered by the station have arrived
        self._timetable: Final = Timetable(clock)
        # whether the warning about the unsynchronised gateway clock was logged
        self._clock_warning_logged = False
        self._missing_warning_logged = False
        self._all_decoded = True  # whether everything received since the last request could be decoded
        self._last_request_ns = 0  # time of the last request
        self._has_responded = False  # whether anything was received since the last request
        self._has_been_interrogated = False  # whether the station has ever completed an interrogation
        # whether values or a complete interrogation arrived since data transfer started
        self._has_delivered = False
        self._next_reread_ns = 0  # earliest time for the next interrogation triggered by undecodable data

    @property
    def waiting(self) -> int:
        """The number of requests that are queued or in progress."""
        return len(self._inquiries)

    @property
    def is_started(self) -> bool:
        """Whether data transfer with the station has started."""
        return self._is_started

    @property
    def is_delivering(self) -> bool:
        """Whether the station is delivering: values have arrived, or it is not interrogated at start."""
        return self._has_delivered or not self._poll_settings.at_start

    # Called by the driver

    def on_transfer_start(self, now_ns: int) -> None:
        """Handle the start of data transfer.

        Schedule the requests and interrogate the station, which is the only way to recover missed values.
        """
        poll_settings = self._poll_settings
        self._is_started, self._has_buffered_events = True, False
        self._started_ns = self._clock.wall_ns()
        self._timetable.clear()
        self.intake.periodic.restart(now_ns)
        self.intake.short_times.on_transfer_start(self._started_ns)
        if poll_settings.set_clock_every_ns:
            self._set_clock(now_ns)
        if poll_settings.at_start:
            self._interrogate(now_ns)
        elif poll_settings.interrogate_every_ns:
            self._timetable.set("interrogation", now_ns + poll_settings.interrogate_every_ns)
        if poll_settings.counters_every_ns:
            self._timetable.repeat("counters", poll_settings.counters_every_ns, now_ns, by_clock=True)
            # After a reset, each total is a period's increase, which a further read would count twice.
            if poll_settings.freeze is not Freeze.FREEZE_AND_RESET:
                self._read_counters(now_ns)

    def on_transfer_stop(self) -> None:
        """Handle the end of data transfer by cancelling all scheduled and pending requests."""
        self._is_started = self._has_delivered = False
        self._timetable.clear()
        self._inquiries.clear()
        self.intake.short_times.on_transfer_stop(self._clock.wall_ns())
        self.intake.abort_interrogation()

    def read_now(self, now_ns: int) -> None:
        """Schedule an immediate interrogation if data transfer is started."""
        if self._is_started:
            self._timetable.set("interrogation", now_ns)
            # If the gateway freezes them, a read would only make the last total look new.
            if self._poll_settings.counters_every_ns and self._poll_settings.freeze is Freeze.READ:
                self._read_counters(now_ns)

    def handle_report(self, asdu: Asdu, *, received_ns: int, now_ns: int) -> None:
        """Handle an ASDU that carries values."""
        self.health.is_responding = self._has_responded = self._has_delivered = True
        self.intake.handle(asdu, received_ns=received_ns, monotonic_ns=now_ns)
        if asdu.cause > Cause.FILE_TRANSFER:
            self._inquiries.on_values(now_ns)
        elif not self._has_buffered_events and asdu.cause == Cause.SPONTANEOUS:
            time_ns = self.intake.oldest_time_ns
            self._has_buffered_events = time_ns is not None and time_ns < self._started_ns - LATE_NS

    def handle_undecodable(
        self, addresses: Iterable[int], *, is_broken: bool, received_ns: int, now_ns: int
    ) -> None:
        """Handle an undecodable ASDU that refers to `addresses`, and schedule a rate-limited interrogation.

        If `is_broken`, the ASDU is malformed and the addresses may be wrong too. Otherwise it is well-formed
        but of an unknown type.
        """
        self.health.failure_count += 1
        self._has_responded = True
        self._all_decoded = False
        is_ours = self.intake.mark_undecodable(addresses, received_ns=received_ns, monotonic_ns=now_ns)
        if self._is_started and (is_ours or is_broken):
            self._timetable.set_by("reading again", max(now_ns, self._next_reread_ns))

    def schedule_unmapped_log(self, now_ns: int) -> bool:
        """Schedule a log message about objects that have no tag; return whether that is a new deadline."""
        if not self.intake.unmapped.is_new or "unmapped points" in self._timetable:
            return False
        self._timetable.set("unmapped points", now_ns + GATHER_NS)
        return True

    def watch_periodic(self, now_ns: int) -> bool:
        """Schedule the next check of the periodic points; return whether that is a new deadline."""
        if not self.intake.periodic.periods_ns or not self._is_started or "periodic" in self._timetable:
            return False
        self._timetable.set("periodic", self.intake.periodic.next_check_ns(now_ns))
        return True

    def handle_clock(self, asdu: Asdu, received_ns: int) -> None:
        """Handle a clock message, which may change the hour of the events that follow."""
        if asdu.test or asdu.negative or not asdu.addresses:
            return
        if asdu.cause == Cause.SPONTANEOUS:
            self.intake.short_times.announce(asdu.columns[0][-1], received_ns)
        elif asdu.cause == Cause.ACTIVATION_CONFIRMATION:
            self.intake.short_times.on_clock_set(received_ns)

    def handle_response(self, asdu: Asdu, now_ns: int) -> None:
        """Handle a response to a request, or the station's end of initialisation."""
        self._has_responded = True
        if asdu.type_id == TypeId.M_EI_NA_1:
            _log.info("station has initialised", extra={"device": self.name})
            if self._is_started:
                self.on_transfer_start(now_ns)
            return
        if self._inquiries.handle_response(asdu, now_ns):
            self.health.is_responding |= asdu.cause < Cause.UNKNOWN_TYPE
            if asdu.cause == Cause.UNKNOWN_COMMON_ADDRESS:
                self._has_delivered = False
                self.intake.end(MISSING, received_ns=self._clock.wall_ns(), monotonic_ns=now_ns)

    def deadline_ns(self) -> int | None:
        """Return the time at which `on_deadline` must be called, or None."""
        deadlines = self._timetable.next_ns(), self._inquiries.deadline_ns
        return min([at_ns for at_ns in deadlines if at_ns is not None], default=None)

    def on_deadline(self, now_ns: int) -> None:
        """Run the tasks that are due."""
        self._inquiries.on_deadline(now_ns)
        poll_settings = self._poll_settings
        for task in self._timetable.take(now_ns):
            if task == "interrogation":
                self._interrogate(now_ns)
            elif task == "clock":
                self._set_clock(now_ns)
            elif task == "unmapped points":
                self.intake.unmapped.log_new()
            elif task == "periodic":
                self.intake.mark_overdue(received_ns=self._clock.wall_ns(), monotonic_ns=now_ns)
                self.watch_periodic(now_ns)
            elif task == "reading again":
                self._next_reread_ns = now_ns + REREAD_INTERVAL_NS
                self._interrogate(now_ns)
                if poll_settings.counters_every_ns:
                    self._read_counters(now_ns)
            # without the freeze, a read would repeat the previous period
            elif poll_settings.freeze is Freeze.READ or not self.guard.is_read_only():
                self._inquiries.enqueue(
                    inquiry.counters(poll_settings.counter_groups, poll_settings.freeze), now_ns
                )

    def take_over(self, now_ns: int) -> None:
        """Set the clock if that was skipped while the gateway was not active."""
        if self._is_started and self._is_clock_deferred:
            self._is_clock_deferred = False
            self._timetable.set("clock", now_ns)

    # Requests

    def _interrogate(self, now_ns: int) -> None:
        if self._poll_settings.interrogate_every_ns:
            self._timetable.set("interrogation", now_ns + self._poll_settings.interrogate_every_ns)
        self._inquiries.enqueue(inquiry.interrogation(self._poll_settings.groups), now_ns)

    def _read_counters(self, now_ns: int) -> None:
        self._inquiries.enqueue(inquiry.counters(self._poll_settings.counter_groups), now_ns)

    def _set_clock(self, now_ns: int) -> None:
        self._timetable.set("clock", now_ns + self._poll_settings.set_clock_every_ns)
        self._inquiries.enqueue([CLOCK], now_ns)

    def _send_step(self, step: Step) -> str | None:
        if step.is_write and self.guard.is_read_only():
            self._is_clock_deferred |= step == CLOCK
            return None
        element: object = step.octet
        if step.type_id == TypeId.C_CS_NA_1:
            if not self._clock.is_synchronised():
                if not self._clock_warning_logged:
                    self._clock_warning_logged = True
                    _log.warning(
                        "station clock was not set",
                        extra={"device": self.name, "reason": unsynchronised_reason(self._clock)},
                    )
                return None
            self._clock_warning_logged = False
            element = self._zone.write(self._clock.wall_ns())
        return self._send(
            Asdu(
                step.type_id,
                Cause.ACTIVATION,
                self.common_address,
                (0,),
                ((element,),),
                originator=self._originator,
            )
        )

    def _on_step_started(self, step: Step) -> None:
        self._all_decoded, self._has_responded, self._last_request_ns = (
            True,
            False,
            self._clock.monotonic_ns(),
        )
        if step.type_id == TypeId.C_IC_NA_1:
            self.health.scan_count += 1
        if step.has_end:
            self.intake.start_interrogation(has_counters=step.type_id == TypeId.C_CI_NA_1)

    def _log_missing(self) -> None:
        """Log the tags that the interrogation omitted, usually because of a wrong address.

        Logged only once, since a station may legitimately report fewer points at times.
        """
        missing = [] if self._missing_warning_logged else self.intake.missing()
        if missing:
            self._missing_warning_logged = True
            _log.warning(
                "some tags are missing from the station's interrogation response",
                extra={"device": self.name, "tags": first_few(missing, MISSING_SHOWN_MAX)},
            )

    def _end_interrogation(self, step: Step, now_ns: int) -> None:
        if step.type_id == TypeId.C_IC_NA_1:
            self._has_been_interrogated = self._has_delivered = True
            if step.octet == QOI_STATION and self._all_decoded:
                self._log_missing()
                self.intake.expect_missing(now_ns)
        missing = self.intake.end_interrogation(
            step,
            is_whole=self._all_decoded,
            is_last=not len(self._inquiries),
            received_ns=self._clock.wall_ns(),
            monotonic_ns=now_ns,
        )
        if missing:
            _log.warning(
                "station no longer reports these points; their tags are set to bad quality",
                extra={"device": self.name, "tags": first_few(missing, MISSING_SHOWN_MAX)},
            )

    def _on_step_ended(self, step: Step, error: str) -> None:
        now_ns = self._clock.monotonic_ns()
        if step.has_end and error:
            self.intake.abort_interrogation()
            if step.type_id == TypeId.C_IC_NA_1 and self._has_been_interrogated and not self._has_responded:
                self._has_delivered = False
                self._on_unresponsive(self, self._last_request_ns)
        elif step.has_end:
            self._end_interrogation(step, now_ns)
        if error:
            self.health.failure_count += 1
            reason = f"{step.description}: {error}"
            if reason != self.health.reason:
                _log.warning("request to station failed", extra={"device": self.name, "reason": reason})
            self.health.set_problem(step.type_id, reason)
            if step.type_id == TypeId.C_IC_NA_1:
                self._timetable.set_by("interrogation", now_ns + RETRY_NS)
            return
        if self.health.clear_problem(step.type_id):
            _log.info("requests to station succeed again", extra={"device": self.name})
        if step.type_id == TypeId.C_IC_NA_1 and self._has_buffered_events:
            # Buffered events may have arrived after newer values, so interrogate again to get the current
            # state.
            self._has_buffered_events = False
            self._started_ns = 0
            self._inquiries.enqueue(inquiry.interrogation(self._poll_settings.groups), now_ns)
