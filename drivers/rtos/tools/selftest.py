"""A self-test that tries each feature of a real board in turn, without changing anything on it."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sized
from functools import partial
from typing import Final

from firmware_bridge import images, standard
from firmware_bridge.agent_client import AgentClient, NoAgentError
from firmware_bridge.board import Board, BoardRejectedError
from firmware_bridge.wire.errors import ACCESS_DENIED
from gateway.core.errors import GatewayError
from gateway.terminal.json_output import emit
from gateway.terminal.text import table

ECHOES: Final = 50
_MISSING: Final = "missing in the firmware"


async def selftest(board: Board) -> Iterable[str]:
    """Return one line per feature: working, missing in the firmware, or broken.

    Raises `GatewayError` if any is broken.
    """
    agent = AgentClient(board)
    checks: Mapping[str, Callable[[], Awaitable[object]]] = {
        f"{ECHOES} echoes": partial(_echo, board),
        "max message size": partial(standard.longest_message, board),
        "tasks": partial(_tasks, board, agent),
        "memory pools": partial(standard.read_pools, board),
        "statistics": partial(standard.list_statistics, board),
        "images": partial(images.read_slots, board),
        "agent": agent.about,
        "points": agent.points,
        "heaps": agent.heaps,
        "interrupts": agent.interrupts,
        "jobs": agent.jobs,
        "locks": agent.locks,
    }
    rows, broken = [("check", "result", "ms")], 0
    for name, check in checks.items():
        started = time.monotonic()
        try:
            result = _describe_result(await check())
        except (NoAgentError, BoardRejectedError) as rejection:
            result = _describe_rejection(rejection)
        except GatewayError as error:
            result = f"BROKEN: {error}"
        broken += result.startswith("BROKEN")
        state, _, details = result.partition(": ")
        # the outcome is works, missing, locked or broken
        outcome = {"outcome": state.split()[0].lower(), "details": details}
        emit({"kind": "check", "name": name, **outcome, "duration_s": time.monotonic() - started})
        rows.append((name, result, f"{1000 * (time.monotonic() - started):.0f}"))
    lines = [*table(rows)]
    if broken:
        raise GatewayError("\n".join([f"{broken} of {len(checks)} checks failed", *lines]))
    return lines


def _describe_rejection(error: NoAgentError | BoardRejectedError) -> str:
    if isinstance(error, NoAgentError) or error.is_not_supported:
        return _MISSING
    if error.code == ACCESS_DENIED:
        return "locked: requires the board's key (--key FILE)"
    return f"BROKEN: {error}"


async def _tasks(board: Board, agent: AgentClient) -> Sized:
    """List the tasks as the gateway does: through the agent, if there is one."""
    try:
        tasks = await agent.tasks()
    except NoAgentError:
        return await standard.read_tasks(board)
    if agent.task_overflow:
        raise GatewayError(agent.task_overflow)
    return tasks


async def _echo(board: Board) -> str:
    for number in range(ECHOES):
        text = f"echo {number}"
        if (echoed := (await board.request(standard.SYSTEM, 0, {"d": text}, is_write=True)).get("r")) != text:
            raise GatewayError(f"found {echoed!r}, expected {text!r}")
    return "works"


def _describe_result(result: object) -> str:
    if isinstance(result, Sized) and not isinstance(result, str):
        return f"works: {len(result)}" if len(result) else _MISSING
    return f"works: {result}" if isinstance(result, int) else "works"
