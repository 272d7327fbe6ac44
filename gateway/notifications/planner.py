"""What one recipient is to be told of, and when. Pure: time comes in as an argument."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Final, Literal, TypeAlias

import msgspec

from gateway.api.alarms import AlarmView, alarm_view
from gateway.config.notify import Recipient
from gateway.core.alarms import AlarmPriority, AlarmState
from gateway.core.bounded import Bound
from gateway.translate.match import Match

WAITING_MAX: Final = 1000
IN_ONE_MAX: Final = 50  # alarms in one message; it says how many more there are
GATHER_NS: Final = 5_000_000_000  # what comes together is told together
APART_NS: Final = 60_000_000_000  # least time between two messages: a flood is one

WAITING: Final = Bound(
    noun="notification_waiting",
    unit="alarms",
    what="alarms of which people are to be told by mail, webhook or MQTT",
    beyond="the oldest is left out of the messages",
    holds=("RecipientPlan.waiting",),
)

What: TypeAlias = Literal["new", "reminder", "over"]


class Piece(msgspec.Struct, frozen=True, kw_only=True):
    """One alarm in a message, as it was then."""

    what: What
    alarm: AlarmView


class WatchedAlarm(msgspec.Struct, kw_only=True):
    """An alarm that nobody has acknowledged, or of which the recipient has heard."""

    onset: int  # sequence of its beginning: a later one is another alarm
    due_ns: int | None  # when they are to be told; monotonic. None: not again
    is_told: bool = False


class SavedRecipient(msgspec.Struct, frozen=True, kw_only=True):
    """What a restart must not forget: of whom they heard, and what was not delivered."""

    told: dict[str, int] = {}  # alarm → its onset
    waiting: tuple[Piece, ...] = ()


class RecipientPlan:
    """Follows the alarms for one recipient."""

    def __init__(self, recipient: Recipient, remembered: SavedRecipient | None = None) -> None:
        self.recipient: Final = recipient
        self._least: Final = AlarmPriority[recipient.priority.upper()]
        self._match: Final = Match(recipient.match)
        self._watched: Final[dict[str, WatchedAlarm]] = {}
        self._known: Final = {} if remembered is None else dict(remembered.told)
        self.waiting: Final[deque[Piece]] = deque(() if remembered is None else remembered.waiting)
        self.dropped = 0  # pieces that waited too long in too long a row
        self._send_ns = 0  # not before
        self.has_changed = False  # what `remembered` gives

    def take(self, state: AlarmState, now_ns: int) -> None:
        """An alarm changed."""
        if state.priority < self._least or not self._match.covers(
            state.device, state.source.partition("/")[2]
        ):
            return
        watched = self._watched.get(state.name)
        if state.is_active and not state.is_acknowledged and not state.is_silenced_by_people:
            if watched is None or watched.onset != state.onset_sequence:
                was_told = self._known.pop(state.name, None) == state.onset_sequence
                due_ns = now_ns + (self.recipient.repeat_ns or 0 if was_told else self.recipient.after_ns)
                self._watched[state.name] = WatchedAlarm(
                    onset=state.onset_sequence,
                    due_ns=None if was_told and self.recipient.repeat_ns is None else due_ns,
                    is_told=was_told,
                )
            return
        if watched is None:
            return
        if state.is_active:  # somebody has seen it: they hear when it is over
            watched.due_ns = None
            return
        del self._watched[state.name]
        if watched.is_told:
            self._tell("over", state, now_ns)

    def look(
        self, find: Callable[[str], AlarmState | None], now_ns: int, *, weekday: int, minute: int
    ) -> None:
        """Once a second: whose time has come. Outside their hours it waits for them."""
        if not self.recipient.is_told_at(weekday, minute):
            return
        for name, watched in list(self._watched.items()):
            if watched.due_ns is None or watched.due_ns > now_ns:
                continue
            state = find(name)
            if state is None:
                del self._watched[name]
                continue
            self._tell("reminder" if watched.is_told else "new", state, now_ns)
            watched.is_told = True
            repeat_ns = self.recipient.repeat_ns
            watched.due_ns = None if repeat_ns is None else now_ns + repeat_ns

    def due(self, now_ns: int) -> tuple[Piece, ...]:
        """What one message has now; empty while there is nothing, or it is too soon."""
        return () if now_ns < self._send_ns else tuple(self.waiting)[:IN_ONE_MAX]

    def delivered(self, count: int, now_ns: int) -> None:
        """So many of them."""
        for _ in range(min(count, len(self.waiting))):
            self.waiting.popleft()
        self._send_ns = now_ns + APART_NS
        self.has_changed = True

    def failed(self, again_ns: int) -> None:
        """Try again then."""
        self._send_ns = again_ns

    def remembered(self) -> SavedRecipient:
        """For a restart."""
        told = {name: one.onset for name, one in self._watched.items() if one.is_told}
        return SavedRecipient(told=told, waiting=tuple(self.waiting))

    def _tell(self, what: What, state: AlarmState, now_ns: int) -> None:
        if not self.waiting:
            self._send_ns = max(self._send_ns, now_ns + GATHER_NS)
        if len(self.waiting) >= WAITING_MAX:
            self.waiting.popleft()
            self.dropped += 1
        self.waiting.append(Piece(what=what, alarm=alarm_view(state)))
        self.has_changed = True


def take_all(plan: RecipientPlan, states: Iterable[AlarmState], now_ns: int) -> None:
    """What there is already."""
    for state in states:
        plan.take(state, now_ns)
