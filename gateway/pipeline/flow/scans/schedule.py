"""Schedules device scans on a grid of the monotonic clock, without drift or overlap."""

from __future__ import annotations

import heapq
from collections import deque
from collections.abc import Callable, Hashable
from typing import Final, Generic, TypeVar

Key = TypeVar("Key", bound=Hashable)

STAGGER_SHARE: Final = 10  # scans of one class start within 1/10 of their period, at most STAGGER_LIMIT_NS
STAGGER_LIMIT_NS: Final = 1_000_000_000
GRID_NS: Final = 50_000_000  # scans start together on this grid, since waking the loop costs more than a scan
FOREVER_NS: Final = 1 << 63


class ScanGrid:
    """The periods in which all links of a gateway scan, so that their scans are due together."""

    def __init__(self) -> None:
        self._origin_ns: int | None = None

    def origin_ns(self, now_ns: int) -> int:
        """Return the monotonic time at which the first period began. The first caller sets it."""
        if self._origin_ns is None:
            self._origin_ns = now_ns
        return self._origin_ns

    def period_start_ns(self, at_ns: int, every_ns: int) -> int:
        """Return when the period began that includes a monotonic time."""
        return at_ns - (at_ns - self.origin_ns(at_ns)) % every_ns


def scan_origin_ns(sink: object, now_ns: int) -> int:
    """Return the origin of a sink's `ScanGrid`. The sinks of tools have none."""
    grid: ScanGrid | None = getattr(sink, "scan_grid", None)
    return now_ns if grid is None else grid.origin_ns(now_ns)


class Entry(Generic[Key]):
    """One scan class of one device. If `every_ns` is 0, each scan starts when the previous one ends."""

    __slots__ = (
        "every_ns", "first_ns", "group", "is_running", "is_waiting", "key", "next_ns", "overruns", "retry_ns",
        "scans", "slot_ns",
    )  # fmt: skip

    def __init__(self, *, key: Key, group: Hashable, every_ns: int, first_ns: int, slot_ns: int) -> None:
        self.key: Final = key
        self.group: Final = group
        self.every_ns: Final = every_ns
        self.slot_ns: Final = slot_ns
        self.first_ns: Final = first_ns  # the period that follows may be short
        self.next_ns = first_ns
        self.retry_ns: int | None = None  # of the last scan, if that was skipped
        self.is_running = False
        self.is_waiting = False
        self.scans = 0
        self.overruns = 0  # slots missed because the previous scan was still running or queued


class ScanSchedule(Generic[Key]):
    """Decides which scans to start; the caller reports when they end. The time is passed as an argument.

    Scans of one group (a device) are queued in order, and overlap only after `share`.
    """

    def __init__(self) -> None:
        self._entries: dict[Key, Entry[Key]] = {}
        self._heap: list[tuple[int, int, Entry[Key]]] = []
        self._order = 0
        self._busy: dict[Hashable, Entry[Key]] = {}  # the scan for which the others of a group wait
        self._waiting: dict[Hashable, deque[Entry[Key]]] = {}

    def add(
        self, key: Key, *, group: Hashable, every_ns: int, first_ns: int, slot_ns: int | None = None
    ) -> None:
        """Scan `key` at `first_ns`, and then whole periods after `slot_ns`, which defaults to that time."""
        if key in self._entries:
            raise ValueError(f"{key!r} is already scheduled")
        slot_ns = first_ns if slot_ns is None else slot_ns
        entry = Entry(key=key, group=group, every_ns=every_ns, first_ns=first_ns, slot_ns=slot_ns)
        self._entries[key] = entry
        self._push(entry)

    def entries(self) -> list[Entry[Key]]:
        """Return all entries, for statistics."""
        return list(self._entries.values())

    def deadline_ns(self) -> int | None:
        """Return when `due` must next be called, or None if nothing is scheduled."""
        return self._heap[0][0] if self._heap else None

    def free_until_ns(self, took_ns: Callable[[Key], int | None]) -> int:
        """Return until when the scans can wait, and still each end before its following slot.

        `took_ns(key)` returns how long a scan takes, or None if it does not count while it is not running.
        """
        until_ns = FOREVER_NS
        for entry in self._entries.values():
            if entry.is_running:
                return 0
            if (needed_ns := took_ns(entry.key)) is not None:
                until_ns = min(until_ns, entry.next_ns + max(0, entry.every_ns - needed_ns))
        return until_ns

    def due(self, now_ns: int) -> list[Key]:
        """Return the scans to start now. Call `done` for each when it ends."""
        started: list[Key] = []
        heap = self._heap
        while heap and heap[0][0] <= now_ns:
            due_ns, _order, entry = heapq.heappop(heap)
            is_slot = entry.every_ns and due_ns == entry.next_ns
            if is_slot:
                entry.overruns += (now_ns - due_ns) // entry.every_ns
                entry.next_ns = now_ns + entry.every_ns - (now_ns - entry.slot_ns) % entry.every_ns
                self._push(entry)
            elif entry.every_ns and due_ns != entry.retry_ns:  # it has been scanned since
                continue
            if entry.is_running or entry.is_waiting:
                entry.overruns += 1 if is_slot and due_ns >= entry.first_ns + entry.every_ns else 0
            else:
                started += self._admit(entry)
        return started

    def scan_now(self, key: Key) -> list[Key]:
        """Request an extra scan of `key` without moving its regular slots. Return the scans to start now."""
        entry = self._entries[key]
        return [] if entry.is_running or entry.is_waiting else self._admit(entry)

    def done(self, key: Key, now_ns: int, *, defer_ns: int = 0, again_ns: int | None = None) -> list[Key]:
        """Record that the scan `key` has ended, and return the scans that can now start.

        `defer_ns` delays a continuous scan that returned immediately (link down). `again_ns` is the retry
        time of a skipped scan, if that is before its next slot.
        """
        entry = self._entries[key]
        entry.is_running = False
        is_free = self._busy.get(entry.group, entry) is entry
        if is_free:
            self._busy.pop(entry.group, None)
        if entry.every_ns:
            entry.retry_ns = again_ns
            if again_ns is not None and again_ns < entry.next_ns:
                self._push(entry, at_ns=again_ns)
        else:
            entry.next_ns = now_ns + defer_ns if again_ns is None else again_ns
            waiting = self._waiting.get(entry.group)
            if defer_ns or waiting or again_ns is not None or not is_free:
                self._push(entry)
            else:
                return [self._start(entry)]
        return self._start_waiting(entry.group) if is_free else []

    def share(self, key: Key) -> list[Key]:
        """Let other scans of its group start while `key` is still running. Return the scans to start now."""
        entry = self._entries[key]
        if self._busy.get(entry.group) is not entry:
            return []
        del self._busy[entry.group]
        return self._start_waiting(entry.group)

    def _start_waiting(self, group: Hashable) -> list[Key]:
        waiting = self._waiting.get(group)
        if not waiting:
            return []
        following = waiting.popleft()
        following.is_waiting = False
        return [self._start(following)]

    def _admit(self, entry: Entry[Key]) -> list[Key]:
        """Start the scan, or queue it if another scan of its group is running."""
        if entry.group not in self._busy:
            return [self._start(entry)]
        entry.is_waiting = True
        self._waiting.setdefault(entry.group, deque()).append(entry)
        return []

    def _start(self, entry: Entry[Key]) -> Key:
        entry.is_running = True
        entry.scans += 1
        self._busy[entry.group] = entry
        return entry.key

    def _push(self, entry: Entry[Key], *, at_ns: int | None = None) -> None:
        self._order += 1
        heapq.heappush(self._heap, (entry.next_ns if at_ns is None else at_ns, self._order, entry))


def staggered_start(*, now_ns: int, every_ns: int, index: int, count: int, over_whole_period: bool) -> int:
    """Return the first scan time of device `index` of `count`, so that a class's scans are spread out."""
    if over_whole_period:
        window_ns = every_ns
    else:
        window_ns = min(every_ns // STAGGER_SHARE, STAGGER_LIMIT_NS)
    offset_ns = window_ns * index // max(1, count)
    return now_ns + offset_ns - offset_ns % GRID_NS


def on_grid(now_ns: int) -> int:
    """Round a time up to the scan grid that all links share."""
    return now_ns + -now_ns % GRID_NS
