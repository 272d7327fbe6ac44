"""The actions of `gateway probe rtos` that query or control a board through the agent in its firmware."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, TypeAlias, TypeVar

import msgspec

from drivers.rtos.tools.actions import format_number
from firmware_bridge.agent_client import AgentClient, BoardEvent, Control
from firmware_bridge.timing import worst_cases
from gateway.config.parsing.bounded_read import read_bounded
from gateway.config.values import duration_ns
from gateway.core.errors import GatewayError
from gateway.kit.simulate.typed_values import read_value
from gateway.terminal.json_output import emit, emit_each, fields_of
from gateway.terminal.text import table

S = TypeVar("S", bound=msgspec.Struct)
FILE_BYTES_MAX: Final = 1 << 20
AgentAction: TypeAlias = Callable[[AgentClient, Sequence[str]], Awaitable[Iterable[str]]]


async def _agent(agent: AgentClient, _args: Sequence[str]) -> Iterable[str]:
    about = await agent.about()
    emit(
        {
            "kind": "agent",
            "firmware": about.name,
            "system": about.system,
            "uptime_ms": about.uptime,
            "reset_reason": about.reset,
            "boot_count": about.boot or None,
            "watchdog_ms": about.watchdog or None,
            "longest_unfed_ms": about.unfed if about.watchdog else None,
            "probation_ms": about.trial or None,
            "buffer_bytes": about.buffer,
            "is_signed": about.signed,
        }
    )
    watchdog = (
        f"{about.watchdog} ms, longest time between feeds {about.unfed} ms" if about.watchdog else "none"
    )
    probation = (
        f"rolled back if not confirmed within {about.trial / 1000:g} s"
        if about.trial
        else "not rolled back automatically"
    )
    started = ", ".join(filter(None, [f"{about.uptime / 1000:g} s ago", about.reset]))
    return table(
        [
            ("firmware", about.name), ("system", about.system), ("started", started),
            ("boot count", str(about.boot or "-")), ("watchdog", watchdog), ("new images", probation),
            ("buffers", f"{about.buffer} bytes each" if about.buffer else "none"),
            ("changes", "signed" if about.signed else "unsigned: open to anyone who can reach the board"),
        ]
    )  # fmt: skip


async def _memory(agent: AgentClient, _args: Sequence[str]) -> Iterable[str]:
    heaps = [
        (heap.name, format_number(heap.free_bytes), format_number(heap.size_bytes),
        format_number(heap.lowest_free_bytes),
         format_number(heap.largest_free_bytes))
        for heap in _emitted("heap", await agent.heaps())
    ]  # fmt: skip
    pools = [
        (
            pool.name,
            f"{pool.free} of {pool.blocks}",
            f"{pool.block_bytes} B each",
            format_number(pool.lowest_free),
            "",
        )
        for pool in _emitted("pool", await agent.pools())
    ]
    header = ("memory", "free", "size", "lowest free", "largest free block")
    return _table_if_supported("heaps or pools", header, [*heaps, *pools])


async def _interrupts(agent: AgentClient, _args: Sequence[str]) -> Iterable[str]:
    rows = [
        (
            str(interrupt.number),
            interrupt.name,
            format_number(interrupt.count),
            _ms(interrupt.longest_us),
            "yes" if interrupt.is_masked else "",
        )
        for interrupt in _emitted("interrupt", await agent.interrupts())
    ]
    return _table_if_supported("interrupts", ("interrupt", "name", "count", "longest ms", "masked"), rows)


async def _timers(agent: AgentClient, _args: Sequence[str]) -> Iterable[str]:
    rows = [
        (
            timer.name,
            format_number(timer.period_ms or None),
            "stopped" if timer.left_ms is None else str(timer.left_ms),
        )
        for timer in _emitted("timer", await agent.timers())
    ]
    return _table_if_supported("timers", ("timer", "period ms", "remaining ms"), rows)


async def _jobs(agent: AgentClient, _args: Sequence[str]) -> Iterable[str]:
    jobs = await agent.jobs()
    worst = worst_cases(jobs, await agent.listed_tasks(), await agent.locks())
    rows = []
    for job in jobs:
        case = worst[job.name]
        verdict = {None: case.reason or "no deadline", True: "MAY MISS DEADLINE", False: "on time"}[
            case.is_late(job)
        ]
        emit(fields_of(job, kind="job", worst_us=case.worst_us, may_be_late=case.is_late(job)))
        rows.append(
            (
                job.name, _ms(job.period_us), _ms(job.deadline_us), str(job.runs), str(job.missed),
                _ms(job.longest_us), _ms(job.latest_start_us), _ms(case.worst_us), verdict,
            )
        )  # fmt: skip
    header = ("job", "period ms", "deadline", "runs", "missed", "longest", "latest start", "worst case", "")
    return table([header, *rows])


async def _locks(agent: AgentClient, _args: Sequence[str]) -> Iterable[str]:
    names = {task.number: task.name for task in await agent.listed_tasks()}
    rows = [
        (
            row.name, "" if row.owner is None else names.get(row.owner, f"#{row.owner}"), str(row.waiting),
            str(row.inversions), _ms(row.longest_wait_us),
        )
        for row in _emitted("lock", await agent.locks())
    ]  # fmt: skip
    return table([("lock", "held by", "waiting", "inversions", "longest wait ms"), *rows])


async def _points(agent: AgentClient, _args: Sequence[str]) -> Iterable[str]:
    values = {reading.number: reading for reading in (await agent.values(0)).values}
    rows = []
    for point in await agent.points():
        now = values.get(point.number)
        emit(fields_of(point, kind="point", value=None if now is None else now.value))
        value = "no value" if now is None or now.value is None else f"{now.value} {point.unit}".strip()
        rows.append((point.name, value, "writable" if point.is_writable else ""))
    return table([("point", "value", ""), *rows])


async def _log(agent: AgentClient, _args: Sequence[str]) -> Iterable[str]:
    page = await agent.log(0)
    emit({"kind": "lost", "count": page.lost})
    emit_each("log", page.lines)
    rows = [(f"{line.age_ms / 1000:g} s ago", line.text, str(line.number)) for line in page.lines]
    lost = [f"{page.lost} earlier lines were lost"] if page.lost else []
    return [*lost, *(table(rows) if rows else ["the log is empty"])]


async def _events(agent: AgentClient, _args: Sequence[str]) -> Iterable[str]:
    page = await agent.events(0)
    jobs, locks = [job.name for job in await agent.jobs()], [lock.name for lock in await agent.locks()]
    emit({"kind": "lost", "count": page.lost})
    for event in page.events:
        emit(fields_of(event, kind="event", event=event.kind, text=_describe_event(event, jobs, locks)))
    rows = [
        (f"{event.age_ms / 1000:g} s ago", event.kind, _describe_event(event, jobs, locks))
        for event in page.events
    ]
    lost = [f"{page.lost} earlier events were lost"] if page.lost else []
    return [*lost, *(table(rows) if rows else ["no events"])]


def _describe_event(event: BoardEvent, jobs: Sequence[str], locks: Sequence[str]) -> str:
    if event.kind == "deadline missed":
        return f"{_lookup_name(jobs, event.which)}, after {event.value / 1000:g} ms"
    if event.kind == "priority inversion":
        return f"{_lookup_name(locks, event.which)}, held by task #{event.value}"
    return f"change to #{event.value} reverted"


def _table_if_supported(
    subject: str, header: tuple[str, ...], rows: Sequence[tuple[str, ...]]
) -> Iterable[str]:
    """Return a table of system objects. Without rows, it would wrongly say that the board has none."""
    if not rows:
        raise GatewayError(f"not supported: the firmware does not report its {subject}")
    return table([header, *rows])


def _emitted(kind: str, items: Sequence[S]) -> Sequence[S]:
    emit_each(kind, items)
    return items


def _lookup_name(names: Sequence[str], number: int) -> str:
    return names[number] if number < len(names) else f"#{number}"


# Changes


async def _control(
    agent: AgentClient, control: Control, name: str, for_ms: int, value: int = 0
) -> Iterable[str]:
    if control == "mask":
        targets = {interrupt.name: interrupt.number for interrupt in await agent.interrupts()}
    else:
        targets = {task.name: task.number for task in await agent.tasks()}
    await agent.control(control, _lookup_number(name, targets), for_ms=for_ms, value=value)
    return [f"{name}: applied for {for_ms / 1000:g} s" if for_ms else f"{name}: released"]


async def _suspend(agent: AgentClient, args: Sequence[str]) -> Iterable[str]:
    return await _control(agent, "suspend", args[0], _lease_ms(args[1:]))


async def _resume(agent: AgentClient, args: Sequence[str]) -> Iterable[str]:
    return await _control(agent, "suspend", args[0], 0)


async def _priority(agent: AgentClient, args: Sequence[str]) -> Iterable[str]:
    if not args[1].lstrip("-").isdecimal():
        raise GatewayError(
            f"found {args[1]!r}, expected a priority number of the operating system, such as 5"
        )
    return await _control(agent, "priority", args[0], _lease_ms(args[2:]), int(args[1]))


async def _mask(agent: AgentClient, args: Sequence[str]) -> Iterable[str]:
    return await _control(agent, "mask", args[0], _lease_ms(args[1:]))


async def _unmask(agent: AgentClient, args: Sequence[str]) -> Iterable[str]:
    return await _control(agent, "mask", args[0], 0)


async def _start(agent: AgentClient, args: Sequence[str]) -> Iterable[str]:
    jobs = {job.name: number for number, job in enumerate(await agent.jobs())}
    await agent.start_job(_lookup_number(args[0], jobs))
    return [f"{args[0]} started"]


async def _write(agent: AgentClient, args: Sequence[str]) -> Iterable[str]:
    value = read_value(args[1])
    if not isinstance(value, bool | int | float):
        raise GatewayError(f"found {value!r}, expected a number, true or false")
    points = {point.name: point.number for point in await agent.points()}
    await agent.set_point(_lookup_number(args[0], points), value)
    return [f"{args[0]} = {args[1]}"]


async def _buffer(agent: AgentClient, args: Sequence[str]) -> Iterable[str]:
    data, for_ms = read_bounded(Path(args[0]), FILE_BYTES_MAX), _lease_ms(args[1:])
    handle = await agent.fill_buffer(data, for_ms=for_ms)
    return [f"{len(data)} bytes stored in buffer {handle} for {for_ms / 1000:g} s"]


AGENT_ACTIONS: Final[Mapping[str, tuple[AgentAction, Sequence[int], str]]] = {
    "agent": (_agent, (0,), ""), "memory": (_memory, (0,), ""), "interrupts": (_interrupts, (0,), ""),
    "timers": (_timers, (0,), ""), "jobs": (_jobs, (0,), ""), "locks": (_locks, (0,), ""),
    "points": (_points, (0,), ""), "log": (_log, (0,), ""), "events": (_events, (0,), ""),
    "suspend": (_suspend, (1, 2), "the task is suspended temporarily"),
    "resume": (_resume, (1,), "the task resumes"),
    "priority": (_priority, (2, 3), "the task's priority changes temporarily"),
    "mask": (_mask, (1, 2), "the interrupt is masked temporarily"),
    "unmask": (_unmask, (1,), "the interrupt is enabled again"),
    "start": (_start, (1,), "the board runs this job now"),
    "write": (_write, (2,), "the value is written to the board's application"),
    "buffer": (_buffer, (1, 2), "it occupies memory on the board temporarily"),
}  # fmt: skip
"""For each action: its handler, the allowed numbers of arguments, and its effect for the
confirmation prompt.
"""


def _lease_ms(args: Sequence[str]) -> int:
    return duration_ns(args[0]) // 1_000_000 if args else 60_000


def _lookup_number(name: str, numbers: Mapping[str, int]) -> int:
    if name not in numbers:
        raise GatewayError(f"found {name!r}, expected {', '.join(numbers) or 'nothing: the board has none'}")
    return numbers[name]


def _ms(us: int | None) -> str:
    return "-" if not us else f"{us / 1000:g}"
