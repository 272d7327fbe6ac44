"""What `gateway probe rtos` can ask the agent in a board's firmware, and have it change."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final, TypeAlias

from firmware_bridge.agent_client import AgentClient, BoardEvent, Control
from firmware_bridge.timing import worst_cases
from gateway.client.simulate.typed import read_value
from gateway.config.values import duration_ns
from gateway.config.whole_file import read_whole
from gateway.core.errors import GatewayError
from gateway.terminal.text import table

FILE_BYTES_MAX: Final = 1 << 20
AgentQuestion: TypeAlias = Callable[[AgentClient, Sequence[str]], Awaitable[Iterable[str]]]


async def _agent(agent: AgentClient, _words: Sequence[str]) -> Iterable[str]:
    about = await agent.about()
    watchdog = f"{about.watchdog} ms, fed after {about.unfed} ms at most" if about.watchdog else "none"
    trial = f"given up after {about.trial / 1000:g} s without a confirmation" if about.trial else "kept"
    started = ", ".join(filter(None, [f"{about.uptime / 1000:g} s ago", about.reset]))
    return table(
        [
            ("firmware", about.name), ("system", about.system), ("started", started),
            ("starts", str(about.boot or "-")), ("watchdog", watchdog), ("new images", trial),
            ("buffers", f"{about.buffer} bytes each" if about.buffer else "none"),
            ("changes", "signed" if about.signed else "by everybody who reaches it"),
        ]
    )  # fmt: skip


async def _memory(agent: AgentClient, _words: Sequence[str]) -> Iterable[str]:
    heaps = [
        (one.name, _shown(one.free_bytes), _shown(one.size_bytes), _shown(one.lowest_free_bytes),
         _shown(one.largest_free_bytes))
        for one in await agent.heaps()
    ]  # fmt: skip
    pools = [
        (one.name, f"{one.free} of {one.blocks}", f"{one.block_bytes} B each", _shown(one.lowest_free), "")
        for one in await agent.pools()
    ]
    return table([("memory", "free", "size", "lowest free", "largest piece"), *heaps, *pools])


async def _interrupts(agent: AgentClient, _words: Sequence[str]) -> Iterable[str]:
    rows = [
        (str(one.number), one.name, _shown(one.count), _ms(one.longest_us), "yes" if one.is_masked else "")
        for one in await agent.interrupts()
    ]
    return table([("interrupt", "name", "count", "longest ms", "masked"), *rows])


async def _timers(agent: AgentClient, _words: Sequence[str]) -> Iterable[str]:
    rows = [
        (one.name, _shown(one.period_ms or None), "stands still" if one.left_ms is None else str(one.left_ms))
        for one in await agent.timers()
    ]
    return table([("timer", "every ms", "left ms"), *rows])


async def _jobs(agent: AgentClient, _words: Sequence[str]) -> Iterable[str]:
    jobs = await agent.jobs()
    worst = worst_cases(jobs, await agent.listed_tasks(), await agent.locks())
    rows = []
    for job in jobs:
        case = worst[job.name]
        verdict = {None: case.reason or "no deadline", True: "CAN BE LATE", False: "in time"}[
            case.is_late(job)
        ]
        rows.append(
            (
                job.name, _ms(job.period_us), _ms(job.deadline_us), str(job.runs), str(job.missed),
                _ms(job.longest_us), _ms(job.latest_start_us), _ms(case.worst_us), verdict,
            )
        )  # fmt: skip
    header = ("job", "every ms", "deadline", "runs", "missed", "longest", "latest start", "worst case", "")
    return table([header, *rows])


async def _locks(agent: AgentClient, _words: Sequence[str]) -> Iterable[str]:
    names = {task.number: task.name for task in await agent.listed_tasks()}
    rows = [
        (
            one.name, "" if one.owner is None else names.get(one.owner, f"#{one.owner}"), str(one.waiting),
            str(one.inversions), _ms(one.longest_wait_us),
        )
        for one in await agent.locks()
    ]  # fmt: skip
    return table([("lock", "held by", "waiting", "inversions", "longest wait ms"), *rows])


async def _points(agent: AgentClient, _words: Sequence[str]) -> Iterable[str]:
    values = {one.number: one for one in (await agent.values(0)).values}
    rows = []
    for point in await agent.points():
        now = values.get(point.number)
        value = "none now" if now is None or now.value is None else f"{now.value} {point.unit}".strip()
        rows.append((point.name, value, "can be written" if point.is_writable else ""))
    return table([("point", "value", ""), *rows])


async def _log(agent: AgentClient, _words: Sequence[str]) -> Iterable[str]:
    found = await agent.log(0)
    rows = [(f"{one.age_ms / 1000:g} s ago", one.text, str(one.number)) for one in found.lines]
    lost = [f"{found.lost} lines before are lost"] if found.lost else []
    return [*lost, *(table(rows) if rows else ["nothing in the log"])]


async def _events(agent: AgentClient, _words: Sequence[str]) -> Iterable[str]:
    found = await agent.events(0)
    jobs, locks = [job.name for job in await agent.jobs()], [lock.name for lock in await agent.locks()]
    rows = [(f"{one.age_ms / 1000:g} s ago", one.kind, _what(one, jobs, locks)) for one in found.events]
    lost = [f"{found.lost} events before are lost"] if found.lost else []
    return [*lost, *(table(rows) if rows else ["no events"])]


def _what(event: BoardEvent, jobs: Sequence[str], locks: Sequence[str]) -> str:
    if event.kind == "deadline missed":
        return f"{_named(jobs, event.which)}, after {event.value / 1000:g} ms"
    if event.kind == "priority inversion":
        return f"{_named(locks, event.which)}, held by task #{event.value}"
    return f"of #{event.value}"


def _named(names: Sequence[str], number: int) -> str:
    return names[number] if number < len(names) else f"#{number}"


# Changes


async def _control(
    agent: AgentClient, control: Control, name: str, for_ms: int, value: int = 0
) -> Iterable[str]:
    if control == "mask":
        targets = {one.name: one.number for one in await agent.interrupts()}
    else:
        targets = {task.name: task.number for task in await agent.tasks()}
    await agent.control(control, _number_of(name, targets), for_ms=for_ms, value=value)
    return [f"{name}: done, for {for_ms / 1000:g} s" if for_ms else f"{name}: given back"]


async def _suspend(agent: AgentClient, words: Sequence[str]) -> Iterable[str]:
    return await _control(agent, "suspend", words[0], _lease_ms(words[1:]))


async def _resume(agent: AgentClient, words: Sequence[str]) -> Iterable[str]:
    return await _control(agent, "suspend", words[0], 0)


async def _priority(agent: AgentClient, words: Sequence[str]) -> Iterable[str]:
    if not words[1].lstrip("-").isdecimal():
        raise GatewayError(f"found {words[1]!r}, expected a priority as the system has it, such as 5")
    return await _control(agent, "priority", words[0], _lease_ms(words[2:]), int(words[1]))


async def _mask(agent: AgentClient, words: Sequence[str]) -> Iterable[str]:
    return await _control(agent, "mask", words[0], _lease_ms(words[1:]))


async def _unmask(agent: AgentClient, words: Sequence[str]) -> Iterable[str]:
    return await _control(agent, "mask", words[0], 0)


async def _start(agent: AgentClient, words: Sequence[str]) -> Iterable[str]:
    jobs = {job.name: number for number, job in enumerate(await agent.jobs())}
    await agent.start_job(_number_of(words[0], jobs))
    return [f"{words[0]} is started"]


async def _write(agent: AgentClient, words: Sequence[str]) -> Iterable[str]:
    value = read_value(words[1])
    if not isinstance(value, bool | int | float):
        raise GatewayError(f"found {value!r}, expected a number, true or false")
    points = {point.name: point.number for point in await agent.points()}
    await agent.set_point(_number_of(words[0], points), value)
    return [f"{words[0]} = {words[1]}"]


async def _buffer(agent: AgentClient, words: Sequence[str]) -> Iterable[str]:
    data, for_ms = read_whole(Path(words[0]), FILE_BYTES_MAX), _lease_ms(words[1:])
    handle = await agent.fill_buffer(data, for_ms=for_ms)
    return [f"{len(data)} bytes are in the buffer {handle}, for {for_ms / 1000:g} s"]


AGENT_ACTIONS: Final[Mapping[str, tuple[AgentQuestion, Sequence[int], str]]] = {
    "agent": (_agent, (0,), ""), "memory": (_memory, (0,), ""), "interrupts": (_interrupts, (0,), ""),
    "timers": (_timers, (0,), ""), "jobs": (_jobs, (0,), ""), "locks": (_locks, (0,), ""),
    "points": (_points, (0,), ""), "log": (_log, (0,), ""), "events": (_events, (0,), ""),
    "suspend": (_suspend, (1, 2), "the task stands still for some time"),
    "resume": (_resume, (1,), "the task goes on"),
    "priority": (_priority, (2, 3), "the task is more or less urgent for some time"),
    "mask": (_mask, (1, 2), "the board does not hear this interrupt for some time"),
    "unmask": (_unmask, (1,), "the board hears this interrupt again"),
    "start": (_start, (1,), "the board carries out this job now"),
    "write": (_write, (2,), "the board's application gets this value"),
    "buffer": (_buffer, (1, 2), "it takes memory of the board for some time"),
}  # fmt: skip
"""What answers, how many words are behind it, and what it changes."""


def _lease_ms(words: Sequence[str]) -> int:
    return duration_ns(words[0]) // 1_000_000 if words else 60_000


def _number_of(name: str, known: Mapping[str, int]) -> int:
    if name not in known:
        raise GatewayError(f"found {name!r}, expected {', '.join(known) or 'nothing: the board has none'}")
    return known[name]


def _shown(number: int | None) -> str:
    return "-" if number is None else str(number)


def _ms(us: int | None) -> str:
    return "-" if not us else f"{us / 1000:g}"
