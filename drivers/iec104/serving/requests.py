"""Handle client requests: validate each one, then respond to it or reject it with the appropriate cause."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Final, Protocol

import msgspec

from drivers.iec104.information import COMMAND_OF
from drivers.iec104.serving.file_server import Files, FileServer
from drivers.iec104.serving.freezing import Freezer
from drivers.iec104.serving.group_clock import VALID_HOURS, GroupClock
from drivers.iec104.serving.inbox import UPLOAD_TYPES, Inbox
from drivers.iec104.serving.operating import CommandHandler
from drivers.iec104.serving.parameters import MEASURED, Parameters
from drivers.iec104.serving.responses import FrozenCounters, response_asdus
from drivers.iec104.serving.returns import Returns
from drivers.iec104.serving.served import Chunk, ServedObject, ServedStation, has_time
from drivers.iec104.timestamps import Zone
from drivers.iec104.wire.asdu import Asdu, confirmation
from drivers.iec104.wire.elements import (
    FREEZE_SHIFT,
    QCC_GENERAL,
    QOI_STATION,
    RQT_MASK,
    Freeze,
    ParameterActivation,
)
from drivers.iec104.wire.terms import Cause, TypeId
from gateway.core import quality as q
from gateway.core.clock import Clock, unsynchronised_reason
from gateway.core.point import Layout
from gateway.core.server import DeviceReader
from gateway.core.snapshot import Snapshot
from gateway.kit.centre_time import CentreTime
from gateway.pipeline.commands.checks import seconds
from gateway.pipeline.flow.values.point_in_time import PointInTimeView, SnapshotGetter

_log = logging.getLogger("gateway.iec104")

WARN_EVERY_NS: Final = 60_000_000_000
GROUPS: Final = range(QOI_STATION + 1, QOI_STATION + 17)  # QOI of interrogation groups 1 to 16
COUNTER_GROUPS: Final = range(1, 5)  # RQT
GENERAL_RESET: Final = 1  # QRP
RESET_REMOTE: Final = 2  # COI: initialised by a remote reset
_ACTIVATION: Final = frozenset({Cause.ACTIVATION})
_ACTIVATION_OR_DEACTIVATION: Final = frozenset({Cause.ACTIVATION, Cause.DEACTIVATION})
_FILES: Final = frozenset({Cause.FILE_TRANSFER})
_CAUSES: Final[Mapping[int, frozenset[Cause]]] = {
    TypeId.C_IC_NA_1: _ACTIVATION_OR_DEACTIVATION,
    TypeId.C_CI_NA_1: _ACTIVATION_OR_DEACTIVATION,
    TypeId.C_RD_NA_1: frozenset({Cause.REQUEST}),
    TypeId.C_CS_NA_1: _ACTIVATION,
    TypeId.C_TS_NA_1: _ACTIVATION,
    TypeId.C_TS_TA_1: _ACTIVATION,
    TypeId.C_RP_NA_1: _ACTIVATION,
    TypeId.F_SC_NA_1: _FILES | {Cause.REQUEST},  # REQUEST asks for the directory
    TypeId.F_AF_NA_1: _FILES,
    TypeId.F_SC_NB_1: _FILES | {Cause.REQUEST},
    TypeId.P_AC_NA_1: _ACTIVATION_OR_DEACTIVATION,
    **dict.fromkeys(UPLOAD_TYPES, _FILES),
    **dict.fromkeys(MEASURED, _ACTIVATION),
    **dict.fromkeys(COMMAND_OF, _ACTIVATION_OR_DEACTIVATION),
}
"""The supported types, and the causes of transmission that are allowed for each."""
_DOWNLOAD_TYPES: Final = frozenset({TypeId.F_SC_NA_1, TypeId.F_AF_NA_1, TypeId.F_SC_NB_1})
_BROADCAST_TYPES: Final = frozenset({TypeId.C_IC_NA_1, TypeId.C_CI_NA_1, TypeId.C_CS_NA_1, TypeId.C_RP_NA_1})


class Policy(msgspec.Struct, frozen=True, kw_only=True):
    """The settings that determine which client requests are accepted."""

    takes_clock: bool = False
    uses_clock: bool = False  # a group's time applies to it while the gateway's clock is not synchronised
    takes_reset: bool = False
    command_age_ns: int = 0  # 0: the timestamp of a command is not checked


class ServerState(msgspec.Struct, kw_only=True):
    """The state that all clients of a server share."""

    stations: Mapping[int, ServedStation]
    broadcast: int  # the common address that addresses all stations
    stale_ns: Mapping[Layout, int]
    zone: Zone
    policy: Policy
    files: Files = msgspec.field(default_factory=dict)
    inbox: Path | None = None  # directory for files uploaded by clients
    inbox_max: int = 0  # maximum total size of the uploaded files, in octets
    look: SnapshotGetter | None = None
    devices: DeviceReader | None = None
    returns: Returns = msgspec.field(default_factory=Returns)
    refused: Counter[str] = msgspec.field(default_factory=Counter)  # number of rejected requests, by reason
    clock_apart_ns: int | None = None  # last logged offset of a client's clock from the gateway's

    def snapshot(self, layouts: Iterable[Layout], now_ns: int) -> PointInTimeView:
        """Return a snapshot of the current values."""
        return PointInTimeView(self.values, layouts, now_ns=now_ns, stale_ns=self.stale_ns)

    def values(self, layout: Layout) -> Snapshot:
        """Return the live values of a layout."""
        assert self.look is not None  # set by `bind` before the server runs
        return self.look(layout)


class Host(Protocol):
    """The interface that request handlers need from their connection."""

    def send(self, asdu: Asdu) -> None:
        """Send an ASDU immediately."""
        ...

    def queue_response(self, asdus: Iterator[Asdu], name: tuple[int, ...]) -> bool:
        """Queue a response behind the waiting events. Return False if too many responses are pending."""
        ...

    def end(self, name: tuple[int, ...]) -> bool:
        """Cancel the named response. Return False if it is not pending."""
        ...

    def restart(self) -> None:
        """Discard the selections and the responses in progress."""
        ...


class Requests:
    """Handles the requests of one connection."""

    def __init__(
        self,
        state: ServerState,
        host: Host,
        command_handler: CommandHandler,
        file_server: FileServer,
        inbox: Inbox,
        parameters: Parameters,
        *,
        freezer: Freezer,
        group_clock: GroupClock,
        clock: Clock,
    ) -> None:
        self._freezer: Final = freezer
        self._state: Final = state
        self._host: Final = host
        self._command_handler: Final = command_handler
        self._file_server: Final = file_server
        self._inbox: Final = inbox
        self._parameters: Final = parameters
        self._clock: Final = clock
        self._group_clock: Final = group_clock
        self._warned_ns: int | None = None  # time of the last warning about a command's age
        self._handlers: Final[Mapping[int, Callable[[Asdu, ServedStation], None]]] = {
            TypeId.C_IC_NA_1: self._interrogate,
            TypeId.C_CI_NA_1: self._interrogate_counters,
            TypeId.C_RD_NA_1: self._read,
            TypeId.C_CS_NA_1: self._set_clock,
            TypeId.C_TS_NA_1: self._test,
            TypeId.C_TS_TA_1: self._test,
            TypeId.C_RP_NA_1: self._reset,
        }

    def handle(self, asdu: Asdu) -> None:
        """Handle one ASDU from the client."""
        causes = _CAUSES.get(asdu.type_id)
        is_missing = (asdu.type_id in _DOWNLOAD_TYPES and not self._state.files) or (
            asdu.type_id in UPLOAD_TYPES and self._state.inbox is None
        )
        if causes is None or is_missing:
            self.reject(asdu, "unknown type", Cause.UNKNOWN_TYPE)
        elif asdu.cause not in causes:
            self.reject(asdu, "unknown cause", Cause.UNKNOWN_CAUSE)
        elif asdu.common_address == self._state.broadcast and asdu.type_id in _BROADCAST_TYPES:
            for station in self._state.stations.values():
                self._handle_for_station(
                    msgspec.structs.replace(asdu, common_address=station.common_address), station
                )
        elif asdu.common_address not in self._state.stations:
            self.reject(asdu, "unknown common address", Cause.UNKNOWN_COMMON_ADDRESS)
        else:
            self._handle_for_station(asdu, self._state.stations[asdu.common_address])

    def handle_undecodable(self, command: Asdu | None) -> None:
        """Count a malformed ASDU. If it appears to be `command`, send a negative confirmation."""
        self._state.refused["not understood"] += 1
        if command is not None and command.cause in _ACTIVATION_OR_DEACTIVATION:
            self._decline(command)

    def reply(
        self, asdu: Asdu, cause: int, *, negative: bool = False, reason: str = "not carried out"
    ) -> None:
        """Mirror a request with a different cause. A negative response is counted under `reason`."""
        if negative:
            self._state.refused[reason] += 1
        self._host.send(confirmation(asdu, cause=cause, negative=negative))

    def reject(self, asdu: Asdu, reason: str, cause: int) -> None:
        """Reject an unsupported or misaddressed request by mirroring it with the negative `cause`."""
        self._state.refused[reason] += 1
        self._host.send(confirmation(asdu, cause=cause, negative=True))

    def _handle_for_station(self, asdu: Asdu, station: ServedStation) -> None:
        if len(asdu.addresses) != 1:  # every supported type has exactly one object
            self._decline(asdu)
        elif asdu.type_id in COMMAND_OF:
            self._command(asdu, station)
        elif asdu.type_id in _DOWNLOAD_TYPES or asdu.type_id in UPLOAD_TYPES:
            if not (self._inbox if asdu.type_id in UPLOAD_TYPES else self._file_server).handle(asdu):
                self.reply(asdu, asdu.cause, negative=True)
        elif asdu.type_id in MEASURED:
            self._load(asdu, station)
        elif asdu.type_id == TypeId.P_AC_NA_1:
            self._activate(asdu, station)
        elif asdu.type_id != TypeId.C_RD_NA_1 and asdu.addresses[0] != 0:
            self.reject(asdu, "unknown object address", Cause.UNKNOWN_OBJECT_ADDRESS)
        else:
            self._handlers[asdu.type_id](asdu, station)

    def _decline(self, asdu: Asdu) -> None:
        """Send a negative confirmation for a recognised request that is not executed."""
        response_causes = {
            Cause.DEACTIVATION: Cause.DEACTIVATION_CONFIRMATION,
            Cause.FILE_TRANSFER: Cause.FILE_TRANSFER,
        }
        self.reply(asdu, response_causes.get(Cause(asdu.cause), Cause.ACTIVATION_CONFIRMATION), negative=True)

    # Commands

    def _command(self, asdu: Asdu, station: ServedStation) -> None:
        served = station.commands.get(asdu.addresses[0])
        if served is None or COMMAND_OF[asdu.type_id] is not served.family:
            self.reject(asdu, "unknown object address", Cause.UNKNOWN_OBJECT_ADDRESS)
        elif has_time(asdu.type_id) and (reason := self._check_age(asdu.column("time")[0])):
            self._state.refused["too old"] += 1
            self._warn_of_age(asdu, reason)
            self._decline(asdu)
        else:
            self._command_handler.handle(asdu, served)

    def _check_age(self, time: bytes) -> str:
        """Return the reason for rejecting a command with this timestamp, or "" if it is recent enough."""
        limit_ns = self._state.policy.command_age_ns
        if not limit_ns:
            return ""
        time_ns, quality = self._state.zone.read(time)
        if time_ns is None or not q.is_good(quality):
            return "the control centre marked the timestamp as invalid"
        if self._clock.is_synchronised():
            age_ns = self._clock.wall_ns() - time_ns
        elif (centre := self._group_clock.valid_at(self._clock.monotonic_ns())) is not None:
            age_ns = centre.at(self._clock.monotonic_ns()) - time_ns
        else:
            reason = f"cannot determine the command's age: {unsynchronised_reason(self._clock)}"
            if self._state.policy.uses_clock:
                reason += f"; the control centre has not sent its time in the last {VALID_HOURS} hours"
            return reason
        if abs(age_ns) <= limit_ns:
            return ""
        direction = "old" if age_ns > 0 else "in the future"
        return (
            f"the timestamp is {seconds(abs(age_ns))} {direction}, `command_age` allows {seconds(limit_ns)}"
        )

    def _warn_of_age(self, asdu: Asdu, reason: str) -> None:
        """Log a rejected timestamp at most once a minute per connection, because the client may keep
        retrying.
        """
        now_ns = self._clock.monotonic_ns()
        if self._warned_ns is not None and now_ns - self._warned_ns < WARN_EVERY_NS:
            return
        self._warned_ns = now_ns
        facts = {"common_address": asdu.common_address, "address": asdu.addresses[0], "reason": reason}
        _log.warning("time-tagged command rejected", extra=facts)

    # Parameters of measured values

    def _load(self, asdu: Asdu, station: ServedStation) -> None:
        served = station.objects.get(asdu.addresses[0])
        if served is None or served.family is not MEASURED[asdu.type_id]:
            self.reject(asdu, "unknown object address", Cause.UNKNOWN_OBJECT_ADDRESS)
            return
        value, qualifier = asdu.columns
        stored_qualifier = self._parameters.load(served, value[0], qualifier[0])
        if stored_qualifier is None:
            self._decline(asdu)
        else:
            as_held = msgspec.structs.replace(asdu, columns=(value, (stored_qualifier,)))
            self.reply(as_held, Cause.ACTIVATION_CONFIRMATION)

    def _activate(self, asdu: Asdu, station: ServedStation) -> None:
        address, qualifier = asdu.addresses[0], asdu.columns[0][0]
        is_on = asdu.cause == Cause.ACTIVATION
        if qualifier not in _ACTIVATIONS:
            self._decline(asdu)
        elif (address == 0) != (qualifier == ParameterActivation.LOADED) or (
            address and address not in station.objects
        ):
            self.reject(asdu, "unknown object address", Cause.UNKNOWN_OBJECT_ADDRESS)
        elif not self._parameters.activate(station.common_address, address, is_on=is_on):
            self._decline(asdu)
        else:
            self.reply(asdu, Cause.ACTIVATION_CONFIRMATION if is_on else Cause.DEACTIVATION_CONFIRMATION)

    # Interrogations

    def _interrogate(self, asdu: Asdu, station: ServedStation) -> None:
        qualifier = asdu.columns[0][0]
        if qualifier == QOI_STATION:
            chunks: tuple[Chunk, ...] = station.general
        elif qualifier in GROUPS:
            chunks = station.groups.get(qualifier - QOI_STATION, ())
        else:
            self._decline(asdu)
            return
        # each cause has the same number as its qualifier
        self._respond(asdu, station, [(chunks, None)], cause=qualifier)

    def _interrogate_counters(self, asdu: Asdu, _station: ServedStation) -> None:
        if not self._freezer.in_turn(partial(self._handle_counter_request, asdu)):
            self._decline(asdu)

    def _handle_counter_request(self, asdu: Asdu) -> None:
        station = self._state.stations[asdu.common_address]
        request, freeze = asdu.columns[0][0] & RQT_MASK, asdu.columns[0][0] >> FREEZE_SHIFT
        if request == QCC_GENERAL:
            groups = station.counter_groups
        elif request in COUNTER_GROUPS:
            groups = {request: station.counter_groups.get(request, ())}
        else:
            self._decline(asdu)
            return
        if freeze == Freeze.READ or asdu.cause == Cause.DEACTIVATION:
            cause = Cause.REQUESTED_BY_GENERAL_COUNTER + (request if request != QCC_GENERAL else 0)
            parts = [
                (groups[group], self._freezer.frozen.get((station.common_address, group))) for group in groups
            ]
            self._respond(asdu, station, parts, cause=cause)
        elif freeze == Freeze.FREEZE:
            self.reply(asdu, Cause.ACTIVATION_CONFIRMATION)
            terminate = partial(self.reply, asdu, Cause.ACTIVATION_TERMINATION)
            self._freezer.freeze(station.common_address, groups, terminate)
        else:  # the counters belong to the devices, so the gateway cannot reset them
            self._decline(asdu)

    def _respond(
        self,
        asdu: Asdu,
        station: ServedStation,
        parts: Iterable[tuple[Iterable[Chunk], FrozenCounters | None]],
        *,
        cause: int,
    ) -> None:
        """Respond to an interrogation with a confirmation, the current values and a termination, or cancel
        the response on deactivation.

        Each of the `parts` has objects with their frozen values, or with None for the current ones.
        """
        name = (station.common_address, asdu.type_id, asdu.columns[0][0])
        if asdu.cause == Cause.DEACTIVATION:
            was_there = self._host.end(name)
            self.reply(asdu, Cause.DEACTIVATION_CONFIRMATION, negative=not was_there)
            return
        current = self._state.snapshot(station.layouts, self._clock.monotonic_ns())
        asdus = chain.from_iterable(
            response_asdus(
                chunks if frozen is None else frozen.chunks,
                current if frozen is None else frozen.moment,
                freeze_number=0 if frozen is None else frozen.number,
                common_address=station.common_address,
                cause=cause,
                originator=asdu.originator,
            )
            for chunks, frozen in parts
        )
        end = confirmation(asdu, cause=Cause.ACTIVATION_TERMINATION)
        is_taken = self._host.queue_response(chain(asdus, (end,)), name)
        self.reply(asdu, Cause.ACTIVATION_CONFIRMATION, negative=not is_taken)

    def _read(self, asdu: Asdu, station: ServedStation) -> None:
        served = station.objects.get(asdu.addresses[0])
        if served is None or served.plain_type is None:
            self.reject(asdu, "unknown object address", Cause.UNKNOWN_OBJECT_ADDRESS)
            return
        moment = self._state.snapshot((served.layout,), self._clock.monotonic_ns())
        asdus = response_asdus(
            (_single_object_chunk(served, served.plain_type),),
            moment,
            common_address=station.common_address,
            cause=Cause.REQUEST,
            originator=asdu.originator,
        )
        response = next(asdus, None)
        if response is None:  # its type has no descriptor to flag a bad value
            self.reply(asdu, Cause.REQUEST, negative=True)
        else:
            self._host.send(response)

    # Station-level commands

    def _set_clock(self, asdu: Asdu, station: ServedStation) -> None:  # noqa: ARG002 - shared clock
        state = self._state
        time_ns, quality = state.zone.read(asdu.columns[0][0])
        if time_ns is None or not state.policy.takes_clock:
            self._decline(asdu)
            return
        if state.policy.uses_clock:
            if not q.is_good(quality):
                self._decline(asdu)
                return
            if not asdu.test:
                self._group_clock.latest = CentreTime(
                    time_ns, self._clock.wall_ns(), self._clock.monotonic_ns()
                )
        offset_ns = time_ns - self._clock.wall_ns()
        if state.clock_apart_ns is None or abs(offset_ns - state.clock_apart_ns) > _OFFSET_CHANGE_NS:
            state.clock_apart_ns = offset_ns
            facts = {"apart_s": round(offset_ns / 1e9, 3), "ours_synchronised": self._clock.is_synchronised()}
            _log.info("client sent a clock synchronisation; the gateway's clock is not changed", extra=facts)
        self.reply(asdu, Cause.ACTIVATION_CONFIRMATION)

    def _test(self, asdu: Asdu, station: ServedStation) -> None:  # noqa: ARG002 - not needed
        self.reply(asdu, Cause.ACTIVATION_CONFIRMATION)

    def _reset(self, asdu: Asdu, station: ServedStation) -> None:
        if asdu.columns[0][0] != GENERAL_RESET or not self._state.policy.takes_reset:
            self._decline(asdu)  # includes requests to discard pending events, which must not be lost
            return
        self.reply(asdu, Cause.ACTIVATION_CONFIRMATION)
        self._host.restart()
        self._host.send(end_of_initialisation(station.common_address, RESET_REMOTE))


_ACTIVATIONS: Final = frozenset(ParameterActivation)
_OFFSET_CHANGE_NS: Final = 1_000_000_000  # change in the clock offset after which it is logged again


def _single_object_chunk(served: ServedObject, type_id: int) -> Chunk:
    return Chunk(type_id, (served,), is_sequence=False)


def end_of_initialisation(common_address: int, cause: int) -> Asdu:
    """Return an end of initialisation (M_EI_NA_1) with the given cause of initialisation (COI)."""
    return Asdu(TypeId.M_EI_NA_1, Cause.INITIALIZED, common_address, (0,), ((cause,),))
