"""Executes operator actions on alarms, one request at a time.

Each is validated and saved before it takes effect.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final

import msgspec

from gateway.aio.tasks.pacing import Pacer
from gateway.core.alarms import AlarmAction, AlarmState
from gateway.core.errors import StorageError
from gateway.core.tasks import RunInThread
from gateway.features.alarms.evaluation.alarm import Alarm, ClockReading
from gateway.features.alarms.evaluation.register import AlarmRegister
from gateway.features.alarms.operating.actions import Request, rejection_reason, state_changes
from gateway.features.alarms.saving.action_log import VERBS, AlarmAuditRecord
from gateway.features.alarms.saving.log_names import LogNames
from gateway.features.alarms.saving.storage import AlarmStorage, SavedAlarms
from gateway.pipeline.translate.payload import rfc3339

CHUNK: Final = 1000  # changes that are applied in one iteration of the event loop


class OperatorActions:
    """Validates, persists and applies operator actions on alarms."""

    def __init__(
        self,
        register: AlarmRegister,
        storage: AlarmStorage,
        *,
        now: Callable[[], ClockReading],
        run_in_thread: RunInThread,
        saved: Callable[[Iterable[AlarmState]], SavedAlarms],
        on_applied: Callable[[], None],
    ) -> None:
        """`saved(proposed)` returns the data to write to disk, including the proposed states.

        `on_applied` is called after each chunk of changes, so that they are published.
        """
        self._on_applied: Final = on_applied
        self.register: Final = register
        self._storage: Final = storage
        self._now: Final = now
        self._run_in_thread: Final = run_in_thread
        self._saved: Final = saved
        self.write_lock: Final = asyncio.Lock()  # held while the alarms file is being written
        self.shelve_max_ns = 0
        self.names = LogNames()
        # in a pair, receives each request with the resulting states
        self.share: Callable[[Request, Sequence[AlarmState]], Awaitable[None]] | None = None

    def rejection_reason(self, request: Request, alarm: Alarm) -> str:
        """Return the reason for rejecting the request now, or an empty string if it is allowed."""
        return rejection_reason(request, alarm.state, shelve_max_ns=self.shelve_max_ns)

    async def execute(self, request: Request, names: Sequence[str]) -> Mapping[str, str]:
        """Apply the request to the named alarms, saving all accepted changes together.

        Return the rejection reason for each name, which is empty on success.
        """
        async with self.write_lock:
            rejections: dict[str, str] = {}
            accepted: list[tuple[Alarm, AlarmState]] = []  # each with its state at validation
            for name in names:
                alarm = self.register.find(name)
                rejections[name] = (
                    f"there is no alarm {name}" if alarm is None else self.rejection_reason(request, alarm)
                )
                if alarm is not None and not rejections[name]:
                    accepted.append((alarm, alarm.state))
            if not accepted:
                return rejections
            now, pacer, lines = self._now(), Pacer(), list[AlarmAuditRecord]()
            new = state_changes(request, now.wall_ns)
            proposed = [self.register.propose_state(alarm, now, **new) for alarm, _ in accepted]
            for state in proposed:
                await pacer.pause()
                lines.append(audit_record(request, state.name, now.wall_ns, self.names))
            try:
                await self._run_in_thread(partial(self._storage.save_actions, lines, self._saved(proposed)))
            except StorageError as error:
                return rejections | {state.name: f"{error}; nothing was changed" for state in proposed}
            for count, ((alarm, before), state) in enumerate(zip(accepted, proposed, strict=True), 1):
                rejections[state.name] = self._accept(request, alarm, before, state)
                if count % CHUNK == 0:  # otherwise the queue of changes for uplinks could overflow
                    self._on_applied()
                    await asyncio.sleep(0)
            self._on_applied()
        if self.share is not None:
            await self.share(request, [state for state in proposed if not rejections[state.name]])
        return rejections

    def update(self, alarm: Alarm, changes: Mapping[str, Any]) -> None:
        """Apply changes that the other gateway of a pair has already made."""
        now = self._now()
        state = self.register.propose_state(alarm, now, **changes)
        if state.onset_ns != alarm.state.onset_ns:
            state = msgspec.structs.replace(state, onset_sequence=state.sequence)
        self.register.accept(state, now)
        self._on_applied()

    async def record(self, lines: Sequence[AlarmAuditRecord]) -> None:
        """Save what `update` has applied, and the partner's records.

        Hold `write_lock`. Raises `StorageError`.
        """
        await self._run_in_thread(partial(self._storage.save_partner_actions, lines, self._saved(())))

    def _accept(self, request: Request, alarm: Alarm, before: AlarmState, state: AlarmState) -> str:
        """Apply an action that has been saved, and return the rejection reason, if any.

        If the alarm changed in the meantime, the action is validated again and applied to its current state.
        """
        now = self._now()
        if self.register.find(state.name) is not alarm:
            return f"alarm {state.name} no longer exists"
        if alarm.state is before:
            self.register.accept(state, now)
            return ""
        seen = msgspec.structs.replace(request, sequence=before.sequence, if_match="")
        reason = self.rejection_reason(seen, alarm)
        if not reason:
            self.register.accept(
                self.register.propose_state(alarm, now, **state_changes(request, now.wall_ns)), now
            )
        return reason


def audit_record(request: Request, name: str, wall_ns: int, names: LogNames) -> AlarmAuditRecord:
    """Return the record of a request that was applied to the alarm `name` at `wall_ns`."""
    is_shelve = request.action is AlarmAction.SHELVE
    return AlarmAuditRecord(
        time=rfc3339(wall_ns) or str(wall_ns),
        by=request.by,
        alarm=name,
        did=VERBS[request.action],
        comment=request.comment,
        until=(is_shelve and rfc3339(wall_ns + request.for_ns)) or "",
        identity=names.identity(name),
    )
