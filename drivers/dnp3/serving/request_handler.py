"""Handles a master's requests other than reads and controls: time sync, counter freezes,
restarts and files.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import Final, Protocol

import msgspec

from drivers.dnp3.serving.classes import Classes
from drivers.dnp3.serving.database import COUNTER, DEADBAND, TIME, StaticData
from drivers.dnp3.serving.file_server import GROUP, FileServer
from drivers.dnp3.serving.freezing import Freezer
from drivers.dnp3.serving.operating import Operator
from drivers.dnp3.serving.served_point import ServedPoint
from drivers.dnp3.timestamps import TIME_MS_MAX
from drivers.dnp3.wire.events import RequestReceived
from drivers.dnp3.wire.objects import Objects, single
from drivers.dnp3.wire.terms import CONTROL_FUNCTIONS, Function, Indications, Qualifier
from gateway.core.clock import Clock
from gateway.core.tasks import Launch
from gateway.kit.centre_time import CentreTime

_log = logging.getLogger("gateway.dnp3")

FREEZES: Final = frozenset({Function.FREEZE, Function.FREEZE_NO_ACK})
FREEZES_AT: Final = frozenset({Function.FREEZE_AT_TIME, Function.FREEZE_AT_TIME_NO_ACK})
CLEARS: Final = frozenset({Function.FREEZE_CLEAR, Function.FREEZE_CLEAR_NO_ACK})
RESTARTS: Final = frozenset({Function.COLD_RESTART, Function.WARM_RESTART})
TIME_VALID_NS: Final = 3_600_000_000_000  # validity of a master's time before it is requested again
RESTART_MS: Final = 1000  # approximate restart delay reported to the master
_AT_RECORDED: Final = 3  # g50v3
_WITH_INTERVAL: Final = 2  # g50v2
_HOUR_NS: Final = 3_600_000_000_000
_OFFSET_CHANGE_NS: Final = 1_000_000_000  # change in clock offset that is logged again
_NO_ERRORS: Final = Indications(0)


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """The optional requests that an outstation accepts."""

    takes_clock: bool = False
    takes_restart: bool = False
    takes_deadbands: bool = False
    takes_classes: bool = False
    takes_clears: bool = False

    def functions(self, *, has_files: bool, file_functions: frozenset[Function]) -> frozenset[Function]:
        """Return the function codes that are handled rather than rejected."""
        supported = CONTROL_FUNCTIONS | FREEZES | FREEZES_AT | {Function.WRITE}
        supported |= RESTARTS if self.takes_restart else frozenset()
        supported |= CLEARS if self.takes_clears else frozenset()
        supported |= {Function.ASSIGN_CLASS} if self.takes_classes else frozenset()
        return supported | (file_functions if has_files else frozenset())


class Host(Protocol):
    """The interface to the connected master that a `RequestHandler` serves."""

    @property
    def name(self) -> str:
        """The master's display name."""
        ...

    def respond(
        self, request: RequestReceived, objects: Sequence[Objects], errors: Indications = _NO_ERRORS
    ) -> bool:
        """Send the response to a request. Return False if the master is no longer waiting for it."""
        ...

    def set_time(self, master_time: CentreTime) -> None:
        """Set the master's time, which is used to timestamp events."""
        ...

    def restart(self) -> None:
        """Restart the session once the response has been sent."""
        ...


class RequestHandler:
    """Handles the requests of one master that the protocol session passes to the application."""

    def __init__(
        self,
        host: Host,
        *,
        data: StaticData,
        classes: Classes,
        freezer: Freezer,
        operator: Operator,
        file_server: FileServer | None,
        policy: Policy,
        clock: Clock,
        launch: Launch,
        on_rejected: Callable[[str], None],
    ) -> None:
        self._host: Final = host
        self._data: Final = data
        self._classes: Final = classes
        self._freezer: Final = freezer
        self._operator: Final = operator
        self._file_server: Final = file_server
        self._policy: Final = policy
        self._clock: Final = clock
        self._launch: Final = launch
        self._on_rejected: Final = on_rejected
        self._time: CentreTime | None = None
        self._offset_ns: int | None = None

    def handle(self, request: RequestReceived) -> None:
        """Handle a request. The response may be sent immediately or later."""
        function = request.function
        if function in CONTROL_FUNCTIONS:
            self._operator.handle(request)
        elif function in FREEZES | CLEARS:
            self._freeze(request)
        elif function in FREEZES_AT:
            self._freeze_at(request)
        elif function == Function.ASSIGN_CLASS:
            self._respond(request, self._classes.assign(request.objects))
        elif function in RESTARTS:
            self._host.respond(request, [single(52, 2, RESTART_MS)])
            self._host.restart()
        elif function == Function.WRITE and all(header.group != GROUP for header in request.objects):
            is_deadband = self._policy.takes_deadbands and any(
                header.group == DEADBAND for header in request.objects
            )
            self._respond(
                request, self._set_deadbands(request.objects) if is_deadband else self._write(request)
            )
        elif self._file_server is not None:
            self._launch("dnp3 file", self._handle_file_request(request, self._file_server))
        else:
            self._respond(request, Indications.NO_FUNCTION)

    def _respond(self, request: RequestReceived, errors: Indications) -> None:
        if errors:
            self._on_rejected(Function(request.function).name.lower().replace("_", " "))
        if request.wants_answer:
            self._host.respond(request, (), errors)

    # --- counters -------------------------------------------------------------------------------------------

    def _freeze(self, request: RequestReceived) -> None:
        """Freeze the requested counters that exist. Freeze-and-clear applies to all of them or none."""
        errors = _NO_ERRORS if request.objects else Indications.PARAMETER_ERROR
        chosen: list[ServedPoint] = []
        for header in request.objects:
            counters, missing = self._counters(header)
            chosen += counters
            errors |= missing
        clears = request.function in CLEARS
        if clears and (errors or not all(point.is_tally for point in chosen)):
            self._respond(request, errors or Indications.PARAMETER_ERROR)
        else:
            self._freeze_now(request, chosen, errors, clear=clears)

    def _freeze_now(
        self,
        request: RequestReceived,
        chosen: Sequence[ServedPoint],
        errors: Indications,
        *,
        clear: bool = False,
    ) -> None:
        if self._freezer.freeze_at_once(chosen):
            self._respond(request, errors)
        else:
            self._launch("dnp3 freeze", self._finish_freeze(request, chosen, errors, clear=clear))

    async def _finish_freeze(
        self, request: RequestReceived, chosen: Sequence[ServedPoint], errors: Indications, *, clear: bool
    ) -> None:
        if not await self._freezer.freeze(chosen, clear=clear):
            errors |= Indications.PARAMETER_ERROR  # no more specific IIN bit exists
        self._respond(request, errors)

    def _freeze_at(self, request: RequestReceived) -> None:
        """Schedule a freeze from a time-and-interval object followed by counters.

        Applies to all of them or none.
        """
        schedule = request.objects[0] if request.objects else None
        if (
            schedule is None
            or (schedule.group, schedule.variation) != (TIME, _WITH_INTERVAL)
            or len(schedule.indexes) != 1
        ):
            self._respond(request, Indications.PARAMETER_ERROR)
            return
        at_ms, every_ms = schedule.column("time")[0], schedule.column("interval")[0]
        chosen: list[ServedPoint] = []
        errors = _NO_ERRORS
        for header in request.objects[1:]:
            counters, missing = self._counters(header)
            chosen += counters
            errors |= missing
        if errors or not chosen:
            self._respond(request, errors or Indications.PARAMETER_ERROR)
        elif at_ms == TIME_MS_MAX:
            self._freezer.unschedule(chosen)
            self._respond(request, _NO_ERRORS)
        elif at_ms or every_ms:
            is_planned = self._freezer.plan(chosen, self._to_local_ns(at_ms), every_ms * 1_000_000)
            self._respond(request, _NO_ERRORS if is_planned else Indications.PARAMETER_ERROR)
        else:
            self._freeze_now(request, chosen, errors)

    def _to_local_ns(self, at_ms: int) -> int:
        """Convert a master's time to ns on the gateway's clock; 0 means the start of the current hour.

        The master's clock offset is applied only if the gateway's clock is not synchronised.
        """
        wall_ns = self._clock.wall_ns()
        master_ns = None
        if self._time is not None and not self._clock.is_synchronised():
            master_ns = self._time.convert(wall_ns, self._clock.monotonic_ns())
        now_ns = wall_ns if master_ns is None else master_ns
        at_ns = self._data.zone.read(at_ms, now_ns)[0] or at_ms * 1_000_000
        return wall_ns - now_ns + (at_ns or now_ns // _HOUR_NS * _HOUR_NS)

    def _counters(self, header: Objects) -> tuple[list[ServedPoint], Indications]:
        """Return the counters that an object header selects, and the error indication if there are none."""
        if header.group != COUNTER:
            return [], Indications.OBJECT_UNKNOWN
        counters = self._data.points(COUNTER, None if header.qualifier == Qualifier.ALL else header.indexes)
        return counters, _NO_ERRORS if counters else Indications.PARAMETER_ERROR

    def _set_deadbands(self, objects: Sequence[Objects]) -> Indications:
        errors = self._data.set_deadbands(objects)
        if not errors:
            count = sum(len(header.indexes) for header in objects)
            _log.info("master set deadbands", extra={"master": self._host.name, "points": count})
        return errors

    # --- time synchronisation -------------------------------------------------------------------------------

    def _write(self, request: RequestReceived) -> Indications:
        """Handle a write of the time, and return any error indication. Other objects are rejected."""
        times = [
            header
            for header in request.objects
            if header.group == TIME and header.variation in (1, _AT_RECORDED)
        ]
        if len(times) != 1 or len(request.objects) != 1 or not times[0].indexes:
            return Indications.OBJECT_UNKNOWN if request.objects else Indications.PARAMETER_ERROR
        written_ns = self._data.zone.read(times[0].columns[0][0], self._clock.wall_ns())[0]
        if written_ns is None or not self._policy.takes_clock:
            return Indications.PARAMETER_ERROR
        at_ns = request.at_ns
        if times[0].variation == _AT_RECORDED:
            if not request.recorded_ns:
                return Indications.PARAMETER_ERROR  # no "record current time" request preceded it
            at_ns = request.recorded_ns
        wall_ns = self._clock.wall_ns() - (self._clock.monotonic_ns() - at_ns)
        self._time = CentreTime(written_ns, wall_ns, at_ns)
        self._host.set_time(self._time)
        offset_ns = written_ns - wall_ns
        if self._offset_ns is None or abs(offset_ns - self._offset_ns) > _OFFSET_CHANGE_NS:
            self._offset_ns = offset_ns
            fields = {
                "master": self._host.name,
                "apart_s": round(offset_ns / 1e9, 3),
                "ours_synchronised": self._clock.is_synchronised(),
            }
            _log.info("master sent its time; the gateway's clock is not changed", extra=fields)
        return _NO_ERRORS

    # --- files ----------------------------------------------------------------------------------------------

    async def _handle_file_request(self, request: RequestReceived, file_server: FileServer) -> None:
        objects = await file_server.respond(request.function, request.objects)
        if objects is None:
            self._respond(request, Indications.PARAMETER_ERROR)
        elif request.wants_answer:
            self._host.respond(request, objects)
