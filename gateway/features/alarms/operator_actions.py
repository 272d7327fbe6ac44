"""What people do about alarms: judged, on disk, and only then true. One request after the other."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

import msgspec

from gateway.core.alarms import AlarmAction, AlarmState
from gateway.core.errors import StorageError
from gateway.core.tasks import RunInThread
from gateway.features.alarms.actions import Request, changes, objection
from gateway.features.alarms.alarm import Alarm, ClockReading
from gateway.features.alarms.register import AlarmRegister
from gateway.features.alarms.storage import AlarmLine, AlarmStorage, SavedAlarms
from gateway.pipeline.translate.payload import rfc3339

DID: Final = {
    AlarmAction.ACKNOWLEDGE: "acknowledged",
    AlarmAction.CONFIRM: "confirmed",
    AlarmAction.COMMENT: "commented",
    AlarmAction.SHELVE: "shelved",
    AlarmAction.UNSHELVE: "unshelved",
    AlarmAction.OUT_OF_SERVICE: "taken out of service",
    AlarmAction.IN_SERVICE: "returned to service",
}


class OperatorActions:
    """Carries them out."""

    def __init__(
        self,
        register: AlarmRegister,
        storage: AlarmStorage,
        *,
        now: Callable[[], ClockReading],
        run_in_thread: RunInThread,
        saved: Callable[[Iterable[AlarmState]], SavedAlarms],
    ) -> None:
        """`saved(proposed)`: what is to be on disk with these states."""
        self._register: Final = register
        self._storage: Final = storage
        self._now: Final = now
        self._run_in_thread: Final = run_in_thread
        self._saved: Final = saved
        self.turn: Final = asyncio.Lock()  # whoever writes the file has it
        self.shelve_max_ns = 0

    def objection(self, request: Request, alarm: Alarm) -> str:
        """Why it would be refused now; empty if it would not."""
        return objection(request, alarm.state, shelve_max_ns=self.shelve_max_ns)

    async def execute(self, request: Request, names: Sequence[str]) -> Mapping[str, str]:
        """By name, why it was refused; empty if it was done. All that are done are on disk together."""
        async with self.turn:
            refused: dict[str, str] = {}
            wanted: list[tuple[Alarm, AlarmState]] = []  # and how it was when that was worked out
            for name in names:
                alarm = self._register.find(name)
                refused[name] = (
                    f"there is no alarm {name}" if alarm is None else self.objection(request, alarm)
                )
                if alarm is not None and not refused[name]:
                    wanted.append((alarm, alarm.state))
            if not wanted:
                return refused
            now = self._now()
            new = changes(request, now.wall_ns)
            proposed = [self._register.proposed(alarm, now, **new) for alarm, _ in wanted]
            lines = [_line(request, state, now) for state in proposed]
            try:
                await self._run_in_thread(partial(self._storage.save_actions, lines, self._saved(proposed)))
            except StorageError as error:
                return refused | {one.name: f"{error}; nothing was changed" for one in proposed}
            for (alarm, before), state in zip(wanted, proposed, strict=True):
                refused[state.name] = self._accept(request, alarm, before, state)
            return refused

    def _accept(self, request: Request, alarm: Alarm, before: AlarmState, state: AlarmState) -> str:
        """It is on disk. Where the plant changed the alarm meanwhile, it is done to what it is now."""
        now = self._now()
        if alarm.state is before:
            self._register.accept(state, now)
            return ""
        if self._register.find(state.name) is not alarm:
            return f"there is no alarm {state.name} any more"
        seen = msgspec.structs.replace(request, sequence=before.sequence)
        why = self.objection(seen, alarm)
        if not why:
            self._register.accept(self._register.proposed(alarm, now, **changes(request, now.wall_ns)), now)
        return why


def _line(request: Request, state: AlarmState, now: ClockReading) -> AlarmLine:
    until_ns = state.shelved_until_ns if request.action is AlarmAction.SHELVE else None
    return AlarmLine(
        time=rfc3339(now.wall_ns) or str(now.wall_ns),
        by=request.by,
        alarm=state.name,
        did=DID[request.action],
        comment=request.comment,
        until="" if until_ns is None else rfc3339(until_ns) or "",
    )
