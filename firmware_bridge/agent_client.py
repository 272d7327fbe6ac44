"""What the agent in a board's firmware tells and does: `agent/agent.c` is the other end.

A change carries the session and a number, by which the agent tells a repetition; over a network also an
HMAC-SHA256 of all its bytes and of a number that each start of the board draws anew.
"""

from __future__ import annotations

import asyncio
import hmac
from collections.abc import AsyncIterator, Mapping
from typing import Final, Literal, NamedTuple, TypeAlias, TypeVar

import msgspec

from firmware_bridge import agent_entries as made
from firmware_bridge.agent_entries import Number as Number  # noqa: PLC0414 - of a point's value
from firmware_bridge.agent_entries import entries
from firmware_bridge.board import Board, BoardRefusal, OutcomeUnknown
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
    ranked,
)
from firmware_bridge.wire.cbor import Value
from firmware_bridge.wire.errors import ACCESS_DENIED, BUSY, SESSION_OVER
from gateway.core.errors import GatewayError, RemoteProtocolError
from gateway.core.single import shortest_floats
from gateway.core.transfer_time import check_progress

GROUP: Final = 100  # unless the firmware has another one
NAME: Final = "edge-gateway"  # of the group
ENUMERATION: Final = 10
KEY_BYTES: Final = 32
ABOUT, TASKS, MEMORY, INTERRUPTS, JOBS, LOCKS, POINTS, VALUES, EVENTS, TIMERS, LOG, BUFFER = range(12)
OPEN, SET, START, CONTROL, SERVICE = range(12, 17)  # and BUFFER is written, too
# Limit (RTOS): One buffer that is read from a board.
# Beyond: The request fails.
BUFFER_BYTES_MAX: Final = 16 << 20
PAGES_MAX: Final = 1000
OPENINGS_MAX: Final = 5
BUSY_S: Final = 2.0  # for so long a change is tried again, where something on the board stands in its way
_BUSY_WAIT_S: Final = 0.05
_AROUND_DATA: Final = 128  # bytes of a message beside a part of a buffer, its signature among them
_STATES: Final[tuple[TaskState, ...]] = ("ready", "waiting", "sleeping", "suspended", "ended")
EventKind: TypeAlias = Literal["deadline missed", "priority inversion", "lease ended"]
_EVENTS: Final[dict[int, EventKind]] = {1: "deadline missed", 2: "priority inversion", 3: "lease ended"}
Control: TypeAlias = Literal["suspend", "priority", "mask"]
_CONTROLS: Final[dict[Control, int]] = {"suspend": 1, "priority": 2, "mask": 4}
T = TypeVar("T")


class BoardInfo(msgspec.Struct, frozen=True, kw_only=True):
    """The board, since its last start."""

    agent: str
    name: str  # of the firmware
    system: str
    reset: str  # why it started
    boot: int  # counts starts; 0 where nothing keeps it
    uptime: int  # ms
    points: int
    low_urgent: bool
    signed: bool
    nonce: str
    sessions: int  # opened since the start
    watchdog: int = 0  # ms in which it wants to be fed; 0: there is none
    unfed: int = 0  # ms, the longest time between two feedings
    trial: int = 0  # ms after which the board gives up a new image that nobody confirms; 0: it does not
    buffer: int = 0  # bytes that each buffer holds; 0: there are none


class DeclaredPoint(msgspec.Struct, frozen=True, kw_only=True):
    """A value of the application."""

    number: int
    name: str
    unit: str
    is_writable: bool


class PointValue(msgspec.Struct, frozen=True, kw_only=True):
    """What a point has; None where the firmware has no value now."""

    number: int
    value: Number | None
    age_ms: int  # since the firmware set it


class ChangedValues(NamedTuple):
    """What an agent tells of its points."""

    values: tuple[PointValue, ...]
    cursor: int
    start: int  # another number after each start of the board, with which all cursors end
    has_more: bool  # than one message holds


class BoardEvents(NamedTuple):
    """What happened behind a cursor."""

    events: list[BoardEvent]
    cursor: int
    lost: int  # because nobody asked in time
    start: int  # as `ChangedValues.start`


class LogLines(NamedTuple):
    """What the firmware wrote to its log behind a cursor."""

    lines: list[LogLine]
    cursor: int
    lost: int  # because nobody asked in time
    start: int  # as `ChangedValues.start`


class BoardEvent(msgspec.Struct, frozen=True, kw_only=True):
    """Something that happened on the board."""

    kind: EventKind
    which: int
    value: int
    age_ms: int


class NoAgent(GatewayError):
    """The firmware has no agent."""


class BoardRestarted(GatewayError):
    """It started anew, and did not carry the change out. Numbers of points and tasks may be others now."""


class AgentClient:
    """Of one board, since the link was opened. Raises what `Board.ask` raises."""

    def __init__(self, board: Board, *, group: int = GROUP, key: bytes | None = None) -> None:
        """`key`: what the firmware has, 32 bytes; None for boards on a serial port."""
        self.task_overflow = ""  # why the last list of tasks was incomplete
        self._board: Final = board
        self._group = group
        self._is_searched = False  # for a group with another number
        self._key: Final = key
        self._about: BoardInfo | None = None
        self._session = 0
        self._number = 0

    async def about(self) -> BoardInfo:
        """Raises `NoAgent`."""
        try:
            about = await self._ask_about()
        except NoAgent:
            if self._is_searched:
                raise
            self._is_searched = True
            found = await self._named_group()
            if found in {None, self._group}:
                raise
            self._group = found
            about = await self._ask_about()
        if self._about is not None and about.nonce != self._about.nonce:
            self._session = 0
        self._about = about
        return about

    async def _ask_about(self) -> BoardInfo:
        try:
            answer = await self._board.ask(self._group, ABOUT)
        except BoardRefusal as refusal:
            if not refusal.is_not_supported:
                raise
            raise NoAgent("the firmware has no agent of the gateway") from refusal
        try:
            return msgspec.convert(answer, BoardInfo)
        except msgspec.ValidationError as error:
            raise NoAgent(f"group {self._group} is somebody else's: {error}") from error

    async def _named_group(self) -> int | None:
        """By its name, where the firmware had its number already (enumeration group, "Details")."""
        try:
            groups = (await self._board.ask(ENUMERATION, 2)).get("groups")
        except BoardRefusal:
            return None
        named = groups if isinstance(groups, list) else []
        return next(
            (
                number
                for one in named
                if isinstance(one, dict)
                and one.get("name") == NAME
                and isinstance(number := one.get("group"), int)
            ),
            None,
        )

    async def tasks(self) -> list[Task]:
        """Return the tasks, the most urgent first. Raises `TooManyTasksError` if the agent can list none.

        If only some are listed, `task_overflow` is set. They have no ranks or run times then, which are
        meaningful only in relation to all tasks.
        """
        about = self._about or await self.about()
        pages = [page async for page in self._answers(TASKS)]
        found = [
            Task(
                number=number, name=name or f"#{number}", priority=priority, state=_STATES[state],
                stack_bytes=size, stack_free_bytes=free, runtime=runtime,
            )
            for page in pages
            for number, name, priority, state, size, free, runtime in entries(page, "tasks", made.TASK)
        ]  # fmt: skip
        found = ranked(found, lower_is_urgent=about.low_urgent)
        # Older firmware with the FreeRTOS port sends an empty list without the mark.
        if "unlisted" not in pages[-1] and (found or not about.system.startswith("FreeRTOS")):
            self.task_overflow = ""
            return found
        error = TooManyTasksError(about.system)
        self.task_overflow = str(error)
        if not found:
            raise error
        return [msgspec.structs.replace(task, rank=0, runtime=None) for task in found]

    async def listed_tasks(self) -> list[Task]:
        """Return `tasks()`, or an empty list if the board has too many. For callers that can do without."""
        try:
            return await self.tasks()
        except TooManyTasksError:
            return []

    async def heaps(self) -> list[Heap]:
        """Memory that is taken in any size."""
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
        """Memory in blocks."""
        return [
            Pool(name=name, block_bytes=size, blocks=blocks, free=free, lowest_free=lowest)
            async for name, size, blocks, free, lowest in self._pages(MEMORY, "pools", made.POOL)
        ]

    async def interrupts(self) -> list[Interrupt]:
        """How often each came, and how long it took at most."""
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
        """Work with a period or a deadline."""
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
        """Who holds what others wait for."""
        return [
            Lock(name=name, owner=owner, waiting=waiting, inversions=inversions, longest_wait_us=longest)
            async for name, owner, waiting, inversions, longest in self._pages(LOCKS, "locks", made.LOCK)
        ]

    async def timers(self) -> list[Timer]:
        """Those that the firmware shows."""
        return [
            Timer(name=name, period_ms=period, left_ms=left)
            async for name, period, left in self._pages(TIMERS, "timers", made.TIMER)
        ]

    async def points(self) -> list[DeclaredPoint]:
        """All that the firmware declares."""
        found = [entry async for entry in self._pages(POINTS, "points", made.POINT)]
        return [
            DeclaredPoint(number=number, name=name, unit=unit, is_writable=bool(writable))
            for number, (name, unit, _type, writable) in enumerate(found)
        ]

    async def values(self, cursor: int) -> ChangedValues:
        """What changed since the answer with this cursor; from 0 on all."""
        answer = await self._board.ask(self._group, VALUES, {"from": cursor})
        now, changed = _whole(answer, "now"), list(entries(answer, "values", made.VALUE))
        values = shortest_floats([value for _, value, _ in changed])
        found = tuple(
            PointValue(number=number, value=value, age_ms=(now - at) % (1 << 32))
            for (number, _, at), value in zip(changed, values, strict=True)
        )
        return ChangedValues(found, _whole(answer, "cursor"), _whole(answer, "start"), "more" in answer)

    async def events(self, cursor: int) -> BoardEvents:
        """Events behind the cursor."""
        answer = await self._board.ask(self._group, EVENTS, {"from": cursor})
        now = _whole(answer, "now")
        found = [
            BoardEvent(kind=_EVENTS[kind], which=which, value=value, age_ms=(now - at) % (1 << 32))
            for kind, which, value, at in entries(answer, "events", made.EVENT)
            if kind in _EVENTS
        ]
        return BoardEvents(found, *(_whole(answer, key) for key in ("cursor", "lost", "start")))

    async def log(self, cursor: int) -> LogLines:
        """Lines behind the cursor."""
        answer = await self._board.ask(self._group, LOG, {"from": cursor})
        now = _whole(answer, "now")
        lines = [
            LogLine(text=text, number=number, age_ms=(now - at) % (1 << 32))
            for text, number, at in entries(answer, "events", made.LOG_LINE)
        ]
        return LogLines(lines, *(_whole(answer, key) for key in ("cursor", "lost", "start")))

    async def read_buffer(self, handle: int) -> bytes:
        """Return the buffer's content. Raises `RemoteProtocolError` if it is too large or too slow."""
        data = bytearray()
        now_s = asyncio.get_running_loop().time
        begun_s = now_s()
        while True:
            check_progress(len(data), elapsed_s=now_s() - begun_s)
            answer = await self._board.ask(self._group, BUFFER, {"handle": handle, "off": len(data)})
            part = answer.get("data")
            if not isinstance(part, bytes):
                raise RemoteProtocolError("an answer without 'data'")
            data += part
            if not part or len(data) >= (size := _whole(answer, "len")):
                return bytes(data)
            if size > BUFFER_BYTES_MAX:
                raise RemoteProtocolError(f"a buffer of {size} bytes, expected at most {BUFFER_BYTES_MAX}")

    # Changes raise `BoardRefusal`, `BoardRestarted`, and `OutcomeUnknown` where it may have been carried out;
    # with any other error nothing was sent. `within_s`: later it is not sent.

    async def set_point(self, number: int, value: Number, *, within_s: float | None = None) -> None:
        """Write a value of the application."""
        await self._change(SET, {"point": number, "value": value}, within_s)

    async def start_job(self, number: int, *, within_s: float | None = None) -> None:
        """Start a job that the firmware lets others start."""
        await self._change(START, {"job": number}, within_s)

    async def control(
        self, control: Control, target: int, *, for_ms: int, value: int = 0, within_s: float | None = None
    ) -> None:
        """Suspend a task, change its priority or mask an interrupt, for some time; 0 gives it back."""
        body = {"do": _CONTROLS[control], "target": target, "ms": for_ms, "value": value}
        await self._change(CONTROL, body, within_s)

    async def fill_buffer(self, data: bytes, *, for_ms: int) -> int:
        """Put data into a free buffer of the board, which it keeps for so long. Returns its handle."""
        about = await self.about()
        if len(data) > about.buffer:
            raise GatewayError(f"found {len(data)} bytes, and the board's buffers hold {about.buffer}")
        room = await self._board.buffer_bytes() - _AROUND_DATA
        answer = await self._change(BUFFER, {"ms": for_ms, "data": data[:room]})
        handle = _whole(answer, "handle")
        for offset in range(room, len(data), room):
            body: dict[str, Value] = {
                "handle": handle,
                "ms": for_ms,
                "off": offset,
                "data": data[offset : offset + room],
            }
            await self._change(BUFFER, body)
        return handle

    async def free_buffer(self, handle: int) -> None:
        """Before its time is over."""
        await self._change(BUFFER, {"handle": handle, "ms": 0})

    async def open_service(self, for_ms: int) -> None:
        """Let SMP's own commands change the board for some time: its reset, say."""
        await self._change(SERVICE, {"ms": for_ms})

    # Parts

    async def _change(
        self, command: int, body: Mapping[str, Value], within_s: float | None = None
    ) -> Mapping[str, Value]:
        """Waits for a task that holds a lock: it is suspended only where nobody waits for it."""
        now_s = asyncio.get_running_loop().time
        begun_s = now_s()
        deadline_s = None if within_s is None else begun_s + within_s
        while True:
            try:
                return await self._change_once(command, body, deadline_s)
            except BoardRefusal as refusal:
                is_late = deadline_s is not None and now_s() + _BUSY_WAIT_S >= deadline_s
                is_over = now_s() - begun_s >= BUSY_S or is_late
                if refusal.code != BUSY or is_over:
                    raise
            await asyncio.sleep(_BUSY_WAIT_S)

    async def _change_once(
        self, command: int, body: Mapping[str, Value], deadline_s: float | None
    ) -> Mapping[str, Value]:
        before = self._about
        about = await self.about()
        if before is not None and before.nonce != about.nonce:
            raise BoardRestarted("the board has just started anew")
        for _ in range(2):
            if not self._session:
                await self._open()
            self._number += 1
            whole = {"session": self._session, "number": self._number, **body}
            within_s = None if deadline_s is None else deadline_s - asyncio.get_running_loop().time()
            try:
                return await self._ask_signed(command, whole, is_change=True, within_s=within_s)
            except BoardRefusal as refusal:
                if refusal.may_have_had_effect:
                    raise OutcomeUnknown(f"{refusal}: the board may have carried it out") from refusal
                if refusal.code not in {SESSION_OVER, ACCESS_DENIED}:
                    raise
                await self._judge(refusal)
        raise GatewayError("the board forgets the gateway again and again: too many others change it")

    async def _judge(self, refusal: BoardRefusal) -> None:
        """Returns where the same change can be sent in a new session."""
        if refusal.code == SESSION_OVER and refusal.is_repeated:
            raise OutcomeUnknown("the board forgot the change, which was sent twice: it may be carried out")
        assert self._about is not None  # since `_change`
        nonce = self._about.nonce
        try:
            has_restarted = (await self.about()).nonce != nonce
        except GatewayError as error:
            if refusal.is_repeated:
                raise OutcomeUnknown(f"{error}: the board may have carried it out before") from error
            raise
        if has_restarted:
            if refusal.is_repeated:
                raise OutcomeUnknown("the board started anew meanwhile: it may have carried it out before")
            raise BoardRestarted("the board has just started anew")
        if refusal.code == ACCESS_DENIED:
            raise refusal
        self._session = 0

    async def _open(self) -> None:
        for _ in range(OPENINGS_MAX):
            assert self._about is not None  # since `_change`
            before, nonce = self._about.sessions, self._about.nonce
            try:
                answer = await self._ask_signed(OPEN, {"after": before})
            except BoardRefusal as refusal:
                if refusal.code != SESSION_OVER:
                    raise
                if (await self.about()).nonce != nonce:  # else somebody else has just opened one
                    raise BoardRestarted("the board has just started anew") from refusal
            else:
                self._session, self._number = _whole(answer, "session"), 0
                return
        raise GatewayError("the board opens sessions for others all the time")

    async def _ask_signed(
        self,
        command: int,
        body: Mapping[str, Value],
        *,
        is_change: bool = False,
        within_s: float | None = None,
    ) -> Mapping[str, Value]:
        about = self._about
        assert about is not None  # since `_change`
        if about.signed and self._key is None:
            raise GatewayError("the board wants changes to be signed, and the link has no key_file")
        sign = self._sign if about.signed else None
        return await self._board.ask(
            self._group, command, body, is_write=True, sign=sign, is_change=is_change, sent_within_s=within_s
        )

    def _sign(self, message: bytes) -> bytes:
        assert self._about is not None
        assert self._key is not None
        return hmac.digest(self._key, bytes.fromhex(self._about.nonce) + message, "sha256")

    async def _pages(self, command: int, key: str, kind: type[T]) -> AsyncIterator[T]:
        async for answer in self._answers(command):
            for entry in entries(answer, key, kind):
                yield entry

    async def _answers(self, command: int) -> AsyncIterator[Mapping[str, Value]]:
        start = 0
        for _ in range(PAGES_MAX):
            answer = await self._board.ask(self._group, command, {"from": start})
            yield answer
            following = answer.get("next")
            if not isinstance(following, int) or following <= start:
                return
            start = following


def _whole(answer: Mapping[str, Value], key: str) -> int:
    value = answer.get(key)
    if not isinstance(value, int):
        raise RemoteProtocolError(f"an answer without {key!r}")
    return value
