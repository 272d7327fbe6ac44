"""Alarms in a redundant pair. Each gateway evaluates its own, and they share what operators do.

An acknowledgement belongs to one activation. In doubt, the alarm stays unacknowledged.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import partial
from itertools import islice
from typing import Any, Final

import msgspec

from gateway.api.ports import Ports
from gateway.core.alarms import AlarmAction, AlarmState
from gateway.core.pair.duty import Duty, OutputGate
from gateway.core.pair.shared_state import Absence, Confirm, Entries, Replacement, SharedTable
from gateway.core.quality import BAD
from gateway.features.alarms.evaluation.alarm import Alarm, NoData
from gateway.features.alarms.evaluation.register import UNSHELVED
from gateway.features.alarms.operating.actions import Request, state_changes
from gateway.features.alarms.operating.operator_actions import CHUNK, audit_record
from gateway.features.alarms.pair.pending_ends import PendingEnds
from gateway.features.alarms.publishing.restatement import PER_SECOND, AbsentFault
from gateway.features.alarms.saving.pair_state import End, Run
from gateway.features.alarms.service import AlarmService

_log = logging.getLogger("gateway.alarms")

_UNDOES: Final = {
    AlarmAction.UNSHELVE: AlarmAction.SHELVE,
    AlarmAction.IN_SERVICE: AlarmAction.OUT_OF_SERVICE,
}
_OF_ACTIVATION: Final = frozenset({AlarmAction.ACKNOWLEDGE, AlarmAction.CONFIRM, AlarmAction.COMMENT})
_JOINING_ROUNDS: Final = 3
# Limit (Cluster): Alarm actions that a pair keeps for the history of a gateway that is out of contact.
# Beyond: The oldest are only in the other gateway's history. A bulk action counts once for each 20 alarms.
LOG_ENTRIES_MAX: Final = 1000
_NAMES_PER_ENTRY: Final = 20
_HANDLING: Final = ("is_acknowledged", "is_confirmed")
_CONDITION: Final = ("is_active", "is_latched", "onset_ns", "value", "onset_value", "source_time_ns")


class Action(msgspec.Struct, frozen=True):
    """An operator's last action of one kind on an alarm, or without `alarm` an entry for the history.

    The two are separate because a later action replaces the state of an earlier one, but not its record.
    """

    alarm: str
    request: Request
    wall_ns: int
    was_active: bool
    logged: tuple[str, ...] | None = None  # the alarms whose history gets it; by default `alarm`

    def effect(self, state: AlarmState, now_ns: int) -> dict[str, Any]:
        """Return the fields that it changes on the other gateway, where it may arrive much later."""
        request, is_same_activation = self.request, (state.onset_ns or 0) <= self.wall_ns
        changes = state_changes(request, self.wall_ns)
        if request.action in _OF_ACTIVATION and not is_same_activation:
            return {}
        if request.action is AlarmAction.SHELVE:
            has_cleared = not is_same_activation or state.is_active is not self.was_active
            if self.wall_ns + request.for_ns <= now_ns or (request.once and has_cleared):
                changes = UNSHELVED
        is_new = any(getattr(state, name) != value for name, value in changes.items() if name != "changed_by")
        return changes if is_new else {}

    def is_lasting(self, now_ns: int) -> bool:
        """Return whether it would still silence an alarm that appears later."""
        request = self.request
        if request.action is AlarmAction.SHELVE:
            return not request.once and now_ns < self.wall_ns + request.for_ns
        return request.action is AlarmAction.OUT_OF_SERVICE


class _Query(msgspec.Struct, frozen=True):
    names: list[str]
    sequence: int
    has_joined: bool  # set once after a start, when it may have published states that were outdated
    absent: dict[str, AbsentFault] = {}  # from `Restatement.absent`, because a standby publishes nothing
    ends: list[End] = []
    run: Run | None = None
    active: list[str] = []  # those of `names` whose end it will report


class _Snapshot(msgspec.Struct, frozen=True):
    alarms: list[AlarmState]
    silent_ns: dict[str, int]  # the time without values, by no-data alarm
    sequence: int
    handled_ends: list[tuple[str, int]] = []
    run: Run | None = None


class SharedAlarms:
    """The `TableOwner` of operator actions, and the `Follower` for activations that the standby missed."""

    def __init__(self, ports: Ports) -> None:
        self._ports: Final = ports
        self._confirm: Confirm  # set by `confirm_with`
        self._unlisted: dict[str, bytes] = {}
        self._differing: dict[str, tuple[int, int]] = {}  # both sequence numbers at the last snapshot
        self._sent_absent: dict[str, AbsentFault] = {}  # in the last query
        self._rounds = 0  # snapshots that this run has followed
        self._ends: Final = PendingEnds(ports)
        self._queried_upto = 0  # the sequence number at the last query
        self._gate: Final = ports.host(OutputGate)
        self._gate.on_change(self._restate_at_takeover)

    def confirm_with(self, confirm: Confirm) -> None:
        """As `SharedTable.confirm_with`."""
        self._confirm = confirm

    def _service(self) -> AlarmService | None:
        if (service := self._ports.service(AlarmService, running_only=False)) is None:
            return None
        service.actions.share = partial(self._share, service)
        self._ends.attach(service)
        self._ends.published_upto = self._ends.published_upto or _sequence(service)
        return service

    async def _share(self, service: AlarmService, request: Request, states: Sequence[AlarmState]) -> None:
        kind = _UNDOES.get(request.action, request.action).name
        entries = {
            f"{kind} {state.name}": msgspec.json.encode(
                Action(state.name, request, state.changed_ns, state.is_active, logged=())
            )
            for state in states
        }
        pair = self._ports.site().pair
        for start in range(0, len(states), _NAMES_PER_ENTRY):
            names = tuple(state.name for state in states[start : start + _NAMES_PER_ENTRY])
            entry = Action("", request, states[start].changed_ns, was_active=False, logged=names)
            key = f"LOG {pair.member if pair else 0} {service.pair_state.logged % LOG_ENTRIES_MAX}"
            entries[key] = msgspec.json.encode(entry)
            service.pair_state.logged += 1
        service.save_later()
        self._unlisted |= entries
        if reason := await self._confirm(entries):
            _log.warning("an alarm action may reach the partner only later", extra={"reason": reason})

    async def shared_entries(self) -> Entries:
        """Return the actions since the last call. After a takeover, also publish the pending ends."""
        if (service := self._service()) is not None and self._gate.duty is Duty.ACTIVE:
            self._ends.remove(service, self._ends.publish(service, self._ends.next_ends()))
        entries, self._unlisted = self._unlisted, {}
        return Entries(entries, Absence.UNCHANGED)

    async def merge_entries(self, changes: Mapping[str, Replacement]) -> Collection[str]:
        """Repeat the partner's actions."""
        if (service := self._service()) is None:
            return ()
        actions, now_ns = service.actions, self._ports.clock.wall_ns()
        received = {key: msgspec.json.decode(new, type=Action) for key, (_, new) in changes.items() if new}
        done, lines, has_changed = [], [], False
        async with actions.write_lock:
            for key, action in sorted(received.items(), key=lambda item: item[1].wall_ns):
                alarm = actions.register.find(action.alarm)
                if key in self._unlisted or (action.alarm and alarm is None and action.is_lasting(now_ns)):
                    continue
                done.append(key)
                if alarm is not None and (effect := action.effect(alarm.state, now_ns)):
                    actions.update(alarm, effect)
                    has_changed = True
                names = (action.alarm,) if action.logged is None else action.logged
                lines += [audit_record(action.request, name, action.wall_ns, actions.names) for name in names]
                if len(done) % CHUNK == 0:
                    await asyncio.sleep(0)
            if has_changed or lines:
                await actions.record(lines)
        return done

    def _restate_at_takeover(self) -> None:
        """Publish the listed alarms, so that acknowledgements name this gateway's sequence numbers."""
        if (service := self._service()) is None:
            return
        self._ends.published_upto = _sequence(service)
        if self._gate.duty in {Duty.ACTIVE, Duty.ISOLATED}:
            service.restatement.repeat(state.name for state in service.current())

    def query(self) -> bytes:
        """Return the names of the listed alarms."""
        if (service := self._service()) is None:
            return msgspec.msgpack.encode(_Query([], 0, has_joined=False))
        listed = service.current()
        names, active = [state.name for state in listed], [state.name for state in listed if state.is_active]
        has_joined, self._sent_absent = self._rounds == _JOINING_ROUNDS, _next_absent(service)
        # Within one round, the active gateway has usually published the same end.
        ends = [end for end in self._ends.next_ends() if end.state.sequence <= self._queried_upto]
        self._queried_upto = _sequence(service)
        return msgspec.msgpack.encode(
            _Query(
                names,
                self._queried_upto,
                has_joined,
                self._sent_absent,
                ends,
                self._ends.describe_run(service),
                active,
            )
        )

    def snapshot(self, query: bytes) -> bytes:
        """Return the alarms that either gateway lists, if their conditions are known or need attention."""
        if (service := self._service()) is None:
            return b""
        standby, register = msgspec.msgpack.decode(query, type=_Query), service.actions.register
        service.sequence_clock.advance_to(standby.sequence)
        for name, absent in (_next_absent(service) | standby.absent).items():
            service.restatement.absent.pop(name, None)
            if name not in standby.names:
                service.publish_absent(absent)
        alarms = dict.fromkeys((*register.list_alarms(), *filter(None, map(register.find, standby.names))))
        active_there = set(standby.active)
        self._ends.meet(service, standby.run, active_there)
        if standby.has_joined:
            service.restatement.repeat(
                alarm.spec.name
                for alarm in alarms
                if alarm.state.is_active or alarm.spec.name not in active_there
            )
        now_ns = self._ports.clock.monotonic_ns()
        silent_ns = {
            watch.alarm.spec.name: watch.silent_ns(now_ns)
            for watch in service.no_data_watches
            if not watch.has_data
        }
        known = [
            alarm.state
            for alarm in alarms
            if not alarm.reading.quality & BAD
            or alarm.spec.name in silent_ns
            or (alarm.state.is_active and not alarm.state.is_acknowledged)
        ]
        handled = self._ends.publish(service, standby.ends)
        return msgspec.msgpack.encode(
            _Snapshot(known, silent_ns, _sequence(service), handled, self._ends.describe_run(service))
        )

    def follow(self, snapshot: bytes) -> None:
        """Adopt each difference that two snapshots in a row show, when no action is in flight."""
        if (service := self._service()) is None:
            return
        active, actions = msgspec.msgpack.decode(snapshot, type=_Snapshot), service.actions
        self._rounds += 1
        if service.receivers is not None:
            service.receivers.leave_to_partner()
        self._ends.remove(service, active.handled_ends)
        self._ends.meet(service, active.run)
        for name in self._sent_absent:
            service.restatement.absent.pop(name, None)
        service.sequence_clock.advance_to(active.sequence)
        for watch in service.no_data_watches:
            watch.follow(active.silent_ns.get(watch.alarm.spec.name), self._ports.clock.monotonic_ns())
        before, self._differing = self._differing, {}
        for state in active.alarms:
            alarm = actions.register.find(state.name)
            if alarm is not None and (changes := _differences(alarm, state)):
                self._differing[state.name] = alarm.state.sequence, state.sequence
                if before.get(state.name) == self._differing[state.name]:
                    actions.update(alarm, changes)


def _next_absent(service: AlarmService) -> dict[str, AbsentFault]:
    return dict(islice(service.restatement.absent.items(), PER_SECOND))


def _sequence(service: AlarmService) -> int:
    return max(service.sequence_clock.now(), service.actions.register.last)


def _differences(alarm: Alarm, active: AlarmState) -> dict[str, Any]:
    """Return the fields that the standby's alarm takes from the active gateway's."""
    own, check = alarm.state, alarm.spec.check
    is_unread = alarm.reading.quality & BAD and check is not None and not isinstance(check, NoData)
    names: tuple[str, ...] = ()
    if is_unread and (active.is_retained or active.onset_ns == own.onset_ns):
        names = (*_HANDLING, *_CONDITION)
    elif is_unread:  # the active gateway never saw this activation, so it is still to be acknowledged
        names = ("is_active",)
    elif own.is_active and active.is_active:
        names = _HANDLING
    changes = {name: getattr(active, name) for name in names if getattr(active, name) != getattr(own, name)}
    if changes:
        changes |= {
            "comment": active.comment,
            "comment_by": active.comment_by,
            "changed_by": active.changed_by,
            "quality": alarm.reading.quality,
        }
        if own.is_shelved_once and own.is_active and not active.is_active:
            changes |= UNSHELVED
    return changes


def tables(ports: Ports) -> Iterator[SharedTable]:
    """As `Feature.shared_tables`."""
    alarms = SharedAlarms(ports)
    yield SharedTable("alarms", alarms, is_public=True, follower=alarms, confirm_with=alarms.confirm_with)
