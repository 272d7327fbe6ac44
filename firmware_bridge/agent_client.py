"""The client for the agent in a board's firmware, which is implemented in `agent/agent.c`.

Each write request carries a session and a sequence number, by which the agent detects retransmissions. Over a
network it also carries an HMAC-SHA256 of all its bytes and of a nonce that changes each time the board
starts.
"""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Final, Literal, NamedTuple, TypeAlias, TypeVar

import msgspec

from firmware_bridge import agent_entries as made
from firmware_bridge.agent_entries import Number as Number  # noqa: PLC0414 - a point's value
from firmware_bridge.agent_entries import entries
from firmware_bridge.board import Board, BoardRejectedError, OutcomeUnknownError
from firmware_bridge.interface import (
    Heap,
    Interrupt,
    Job,
    Lock,
    LogLine,
    Pool,
    Task,
    TaskState,
    Timer,
    TooManyTasksError,
    rank_tasks,
)
from firmware_bridge.wire.cbor import Value
from firmware_bridge.wire.errors import ACCESS_DENIED, BUSY, SESSION_OVER
from gateway.core.encoding.float32 import shortest_floats
from gateway.core.errors import GatewayError, RemoteProtocolError

GROUP: Final = 100  # default SMP group id; the firmware may use another
NAME: Final = "edge-gateway"  # the name of the SMP group
ENUMERATION: Final = 10
KEY_BYTES: Final = 32
ABOUT, TASKS, MEMORY, INTERRUPTS, JOBS, LOCKS, POINTS, VALUES, EVENTS, TIMERS, LOG, BUFFER = range(12)
OPEN, SET, START, CONTROL, SERVICE = range(12, 17)  # write commands; BUFFER can be written too
PAGES_MAX: Final = 1000
OPEN_ATTEMPTS_MAX: Final = 5
BUSY_S: Final = 2.0  # how long a write is retried while the board reports that it is busy
_BUSY_WAIT_S: Final = 0.05
_MESSAGE_OVERHEAD_BYTES: Final = 128  # message overhead around a buffer chunk, including the signature
_STATES: Final[tuple[TaskState, ...]] = ("ready", "waiting", "sleeping", "suspended", "ended")
EventKind: TypeAlias = Literal["deadline missed", "priority inversion", "lease ended"]
_EVENTS: Final[dict[int, EventKind]] = {1: "deadline missed", 2: "priority inversion", 3: "lease ended"}
Control: TypeAlias = Literal["suspend", "priority", "mask"]
_CONTROLS: Final[dict[Control, int]] = {"suspend": 1, "priority": 2, "mask": 4}
T = TypeVar("T")


class BoardInfo(msgspec.Struct, frozen=True, kw_only=True):
    """Information about the board since it last started."""

    agent: str
    name: str  # firmware name
    system: str
    reset: str  # reset reason
    boot: int  # boot counter; 0 if the board does not persist it
    uptime: int  # ms
    points: int
    low_urgent: bool
    signed: bool
    nonce: str
    sessions: int  # sessions opened since the board started
    watchdog: int = 0  # watchdog timeout in ms; 0 if there is no watchdog
    unfed: int = 0  # longest time between two watchdog feeds, in ms
    trial: int = 0  # ms after which the board reverts an unconfirmed image; 0 if it never does
    buffer: int = 0  # capacity of each buffer in bytes; 0 if there are no buffers


class DeclaredPoint(msgspec.Struct, frozen=True, kw_only=True):
    """A point that the firmware's application declares."""

    number: int
    name: str
    unit: str
    is_writable: bool


class PointValue(msgspec.Struct, frozen=True, kw_only=True):
    """The value of a point, which is None if the firmware currently has none."""

    number: int
    value: Number | None
    age_ms: int  # time since the firmware set it


class ChangedValues(NamedTuple):
    """The point values that have changed since a cursor."""

    values: tuple[PointValue, ...]
    cursor: int
    start: int  # changes each time the board starts, which invalidates all cursors
    has_more: bool  # more changes exist than fit into one message


class BoardEvents(NamedTuple):
    """The events that occurred after a cursor."""

    events: list[BoardEvent]
    cursor: int
    lost: int  # events overwritten before they were read
    start: int  # see `ChangedValues.start`


class LogLines(NamedTuple):
    """The lines that the firmware logged after a cursor."""

    lines: list[LogLine]
    cursor: int
    lost: int  # lines overwritten before they were read
    start: int  # see `ChangedValues.start`


class BoardEvent(msgspec.Struct, frozen=True, kw_only=True):
    """A missed deadline, priority inversion or expired lease on the board."""

    kind: EventKind
    which: int
    value: int
    age_ms: int


class NoAgentError(GatewayError):
    """The firmware has no agent."""


class BoardRestartedError(GatewayError):
    """The board restarted and did not execute the write. Point and task numbers may have changed."""


class AgentClient:
    """A client for one board's agent, valid since the link was opened.

    Methods raise the errors of `Board.request`.
    """

    def __init__(self, board: Board, *, group: int = GROUP, key: bytes | None = None) -> None:
        """Create the client. `key` is the firmware's 32-byte key, or None for a board on a serial port."""
        self.task_overflow = ""  # why the last task list was incomplete
        self.service_lock: Final = asyncio.Lock()  # keeps one task from ending the unlock of another
        self._board: Final = board
        self._group = group
        self._is_searched = False  # whether the group id has been looked up by name
        self._key: Final = key
        self._about: BoardInfo | None = None
        self._session = 0
        self._number = 0

    async def about(self) -> BoardInfo:
        """Read the board's information. Raises `NoAgentError` if the firmware has no agent."""
        try:
            about = await self._request_about()
        except NoAgentError:
            if self._is_searched:
                raise
            self._is_searched = True
            group = await self._find_group_by_name()
            if group in {None, self._group}:
                raise
            self._group = group
            about = await self._request_about()
        if self._about is not None and about.nonce != self._about.nonce:
            self._session = 0
        self._about = about
        return about

    async def _request_about(self) -> BoardInfo:
        try:
            response = await self._board.request(self._group, ABOUT)
        except BoardRejectedError as rejection:
            if not rejection.is_not_supported:
                raise
            raise NoAgentError("the firmware has no gateway agent") from rejection
        try:
            return msgspec.convert(response, BoardInfo)
        except msgspec.ValidationError as error:
            raise NoAgentError(f"group {self._group} is not the gateway agent: {error}") from error

    async def _find_group_by_name(self) -> int | None:
        """Look up the agent's group id by name (enumeration group, "Details"), in case the default id is
        taken.
        """
        try:
            groups = (await self._board.request(ENUMERATION, 2)).get("groups")
        except BoardRejectedError:
            return None
        named = groups if isinstance(groups, list) else []
        return next(
            (
                number
                for details in named
                if isinstance(details, dict)
                and details.get("name") == NAME
                and isinstance(number := details.get("group"), int)
            ),
            None,
        )

    async def tasks(self) -> list[Task]:
        """Return the tasks, highest priority first. Raises `TooManyTasksError` if the agent can list none.

        If only some are listed, `task_overflow` is set. They then have no ranks or run times, which are
        meaningful only in relation to all tasks.
        """
        about = self._about or await self.about()
        pages = [page async for page in self._page_responses(TASKS)]
        tasks = [
            Task(
                number=number, name=name or f"#{number}", priority=priority, state=_STATES[state],
                stack_bytes=size, stack_free_bytes=free, runtime=runtime,
            )
            for page in pages
            for number, name, priority, state, size, free, runtime in entries(page, "tasks", made.TASK)
        ]  # fmt: skip
        tasks = rank_tasks(tasks, lower_is_urgent=about.low_urgent)
        # Older firmware with the FreeRTOS port sends an empty list without the `unlisted` marker.
        if "unlisted" not in pages[-1] and (tasks or not about.system.startswith("FreeRTOS")):
            self.task_overflow = ""
            return tasks
        error = TooManyTasksError(about.system)
        self.task_overflow = str(error)
        if not tasks:
            raise error
        return [msgspec.structs.replace(task, rank=0, runtime=None) for task in tasks]

    async def listed_tasks(self) -> list[Task]:
        """Return `tasks()`, or an empty list if the board has too many.

        For callers that do not depend on tasks.
        """
        try:
            return await self.tasks()
        except TooManyTasksError:
            return []

    async def heaps(self) -> list[Heap]:
        """Return the board's heaps, which allocate memory of any size."""
        return [
            Heap(
                name=name,
                size_bytes=size,
                free_bytes=free,
                lowest_free_bytes=lowest,
                largest_free_bytes=largest,
            )
            async for name, size, free, lowest, largest in self._pages(MEMORY, "heaps", made.HEAP)
        ]

    async def pools(self) -> list[Pool]:
        """Return the board's memory pools, which allocate fixed-size blocks."""
        return [
            Pool(name=name, block_bytes=size, blocks=blocks, free=free, lowest_free=lowest)
            async for name, size, blocks, free, lowest in self._pages(MEMORY, "pools", made.POOL)
        ]

    async def interrupts(self) -> list[Interrupt]:
        """Return the interrupts with their counts and longest durations.

        Firmware that declares none rejects this as not supported, or returns none if its agent is older.
        """
        return [
            Interrupt(
                number=number,
                name=name or str(number),
                count=count,
                longest_us=longest,
                is_masked=bool(masked),
            )
            async for number, name, count, longest, masked in self._pages(
                INTERRUPTS, "interrupts", made.INTERRUPT
            )
        ]

    async def jobs(self) -> list[Job]:
        """Return the jobs, which are work with a period or a deadline."""
        return [
            Job(
                name=name, period_us=period, deadline_us=deadline, runs=runs, missed=missed,
                longest_us=longest, latest_start_us=latest, task=task if runs else None,
            )
            async for name, period, deadline, runs, missed, longest, latest, task in self._pages(
                JOBS, "jobs", made.JOB
            )
        ]  # fmt: skip

    async def locks(self) -> list[Lock]:
        """Return the locks with their owners and waiting tasks."""
        return [
            Lock(name=name, owner=owner, waiting=waiting, inversions=inversions, longest_wait_us=longest)
            async for name, owner, waiting, inversions, longest in self._pages(LOCKS, "locks", made.LOCK)
        ]

    async def timers(self) -> list[Timer]:
        """Return the timers that the firmware exposes."""
        return [
            Timer(name=name, period_ms=period, left_ms=left)
            async for name, period, left in self._pages(TIMERS, "timers", made.TIMER)
        ]

    async def points(self) -> list[DeclaredPoint]:
        """Return all points that the firmware declares."""
        declared = [entry async for entry in self._pages(POINTS, "points", made.POINT)]
        return [
            DeclaredPoint(number=number, name=name, unit=unit, is_writable=bool(writable))
            for number, (name, unit, _type, writable) in enumerate(declared)
        ]

    async def values(self, cursor: int) -> ChangedValues:
        """Return the values that changed since the response with this cursor.

        A cursor of 0 returns all values.
        """
        response = await self._board.request(self._group, VALUES, {"from": cursor})
        now, changed = _require_int(response, "now"), list(entries(response, "values", made.VALUE))
        values = shortest_floats([value for _, value, _ in changed])
        point_values = tuple(
            PointValue(number=number, value=value, age_ms=(now - at) % (1 << 32))
            for (number, _, at), value in zip(changed, values, strict=True)
        )
        return ChangedValues(
            point_values,
            _require_int(response, "cursor"),
            _require_int(response, "start"),
            "more" in response,
        )

    async def events(self, cursor: int) -> BoardEvents:
        """Return the events after `cursor`."""
        response = await self._board.request(self._group, EVENTS, {"from": cursor})
        now = _require_int(response, "now")
        events = [
            BoardEvent(kind=_EVENTS[kind], which=which, value=value, age_ms=(now - at) % (1 << 32))
            for kind, which, value, at in entries(response, "events", made.EVENT)
            if kind in _EVENTS
        ]
        return BoardEvents(events, *(_require_int(response, key) for key in ("cursor", "lost", "start")))

    async def log(self, cursor: int) -> LogLines:
        """Return the log lines after `cursor`."""
        response = await self._board.request(self._group, LOG, {"from": cursor})
        now = _require_int(response, "now")
        lines = [
            LogLine(text=text, number=number, age_ms=(now - at) % (1 << 32))
            for text, number, at in entries(response, "events", made.LOG_LINE)
        ]
        return LogLines(lines, *(_require_int(response, key) for key in ("cursor", "lost", "start")))

    # Write requests raise `BoardRejectedError`, `BoardRestartedError`, or `OutcomeUnknownError` if the
    # request may have been
    # executed. With any other error, nothing was sent. A request is not sent after `within_s` has passed.

    async def set_point(
        self,
        number: int,
        value: Number,
        *,
        within_s: float | None = None,
        is_withdrawn: Callable[[], bool] | None = None,
    ) -> None:
        """Write the value of an application point."""
        await self._change(SET, {"point": number, "value": value}, within_s, is_withdrawn)

    async def start_job(
        self, number: int, *, within_s: float | None = None, is_withdrawn: Callable[[], bool] | None = None
    ) -> None:
        """Start a job that the firmware allows clients to start."""
        await self._change(START, {"job": number}, within_s, is_withdrawn)

    async def control(
        self,
        control: Control,
        target: int,
        *,
        for_ms: int,
        value: int = 0,
        within_s: float | None = None,
        is_withdrawn: Callable[[], bool] | None = None,
    ) -> None:
        """Suspend a task, change its priority or mask an interrupt for `for_ms`.

        A duration of 0 undoes it.
        """
        body = {"do": _CONTROLS[control], "target": target, "ms": for_ms, "value": value}
        await self._change(CONTROL, body, within_s, is_withdrawn)

    async def fill_buffer(self, data: bytes, *, for_ms: int) -> int:
        """Write data into a free buffer, which the board keeps for `for_ms`, and return the
        buffer's handle.
        """
        about = await self.about()
        if len(data) > about.buffer:
            raise GatewayError(f"found {len(data)} bytes, but the board's buffers hold only {about.buffer}")
        chunk_bytes = await self._board.buffer_bytes() - _MESSAGE_OVERHEAD_BYTES
        response = await self._change(BUFFER, {"ms": for_ms, "data": data[:chunk_bytes]})
        handle = _require_int(response, "handle")
        for offset in range(chunk_bytes, len(data), chunk_bytes):
            body: dict[str, Value] = {
                "handle": handle,
                "ms": for_ms,
                "off": offset,
                "data": data[offset : offset + chunk_bytes],
            }
            await self._change(BUFFER, body)
        return handle

    async def open_service(self, for_ms: int) -> None:
        """Allow the standard SMP write commands, such as reset, for `for_ms`."""
        await self._change(SERVICE, {"ms": for_ms})

    # Helpers

    async def _change(
        self,
        command: int,
        body: Mapping[str, Value],
        within_s: float | None = None,
        is_withdrawn: Callable[[], bool] | None = None,
    ) -> Mapping[str, Value]:
        """Send a write request, retrying while the board is busy.

        A task that holds a lock cannot be suspended yet.
        """
        now_s = asyncio.get_running_loop().time
        started_s = now_s()
        deadline_s = None if within_s is None else started_s + within_s
        while True:
            try:
                return await self._change_once(command, body, deadline_s, is_withdrawn)
            except BoardRejectedError as rejection:
                is_late = deadline_s is not None and now_s() + _BUSY_WAIT_S >= deadline_s
                is_over = now_s() - started_s >= BUSY_S or is_late
                if rejection.code != BUSY or is_over:
                    raise
            await asyncio.sleep(_BUSY_WAIT_S)

    async def _change_once(
        self,
        command: int,
        body: Mapping[str, Value],
        deadline_s: float | None,
        is_withdrawn: Callable[[], bool] | None,
    ) -> Mapping[str, Value]:
        before = self._about
        about = await self.about()
        if before is not None and before.nonce != about.nonce:
            raise BoardRestartedError("the board has just restarted")
        for _ in range(2):
            if not self._session:
                await self._open_session()
            self._number += 1
            full_body = {"session": self._session, "number": self._number, **body}
            within_s = None if deadline_s is None else deadline_s - asyncio.get_running_loop().time()
            try:
                return await self._request_signed(
                    command, full_body, is_change=True, within_s=within_s, is_withdrawn=is_withdrawn
                )
            except BoardRejectedError as rejection:
                if rejection.may_have_had_effect:
                    raise OutcomeUnknownError(
                        f"{rejection}: the board may have executed the request"
                    ) from rejection
                if rejection.code not in {SESSION_OVER, ACCESS_DENIED}:
                    raise
                await self._handle_session_error(rejection)
        raise GatewayError(
            "the board keeps dropping the gateway's session: too many other clients are writing to it"
        )

    async def _handle_session_error(self, rejection: BoardRejectedError) -> None:
        """Handle a rejected session or signature.

        Return only if the request can be resent in a new session.
        """
        if rejection.code == SESSION_OVER and rejection.is_repeated:
            raise OutcomeUnknownError(
                "the board lost the session of a request that was sent twice: it may have been executed"
            )
        assert self._about is not None  # set by `_change`
        nonce = self._about.nonce
        try:
            has_restarted = (await self.about()).nonce != nonce
        except GatewayError as error:
            if rejection.is_repeated:
                raise OutcomeUnknownError(
                    f"{error}: the board may already have executed the request"
                ) from error
            raise
        if has_restarted:
            if rejection.is_repeated:
                raise OutcomeUnknownError(
                    "the board restarted in the meantime: it may already have executed the request"
                )
            raise BoardRestartedError("the board has just restarted")
        if rejection.code == ACCESS_DENIED:
            raise rejection
        self._session = 0

    async def _open_session(self) -> None:
        for _ in range(OPEN_ATTEMPTS_MAX):
            assert self._about is not None  # set by `_change`
            before, nonce = self._about.sessions, self._about.nonce
            try:
                response = await self._request_signed(OPEN, {"after": before})
            except BoardRejectedError as rejection:
                if rejection.code != SESSION_OVER:
                    raise
                if (await self.about()).nonce != nonce:  # otherwise another client has just opened a session
                    raise BoardRestartedError("the board has just restarted") from rejection
            else:
                self._session, self._number = _require_int(response, "session"), 0
                return
        raise GatewayError("cannot open a session: other clients keep opening sessions on the board")

    async def _request_signed(
        self,
        command: int,
        body: Mapping[str, Value],
        *,
        is_change: bool = False,
        within_s: float | None = None,
        is_withdrawn: Callable[[], bool] | None = None,
    ) -> Mapping[str, Value]:
        about = self._about
        assert about is not None  # set by `_change`
        if about.signed and self._key is None:
            raise GatewayError("the board requires signed writes, but the link has no key_file")
        sign = self._sign if about.signed else None
        return await self._board.request(
            self._group,
            command,
            body,
            is_write=True,
            sign=sign,
            is_change=is_change,
            sent_within_s=within_s,
            is_withdrawn=is_withdrawn,
        )

    def _sign(self, message: bytes) -> bytes:
        assert self._about is not None
        assert self._key is not None
        return hmac.digest(self._key, bytes.fromhex(self._about.nonce) + message, "sha256")

    async def _pages(self, command: int, key: str, kind: type[T]) -> AsyncIterator[T]:
        async for response in self._page_responses(command):
            for entry in entries(response, key, kind):
                yield entry

    async def _page_responses(self, command: int) -> AsyncIterator[Mapping[str, Value]]:
        start = 0
        for _ in range(PAGES_MAX):
            response = await self._board.request(self._group, command, {"from": start})
            yield response
            following = response.get("next")
            if not isinstance(following, int) or following <= start:
                return
            start = following


def _require_int(response: Mapping[str, Value], key: str) -> int:
    value = response.get(key)
    if not isinstance(value, int):
        raise RemoteProtocolError(f"a response without {key!r}")
    return value
