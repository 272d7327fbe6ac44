"""Undelivered notifications, and the times at which they are sent and retried. No I/O.

Entries about the same alarm are merged. The outbox is therefore bounded by the number of alarms, and never
has to drop one.
"""

from __future__ import annotations

import uuid
from collections.abc import Callable, Iterable, Iterator, Sequence
from heapq import nsmallest
from typing import Final, Literal, TypeAlias

import msgspec

from gateway.core.alarms import AlarmPriority
from gateway.core.clock import NS_PER_S
from gateway.features.alarms.payloads import AlarmView

# Limit (Notifications): Alarms in one message.
# Beyond: The worst are sent first, and the others follow in the next messages.
ENTRIES_MAX: Final = 50
GATHER_NS: Final = 5 * NS_PER_S  # alarms that occur within this time share a message
INTERVAL_NS: Final = 60 * NS_PER_S  # least time between two delivered messages
RETRY_NS: Final = (10 * NS_PER_S, 60 * NS_PER_S, 600 * NS_PER_S)  # after the first failure, the second, …
URGENT_RETRY_NS: Final = 30 * NS_PER_S  # longest backoff while an urgent alarm is undelivered

What: TypeAlias = Literal["new", "reminder", "over"]

# First notifications go first and reminders last, because reminders recur and could starve the others.
_TURN: Final = {"new": 0, "over": 1, "reminder": 2}
_PRIORITY: Final = {one.name.lower(): one for one in AlarmPriority}


class Piece(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One entry of a message."""

    what: What
    alarm: AlarmView
    occurrences: int = 1  # how often the alarm was raised while this entry waited

    @property
    def priority(self) -> AlarmPriority:
        """The priority of the alarm."""
        return _PRIORITY[self.alarm.priority]

    @property
    def is_urgent(self) -> bool:
        """Whether it reports an urgent alarm."""
        return self.what != "over" and self.priority is AlarmPriority.URGENT


def worst_first(pieces: Iterable[Piece]) -> list[Piece]:
    """Sort by priority, with alarms that are only reported as over last. Each alarm keeps its own order."""
    groups = _by_alarm(pieces).values()
    ordered = sorted(groups, key=lambda own: (all(one.what == "over" for one in own), -own[-1].priority))
    return [piece for own in ordered for piece in own]


def new_message_id() -> str:
    """Return a unique `id` for a message."""
    return f"msg_{uuid.uuid4().hex}"


class Outbox:
    """The entries that wait, and those of the one message in flight. Times are monotonic."""

    def __init__(self, pieces: Iterable[Piece] = ()) -> None:
        self._waiting = _by_alarm(pieces)
        self._in_flight: tuple[Piece, ...] = ()
        self._send_ns = 0  # earliest time of the next attempt
        self._quiet_ns = 0  # end of the interval after the last delivery
        self._failed_ns = 0
        self._attempted: tuple[Piece, ...] = ()
        self._message_id = ""
        self._entries_max = ENTRIES_MAX  # lower after the receiver has refused a message
        self._refused: dict[str, str] = {}  # the reason by alarm, for entries refused alone; oldest first
        self._was_refused = False  # the last attempt
        self.failures = 0  # consecutive
        self.fault = ""  # the reason for the last one

    def __iter__(self) -> Iterator[Piece]:
        yield from self._in_flight
        for own in self._waiting.values():
            yield from own

    def __len__(self) -> int:
        return len(self._in_flight) + sum(map(len, self._waiting.values()))

    def __bool__(self) -> bool:
        return bool(self._in_flight or self._waiting)

    @property
    def is_sending(self) -> bool:
        """Whether a message is in flight."""
        return bool(self._in_flight)

    def is_due(self, now_ns: int) -> bool:
        """Return whether the next message should be sent now."""
        return bool(self._waiting) and not self._in_flight and now_ns >= self._send_ns

    def add(self, piece: Piece, now_ns: int) -> None:
        """Queue an entry. A new alarm cuts a long backoff short."""
        earliest_ns = max(now_ns + GATHER_NS, self._quiet_ns)
        if not self._waiting:
            self._send_ns = earliest_ns
        elif piece.alarm.name not in self._refused and not self._has_untried():
            self._send_ns = min(self._send_ns, earliest_ns)  # the backoff is only for the refused entries
        elif piece.is_urgent:
            self._send_ns = min(self._send_ns, earliest_ns)
        elif piece.what == "new":
            self._send_ns = min(self._send_ns, max(earliest_ns, self._failed_ns + INTERVAL_NS))
        _merge(self._waiting.setdefault(piece.alarm.name, []), piece)

    def cancel_reminder(self, name: str) -> None:
        """Drop the reminder of an alarm that no longer needs attention."""
        own = self._waiting.get(name)
        if own and own[-1].what == "reminder":
            own.pop()
            if not own:
                del self._waiting[name]
                if self._refused.pop(name, None) is not None and not self._refused:
                    self._send_ns = self._quiet_ns
                if not self:  # no further attempt will be made that could end the failure
                    self.failures, self.fault = 0, ""

    def _has_untried(self) -> bool:
        """Return whether an entry waits that the receiver has not refused alone."""
        return any(name not in self._refused for name in self._waiting)

    def _candidates(self) -> list[Piece]:
        """Return the entries for the next message.

        A refused entry is sent alone, after the others. It takes turns with reminders, which never run out.
        """
        others = (own for name, own in self._waiting.items() if name not in self._refused)
        first = nsmallest(self._entries_max, others, key=lambda own: (_TURN[own[0].what], -own[-1].priority))
        if self._refused and (not first or (first[0][0].what == "reminder" and not self._was_refused)):
            return self._waiting[next(iter(self._refused))][:1]
        return [piece for own in first for piece in own][: self._entries_max]

    def take(self, fits: Callable[[Sequence[Piece]], bool]) -> tuple[Piece, ...]:
        """Start a message with at least one entry. Finish it with `delivered`, `failed` or `refused`."""
        taken: list[Piece] = []
        for piece in self._candidates():
            if taken and not fits([*taken, piece]):
                break
            taken.append(piece)
            own = self._waiting[piece.alarm.name]
            del own[0]
            if not own:
                del self._waiting[piece.alarm.name]
        self._in_flight = tuple(taken)
        return self._in_flight

    def message_id(self, pieces: tuple[Piece, ...]) -> str:
        """Return the same id as long as the same entries are retried, so that receivers can deduplicate."""
        if pieces != self._attempted:
            self._message_id, self._attempted = new_message_id(), pieces
        return self._message_id

    def delivered(self, now_ns: int) -> None:
        """Record that the message in flight has arrived."""
        for piece in self._in_flight:
            self._refused.pop(piece.alarm.name, None)
        self._in_flight = self._attempted = ()
        self._was_refused = False
        self._entries_max = min(2 * self._entries_max, ENTRIES_MAX) if self._waiting else ENTRIES_MAX
        if self._refused:
            self.fault = next(reversed(self._refused.values()))
        else:
            self.failures, self.fault = 0, ""
        self._send_ns = self._quiet_ns = now_ns + INTERVAL_NS

    def failed(self, reason: str, now_ns: int, *, is_permanent: bool = False) -> None:
        """Put the message in flight back. `is_permanent`: the server rejects the address itself."""
        later, self._waiting = self._waiting, _by_alarm(self._in_flight)
        self._in_flight = ()
        for name, own in later.items():
            if name in self._waiting:
                for piece in own:
                    _merge(self._waiting[name], piece)
            else:
                self._waiting[name] = own
        self.failures, self.fault, self._failed_ns = self.failures + 1, reason, now_ns
        wait_ns = RETRY_NS[min(self.failures, len(RETRY_NS)) - 1]
        if not is_permanent and any(piece.is_urgent for piece in self):
            wait_ns = min(wait_ns, URGENT_RETRY_NS)
        self._send_ns = now_ns + wait_ns

    def limit_backoff(self) -> None:
        """Retry after the shortest wait, however often sending has failed."""
        self._send_ns = min(self._send_ns, self._failed_ns + RETRY_NS[0])

    def refused(self, reason: str, now_ns: int) -> None:
        """Put back a message whose size or content the receiver refuses, so that it blocks no other entry.

        The next message is half as long. An entry that is refused alone moves behind the others.
        """
        if len(self._in_flight) > 1:
            self._entries_max = len(self._in_flight) // 2
        else:
            name = self._in_flight[0].alarm.name
            self._refused.pop(name, None)
            reason = self._refused[name] = f"{reason} (for the message about {name})"
        self._was_refused = True
        self.failed(reason, now_ns)
        if self._has_untried():
            self._send_ns = now_ns + RETRY_NS[0]

    def end_backoff(self) -> None:
        """Retry as soon as the interval between messages allows."""
        if self.failures:
            self._send_ns = self._quiet_ns

    def tested(self, fault: str) -> None:
        """Record the result of a test message. A success ends the backoff."""
        if not fault:
            self.end_backoff()
        self.failures, self.fault = self.failures + 1 if fault else 0, fault


def _by_alarm(pieces: Iterable[Piece]) -> dict[str, list[Piece]]:
    groups: dict[str, list[Piece]] = {}
    for piece in pieces:
        groups.setdefault(piece.alarm.name, []).append(piece)
    return groups


def _merge(own: list[Piece], piece: Piece) -> None:
    """Add an entry to those of its alarm, and remove what it supersedes."""
    news = [one for one in own if one.what == "new"]
    if piece.what == "over":
        own[:] = [*(own if own and own[-1].what == "new" else news), piece]
    elif news:
        count = sum(item.occurrences for item in news) + (piece.occurrences if piece.what == "new" else 0)
        own[:] = [Piece(what="new", alarm=piece.alarm, occurrences=count)]
    else:
        own[:] = [piece]
