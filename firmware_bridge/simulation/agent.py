"""The gateway's agent in a simulated board. It responds like `agent/agent.c`."""

from __future__ import annotations

import hmac
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final

import msgspec

from firmware_bridge import agent_client as asked
from firmware_bridge.agent_entries import Number
from firmware_bridge.simulation.firmware import Application, Firmware
from firmware_bridge.simulation.kernel import Kernel
from firmware_bridge.wire.cbor import Value, encode
from firmware_bridge.wire.errors import ACCESS_DENIED, NOT_SUPPORTED, SESSION_OVER
from firmware_bridge.wire.session import MAC, MAC_BYTES

EVENTS_MAX: Final = 16
SESSIONS_MAX: Final = 4
LEASE_MS_MAX: Final = 600_000
BUFFER_BYTES: Final = 1024
BUFFERS: Final = 2
OK, NO_MEMORY, INVALID, MISSING, TOO_LONG, BUSY, REFUSED = 0, 2, 3, 5, 7, 10, 257
_STATES: Final = ("ready", "waiting", "sleeping", "suspended", "ended")
_EVENTS: Final = {"deadline missed": 1, "priority inversion": 2, "lease ended": 3}
_CONTROLS: Final[dict[Value, asked.Control]] = {1: "suspend", 2: "priority", 4: "mask"}
_RESPONSE_OVERHEAD_BYTES: Final = 64  # response overhead around the list of entries


class _Session(msgspec.Struct):
    last: int = 0
    answer: tuple[int, Mapping[str, Value]] = (OK, {})


class _Point(msgspec.Struct):
    value: Number | None
    changed: int
    at_ms: int


class _Lease(msgspec.Struct):
    until_us: int
    end: Callable[[], None]


class _Buffer(msgspec.Struct):
    until_us: int
    data: bytes


class SimulatedAgent:
    """The state of the simulated agent since the board last started."""

    def __init__(
        self,
        firmware: Firmware,
        application: Application,
        kernel: Kernel,
        *,
        nonce: bytes,
        key: bytes | None,
        reset: str,
        boot: int,
        trial_ms: int,
    ) -> None:
        """Create the agent. `nonce` is 8 random bytes for this boot, and `reset` is the reset reason."""
        self.service_until_us = 0
        self.events: Final[list[tuple[int, int, int, int]]] = []  # kind, which, value, ms
        self.log: Final[list[tuple[str, int, int]]] = [("started", boot, 0)]
        self._firmware: Final = firmware
        self._application: Final = application
        self._kernel: Final = kernel
        self._nonce: Final = nonce
        self._key: Final = key
        self._about: Final[dict[str, Value]] = {"reset": reset, "boot": boot, "trial": trial_ms}
        self._sessions: Final[dict[int, _Session]] = {}
        self._opened = 0
        self._leases: Final[dict[tuple[Value, Value], _Lease]] = {}
        self._buffers: Final[dict[int, _Buffer]] = {}
        self._buffers_allocated = 0
        self._changes = 0
        self._points: Final[list[_Point]] = []

    def add_event(self, kind: str, which: int, value: int, at_us: int) -> None:
        """Record an event for clients to read."""
        self.events.append((_EVENTS[kind], which, value, at_us // 1000))

    def tick(self) -> None:
        """Expire leases and buffers, and pick up the application's changed values."""
        now_us = self._kernel.now_us
        for key, lease in [*self._leases.items()]:
            if now_us >= lease.until_us:
                del self._leases[key]
                lease.end()
                kind, target = key
                assert isinstance(kind, int)
                assert isinstance(target, int)
                self.add_event("lease ended", kind, target, now_us)
        for handle, buffer in [*self._buffers.items()]:
            if now_us >= buffer.until_us:
                del self._buffers[handle]
        for number, value in enumerate(self._application.values(now_us)):
            if number == len(self._points):
                self._points.append(_Point(None, 0, 0))
            point = self._points[number]
            if not point.changed or point.value != value:
                self._changes += 1
                point.value, point.changed = value, self._changes
            point.at_ms = now_us // 1000

    def handle(
        self, command: int, body: Mapping[str, Value], message: bytes, *, is_write: bool, room: int
    ) -> tuple[int, Mapping[str, Value]]:
        """Handle a request and return the result code and body.

        `message` is the raw request, and `room` is the maximum size of the response.
        """
        if is_write:
            return self._handle_write(command, body, message)
        since = body.get("from", 0)
        if not isinstance(since, int):
            return INVALID, {}
        if command == asked.ABOUT:
            return OK, self._about_response()
        if command == asked.MEMORY:
            return OK, self._memory(since, room)
        if command == asked.VALUES:
            return OK, self._changed_points(since, room)
        if command == asked.EVENTS:
            return OK, self._latest(self.events, since, room)
        if command == asked.LOG:
            return OK, self._latest(self.log, since, room)
        if command == asked.BUFFER:
            return self._read_buffer(body, room)
        listing = self._lists(command)
        return (NOT_SUPPORTED, {}) if listing is None else (OK, _page(*listing, since, room))

    # Read requests

    def _about_response(self) -> Mapping[str, Value]:
        firmware, kernel = self._firmware, self._kernel
        return {
            "agent": asked.NAME, "version": 1, "name": firmware.name, "system": firmware.system,
            "uptime": kernel.now_us // 1000, "points": len(firmware.points), "sessions": self._opened,
            "watchdog": firmware.watchdog_ms, "unfed": kernel.longest_unfed_us // 1000,
            "buffer": BUFFER_BYTES, "low_urgent": False, "signed": self._key is not None,
            "nonce": self._nonce.hex(), **self._about,
        }  # fmt: skip

    def _lists(self, command: int) -> tuple[str, Iterator[Sequence[Value]]] | None:
        kernel, firmware = self._kernel, self._firmware
        if command == asked.TASKS:
            return "tasks", (
                (
                    task.number, task.plan.name, task.priority, _STATES.index(task.state),
                    task.plan.stack_bytes, task.plan.stack_free_bytes, task.ran_us,
                )
                for task in kernel.tasks
            )  # fmt: skip
        if command == asked.INTERRUPTS:
            return "interrupts", (
                (source.plan.number, source.plan.name, source.count, source.plan.takes_us, source.is_masked)
                for source in kernel.interrupts
            )
        if command == asked.JOBS:
            return "jobs", (
                (
                    job.plan.name, job.plan.period_us, job.plan.deadline_us, job.runs, job.missed,
                    job.longest_us, job.latest_start_us, job.number,
                )
                for job in kernel.jobs
            )  # fmt: skip
        if command == asked.LOCKS:
            return "locks", (
                (
                    lock.name, None if lock.owner is None else lock.owner.number, len(lock.waiting),
                    lock.inversions, lock.longest_wait_us,
                )
                for lock in kernel.locks
            )  # fmt: skip
        if command == asked.TIMERS:
            return "timers", (
                (task.plan.name, task.plan.period_us // 1000, (task.next_due_us - kernel.now_us) // 1000)
                for task in kernel.tasks
                if task.next_due_us is not None
            )
        if command == asked.POINTS:
            return "points", ((point.name, point.unit, 0, point.is_writable) for point in firmware.points)
        return None

    def _memory(self, since: int, bytes_max: int) -> Mapping[str, Value]:
        heaps = [
            (heap.name, heap.size_bytes, heap.free_bytes, heap.lowest_free_bytes, heap.largest_free_bytes)
            for heap in self._firmware.heaps
        ]
        pools = [
            (pool.name, pool.block_bytes, pool.blocks, pool.free, pool.lowest_free)
            for pool in self._firmware.pools
        ]
        page = dict(_page("all", iter([*heaps, *pools]), since, bytes_max))
        entries = page.pop("all")
        assert isinstance(entries, list)
        heaps_left = max(0, len(heaps) - since)
        return {**page, "heaps": entries[:heaps_left], "pools": entries[heaps_left:]}

    def _changed_points(self, since: int, bytes_max: int) -> Mapping[str, Value]:
        self.tick()
        entries: list[Value] = []
        cursor = since
        changed = sorted(
            (point.changed, number) for number, point in enumerate(self._points) if point.changed > since
        )
        for at, number in changed:
            point = self._points[number]
            entry = [number, point.value, point.at_ms % (1 << 32)]
            if len(encode([*entries, entry])) > bytes_max - _RESPONSE_OVERHEAD_BYTES:
                return {"values": entries, "more": 1, "cursor": cursor, **self._now()}
            entries.append(entry)
            cursor = at
        return {"values": entries, "cursor": cursor, **self._now()}

    def _latest(self, events: Sequence[Sequence[Value]], since: int, bytes_max: int) -> Mapping[str, Value]:
        first = max(0, len(events) - EVENTS_MAX)
        start = max(since, first)
        page = _page("events", iter(events), start, bytes_max)
        entries = page["events"]
        assert isinstance(entries, list)
        return {
            "lost": max(0, first - since), "events": entries, "cursor": start + len(entries), **self._now()
        }  # fmt: skip

    def _now(self) -> Mapping[str, Value]:
        return {"now": self._kernel.now_us // 1000 % (1 << 32), "start": int.from_bytes(self._nonce[:4])}

    def _read_buffer(self, body: Mapping[str, Value], bytes_max: int) -> tuple[int, Mapping[str, Value]]:
        handle, offset = body.get("handle"), body.get("off", 0)
        buffer = self._buffers.get(handle) if isinstance(handle, int) else None
        if buffer is None:
            return MISSING, {}
        if not isinstance(offset, int) or not 0 <= offset <= len(buffer.data):
            return INVALID, {}
        part = buffer.data[offset : offset + bytes_max - _RESPONSE_OVERHEAD_BYTES]
        return OK, {"len": len(buffer.data), "data": part}

    # Write requests

    def _handle_write(
        self, command: int, body: Mapping[str, Value], message: bytes
    ) -> tuple[int, Mapping[str, Value]]:
        if not self._is_signed(body, message):
            return ACCESS_DENIED, {}
        if command == asked.OPEN:
            if body.get("after") != self._opened:
                return SESSION_OVER, {}
            self._opened += 1
            self._sessions[self._opened] = _Session()
            if len(self._sessions) > SESSIONS_MAX:
                del self._sessions[min(self._sessions)]
            return OK, {"session": self._opened}
        number, session = body.get("number"), self._sessions.get(_int_field(body, "session"))
        if not isinstance(number, int) or number < 1:
            return INVALID, {}
        if session is None or number < session.last:
            return SESSION_OVER, {}
        if number > session.last:
            session.last = number
            session.answer = self._execute(command, body)
        return session.answer

    def _is_signed(self, body: Mapping[str, Value], message: bytes) -> bool:
        if self._key is None:
            return True
        mac = body.get(MAC)
        expected = hmac.digest(self._key, self._nonce + message[:-MAC_BYTES], "sha256")
        return isinstance(mac, bytes) and message.endswith(mac) and hmac.compare_digest(mac, expected)

    def _execute(self, command: int, body: Mapping[str, Value]) -> tuple[int, Mapping[str, Value]]:
        if command == asked.SET:
            return self._set_point(_int_field(body, "point"), body.get("value")), {}
        if command == asked.START:
            return self._start_job(_int_field(body, "job")), {}
        for_ms = _int_field(body, "ms")
        if not 0 <= for_ms <= LEASE_MS_MAX:
            return INVALID, {}
        until_us = self._kernel.now_us + 1000 * for_ms
        if command == asked.SERVICE:
            self.service_until_us = until_us
            return OK, {}
        if command == asked.BUFFER:
            return self._fill_buffer(body, until_us, is_given_back=not for_ms)
        if command == asked.CONTROL:
            return self._control(body, until_us, is_given_back=not for_ms), {}
        return NOT_SUPPORTED, {}

    def _set_point(self, number: int, value: Value) -> int:
        if not isinstance(value, bool | int | float):
            return INVALID
        if not 0 <= number < len(self._firmware.points):
            return MISSING
        point = self._firmware.points[number]
        if not point.is_writable:
            return ACCESS_DENIED
        if point.name == "recipe":
            buffer = self._buffers.get(int(value))
            return OK if buffer is not None and self._application.load(buffer.data) else REFUSED
        return OK if self._application.write(number, value) else REFUSED

    def _start_job(self, number: int) -> int:
        jobs = self._kernel.jobs
        if not 0 <= number < len(jobs):
            return MISSING
        if jobs[number].plan.name not in self._firmware.started_by_others:
            return ACCESS_DENIED
        if jobs[number].due_us is not None:
            return REFUSED
        jobs[number].release(self._kernel.now_us)
        return OK

    def _fill_buffer(
        self, body: Mapping[str, Value], until_us: int, *, is_given_back: bool
    ) -> tuple[int, Mapping[str, Value]]:
        handle, offset, data = (
            _int_field(body, "handle", 0),
            _int_field(body, "off", 0),
            body.get("data", b""),
        )
        if not isinstance(data, bytes) or (is_given_back and not handle):
            return INVALID, {}
        if handle and handle not in self._buffers:
            return MISSING, {}
        if not handle and len(self._buffers) == BUFFERS:
            return NO_MEMORY, {}
        before = self._buffers[handle].data if handle else b""
        if not 0 <= offset <= len(before) or offset + len(data) > BUFFER_BYTES:
            return TOO_LONG, {}
        if is_given_back:
            del self._buffers[handle]
            return OK, {"handle": handle}
        if not handle:
            self._buffers_allocated += 1
            handle = self._buffers_allocated
        self._buffers[handle] = _Buffer(until_us, before[:offset] + data if data else before)
        return OK, {"handle": handle}

    def _control(self, body: Mapping[str, Value], until_us: int, *, is_given_back: bool) -> int:
        kind, target, value = _CONTROLS.get(body.get("do")), _int_field(body, "target"), body.get("value")
        if kind is None or (kind == "priority" and not isinstance(value, int)):
            return INVALID
        kernel, key = self._kernel, (body["do"], target)
        if kind == "mask":
            pulse = next((source for source in kernel.interrupts if source.plan.number == target), None)
            name = None if pulse is None else pulse.plan.name
        else:
            task = next((candidate for candidate in kernel.tasks if candidate.number == target), None)
            name = None if task is None else task.plan.name
        if name is None:
            return MISSING
        if kind not in self._firmware.controls.get(name, ()):
            return ACCESS_DENIED
        lease = self._leases.pop(key, None)
        if is_given_back:
            if lease is not None:
                lease.end()
            return OK
        if kind == "mask":
            assert pulse is not None
            pulse.is_masked = True
            end: Callable[[], None] = lambda: setattr(pulse, "is_masked", False)  # noqa: E731
        elif kind == "suspend":
            assert task is not None
            is_working = task.plan.is_job and task.started_us is not None
            if is_working or any(lock.owner is task for lock in kernel.locks):
                return BUSY
            task.is_suspended = True
            end = lambda: setattr(task, "is_suspended", False)  # noqa: E731
        else:
            assert task is not None
            assert isinstance(value, int)
            before, task.priority = task.priority, value
            end = lambda: setattr(task, "priority", before)  # noqa: E731
        self._leases[key] = _Lease(until_us, end if lease is None else lease.end)
        return OK


def _int_field(body: Mapping[str, Value], key: str, missing: int = -1) -> int:
    value = body.get(key, missing)
    return value if isinstance(value, int) else -1


def _page(key: str, entries: Iterator[Sequence[Value]], since: int, bytes_max: int) -> Mapping[str, Value]:
    """Return as many entries from index `since` as fit into a response, with the index of the next one."""
    page: list[Value] = []
    for number, entry in enumerate(islice(entries, since, None), since):
        if len(encode([*page, entry])) > bytes_max - _RESPONSE_OVERHEAD_BYTES:
            return {key: page, "next": number}
        page.append(entry)
    return {key: page}
