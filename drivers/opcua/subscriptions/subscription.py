"""One subscription: its publishing cycle, and messages that are not acknowledged yet (Part 4, 5.14.1).

`cycle` is called when the publishing interval is over and says nothing by itself: the session of the client
asks `due`, and takes a message where it has a Publish request for it.
"""

from __future__ import annotations

import enum
import struct
from itertools import islice
from typing import Final, NamedTuple

from drivers.opcua.subscriptions.items import MonitoredItem, Outgoing, Source
from drivers.opcua.subscriptions.limits import Limits
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import ExtensionObject, NodeId

SEQUENCE_MAX: Final = 0xFFFF_FFFF  # then 1 again, never 0
DATA_CHANGE: Final = NodeId(0, 811)
EVENT_LIST: Final = NodeId(0, 916)
STATUS_CHANGE: Final = NodeId(0, 820)
_count: Final = struct.Struct("<i").pack
_status_change: Final = struct.Struct("<IB").pack  # and no DiagnosticInfo
_NO_DIAGNOSTICS: Final = _count(-1)
REPEAT_ITEMS: Final = 200
"""Items whose values are prepared once more before others have their turn: some ms."""


class Message(NamedTuple):
    """A NotificationMessage (Part 4, 7.26). A keep-alive has no notifications, and the next one's number."""

    sequence: int
    published_ns: int
    notifications: tuple[ExtensionObject, ...]

    @property
    def size(self) -> int:
        """About, in octets."""
        return sum(len(one.body) for one in self.notifications if isinstance(one.body, bytes))


class Due(enum.Enum):
    """What is to be sent with the next Publish request."""

    NOTHING = 0
    KEEP_ALIVE = 1
    NOTIFICATIONS = 2


class Counts:
    """What happened to a subscription since it was made (Part 5, 12.15)."""

    __slots__ = (
        "disabled", "enabled", "events", "late", "modified", "published", "republish_requests",
        "republished", "transferred_to_other", "transferred_to_same", "values",
    )  # fmt: skip

    def __init__(self) -> None:
        self.modified = self.enabled = self.disabled = 0
        self.republish_requests = self.republished = 0
        self.transferred_to_same = self.transferred_to_other = 0
        self.published = self.values = self.events = 0
        self.late = 0  # how often it began to wait for a Publish request


class Settings(NamedTuple):
    """What a client asks for, revised."""

    interval_ns: int
    lifetime_count: int
    keep_alive_count: int
    notifications_max: int  # in a message; 0 for as many as the server likes
    priority: int


class Subscription:
    """Time is an argument: monotonic, in ns."""

    def __init__(
        self,
        id: int,  # noqa: A002 - as the standard has it
        settings: Settings,
        limits: Limits,
        *,
        is_enabled: bool,
        now_ns: int,
    ) -> None:
        self.id: Final = id
        self.settings = settings
        self.is_enabled = is_enabled
        self.next_ns = now_ns + settings.interval_ns
        self.items: Final[dict[int, MonitoredItem]] = {}
        self.outgoing: Final = Outgoing()
        self.turn = 0  # when it was served last, among others of its session
        self._limits: Final = limits
        self.user: tuple[str, bytes | None] = ("", None)  # whose it is: name, certificate of the application
        self._sources: Final[dict[Source, int]] = {}  # how many items each has
        self._sequence = 1  # of the next notification
        self._kept: dict[int, Message] = {}
        self._kept_bytes = 0
        self._unsent: list[Message] = []  # of those, what nobody was there to take
        self._to_repeat: list[MonitoredItem] = []  # the last one is next
        self._quiet_cycles = 0
        self._idle_cycles = 0
        self._is_late = True  # something has to go, whatever it is: the first message comes after one cycle
        self._has_begun = False
        self._waits = False  # for a Publish request
        self.lost = 0  # messages that gave way before they were acknowledged
        self.counts: Final = Counts()

    # Items

    def add(self, item: MonitoredItem) -> None:
        """A new one, which is not sampled yet."""
        self.items[item.id] = item
        self._count(item.source, 1)

    def remove(self, item: MonitoredItem) -> None:
        """It is gone, with all that waits of it."""
        item.end()
        del self.items[item.id]
        self._count(item.source, -1)

    def move(self, item: MonitoredItem, source: Source, column: int) -> None:
        """Its node is sampled elsewhere now."""
        self._count(item.source, -1)
        item.move(source, column)
        self._count(source, 1)

    def _count(self, source: Source, by: int) -> None:
        count = self._sources.get(source, 0) + by
        if count:
            self._sources[source] = count
        else:
            del self._sources[source]

    def sample(self, now_ns: int) -> None:
        """Bring the queues of all items up to date."""
        for source in self._sources:
            source.sample(now_ns)

    # Cycle

    def cycle(self, now_ns: int, *, is_attended: bool) -> bool:
        """The publishing interval is over. False where its life is: no client asked for so long.

        `is_attended`: whether a Publish request is there.
        """
        interval_ns = self.settings.interval_ns
        late_ns = (
            now_ns - self.next_ns
        )  # what is missed is left out: half an interval stays, and the step is kept
        self.next_ns += interval_ns * max(1, -(-(late_ns + interval_ns // 2) // interval_ns))
        self._idle_cycles = 0 if is_attended else self._idle_cycles + 1
        if self._idle_cycles >= self.settings.lifetime_count:
            return False
        self._has_begun = True
        self.sample(now_ns)
        if self._has_notifications():
            self._is_late = True
        else:
            self._quiet_cycles += 1
            self._is_late = self._is_late or self._quiet_cycles >= self.settings.keep_alive_count
        waits = self._is_late and not is_attended
        self.counts.late += waits and not self._waits
        self._waits = waits
        return True

    def touch(self) -> None:
        """The client showed that it is there."""
        self._idle_cycles = 0

    @property
    def due(self) -> Due:
        """What waits for a Publish request."""
        if not self._is_late or not self._has_begun or self._to_repeat:
            return Due.NOTHING
        return Due.NOTIFICATIONS if self._has_notifications() else Due.KEEP_ALIVE

    def _has_notifications(self) -> bool:
        outgoing = self.outgoing
        if outgoing.triggered:
            outgoing.ready.update({item: None for item in outgoing.triggered if item.queue})
            outgoing.triggered.clear()
        return self.is_enabled and bool(outgoing.ready or self._unsent)

    def enable(self, *, is_enabled: bool) -> None:
        """Whether it publishes values and events."""
        self.is_enabled = is_enabled
        if is_enabled:
            self.counts.enabled += 1
        else:
            self.counts.disabled += 1

    @property
    def cycles(self) -> tuple[int, int]:
        """How many went by without a message, and without a Publish request."""
        return self._quiet_cycles, self._idle_cycles

    @property
    def idle_ns(self) -> int:
        """For how long no client asked, about."""
        return self._idle_cycles * self.settings.interval_ns

    @property
    def next_sequence(self) -> int:
        """Of the next notification."""
        return self._sequence

    # Messages

    def next_message(self, wall_ns: int, size_max: int = 0) -> tuple[Message, bool]:
        """What is due, and whether there is more that goes at once. `size_max`: octets; 0 for any number."""
        self._quiet_cycles = self._idle_cycles = 0
        self._waits = False
        self.counts.published += 1
        if self._unsent:
            message = self._unsent.pop(0)
            self._is_late = self._has_notifications()
            return message, self._is_late
        if not self._has_notifications():
            self._is_late = False
            return Message(self._sequence, wall_ns, ()), False
        message = Message(self._sequence, wall_ns, self._notifications(size_max))
        self._sequence = self._sequence % SEQUENCE_MAX + 1
        self._keep(message)
        self._is_late = bool(self.outgoing.ready)
        return message, self._is_late

    def put_back(self, message: Message) -> None:
        """It could not be sent: it goes first once somebody asks."""
        self._is_late = True
        if message.notifications and message.sequence in self._kept:
            self._unsent.insert(0, message)

    def farewell(self, status: StatusCode, wall_ns: int) -> Message:
        """That it is no longer the client's, and why."""
        change = ExtensionObject(STATUS_CHANGE, _status_change(status, 0))
        return Message(self._sequence, wall_ns, (change,))

    @property
    def available(self) -> list[int]:
        """The numbers of messages that the client can ask for again."""
        return list(self._kept)

    def acknowledge(self, sequence: int) -> StatusCode:
        """The client has that message."""
        message = self._kept.pop(sequence, None)
        if message is None:
            return StatusCode.BadSequenceNumberUnknown
        self._kept_bytes -= message.size
        return StatusCode.Good

    def again(self, sequence: int) -> Message | None:
        """A message that the client missed; None where it is not kept."""
        message = self._kept.get(sequence)
        self.counts.republish_requests += 1
        self.counts.republished += message is not None
        return message

    def repeat_values(self) -> None:
        """Publish the current value of each item that reports, all in the next messages.

        `repeat_some` prepares them; until then nothing else is published.
        """
        self._to_repeat = [*reversed(self.items.values())]

    def repeat_some(self) -> bool:
        """Whether there are more."""
        waiting = self._to_repeat
        for item in reversed(waiting[-REPEAT_ITEMS:]):
            if self.items.get(item.id) is item:
                item.repeat()
        del waiting[-REPEAT_ITEMS:]
        return bool(waiting)

    def _keep(self, message: Message) -> None:
        kept = self._kept
        kept[message.sequence] = message
        self._kept_bytes += message.size
        while len(kept) > 1 and (
            len(kept) > self._limits.kept_messages_max or self._kept_bytes > self._limits.kept_bytes_max
        ):
            given_up = kept.pop(next(iter(kept)))
            self._kept_bytes -= given_up.size
            self._unsent = [one for one in self._unsent if one is not given_up]
            self.lost += 1

    def _notifications(self, size_max: int) -> tuple[ExtensionObject, ...]:
        """As many values and events as a message may have. What is left stays with its items."""
        most = min(self.settings.notifications_max or SEQUENCE_MAX, self._limits.notifications_max)
        count = size = events = 0
        size_max = min(size_max // 2 or SEQUENCE_MAX, self._limits.message_bytes_max)
        parts: list[bytes] = []
        event_parts: list[bytes] = []
        ready = self.outgoing.ready
        done = 0  # items whose queues are empty now
        for item in ready:
            handle, queue = item.handle, item.queue
            taken = queue if count + len(queue) <= most else queue[: most - count]
            into = event_parts if item.is_event else parts
            for octets in taken:
                into.append(handle)
                into.append(octets)
                size += len(octets)
            count += len(taken)
            if item.is_event:
                events += len(taken)
            if taken is not queue:
                del queue[: len(taken)]
                break
            queue.clear()
            done += 1
            if size > size_max:
                break
        if done == len(ready):
            ready.clear()
        else:
            for item in list(islice(ready, done)):
                del ready[item]
        self.counts.values += count - events
        self.counts.events += events
        found = []
        if parts:
            body = b"".join((_count(count - events), *parts, _NO_DIAGNOSTICS))
            found.append(ExtensionObject(DATA_CHANGE, body))
        if event_parts:
            found.append(ExtensionObject(EVENT_LIST, b"".join((_count(events), *event_parts))))
        return tuple(found)
