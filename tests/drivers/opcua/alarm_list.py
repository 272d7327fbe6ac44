"""An in-memory implementation of `Alarms`, without an alarm engine."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import msgspec

from gateway.core.alarms import AlarmState

SHELVED_NS_MAX = 8 * 3_600 * 10**9


class AlarmList:
    """An alarm list. `change` simulates the process; the async methods are operator actions."""

    def __init__(self, *states: AlarmState, now_ns: Callable[[], int]) -> None:
        self._states = {state.name: state for state in states}
        self._now_ns = now_ns
        self._subscribers: list[Callable[[AlarmState], None]] = []
        self.sequence = 0
        self.seen: list[tuple[str, str, str]] = []  # (action, user, comment)

    def change(self, name: str, **changes: Any) -> AlarmState:
        self.sequence += 1
        if changes.get("is_active"):
            changes = {"is_acknowledged": False, "is_confirmed": False, "onset_ns": self._now_ns()} | changes
            changes["onset_sequence"] = self.sequence
        state = msgspec.structs.replace(
            self._states[name], changed_ns=self._now_ns(), sequence=self.sequence, **changes
        )
        self._states[name] = state
        for callback in self._subscribers:
            callback(state)
        return state

    def current(self) -> list[AlarmState]:
        return [state for state in self._states.values() if state.is_retained or state.is_silenced]

    def find(self, name: str) -> AlarmState | None:
        return self._states.get(name)

    def configured(self) -> list[AlarmState]:
        return list(self._states.values())

    def subscribe(self, callback: Callable[[AlarmState], None]) -> Callable[[], None]:
        self._subscribers.append(callback)
        return lambda: self._subscribers.remove(callback)

    def _do(self, action: str, name: str, by: str, comment: str, **changes: Any) -> str:
        self.seen.append((action, by, comment))
        self.change(name, changed_by=by, **changes, **({"comment": comment} if comment else {}))
        return ""

    async def acknowledge(self, name: str, *, by: str, comment: str = "", sequence: int | None = None) -> str:
        return self._do("acknowledge", name, by, comment, is_acknowledged=True)

    async def confirm(self, name: str, *, by: str, comment: str = "", sequence: int | None = None) -> str:
        if not self._states[name].is_acknowledged:
            return "acknowledge it first"
        return self._do("confirm", name, by, comment, is_confirmed=True)

    async def comment(self, name: str, text: str, *, by: str) -> str:
        return self._do("comment", name, by, text)

    async def shelve(
        self, name: str, *, for_ns: int | None, by: str, comment: str = "", once: bool = False
    ) -> str:
        for_ns = SHELVED_NS_MAX if for_ns is None else for_ns
        if for_ns > SHELVED_NS_MAX:
            return "at most 8 hours"
        until_ns = self._now_ns() + for_ns
        return self._do("shelve", name, by, comment, shelved_until_ns=until_ns, is_shelved_once=once)

    async def unshelve(self, name: str, *, by: str, comment: str = "") -> str:
        return self._do("unshelve", name, by, comment, shelved_until_ns=None, is_shelved_once=False)

    async def take_out_of_service(self, name: str, *, by: str, comment: str = "") -> str:
        return self._do("take out of service", name, by, comment, is_out_of_service=True)

    async def return_to_service(self, name: str, *, by: str, comment: str = "") -> str:
        return self._do("return to service", name, by, comment, is_out_of_service=False)
