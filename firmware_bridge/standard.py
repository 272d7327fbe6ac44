"""The standard MCUmgr groups for the OS and statistics, which Zephyr boards support without the gateway's
agent.

Numbers and units follow Zephyr's "SMP groups": stack sizes are in 4-byte words.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple, TypeGuard

from msgspec.structs import replace

from firmware_bridge.board import Board, BoardRejectedError, NoResponseError
from firmware_bridge.interface import Pool, Task, TaskState, rank_tasks
from firmware_bridge.wire.cbor import Value, map_entries
from gateway.core.errors import RemoteProtocolError

SYSTEM: Final = 0
STATISTICS: Final = 2
SHELL: Final = 9
_MESSAGE_BYTES_MIN: Final = 96  # the smallest buffer that firmware is built with
_START_NS: Final = 3_000_000_000
_ECHO_BYTES: Final = 8 + 6  # overhead around the text of an echo request
_WORD_BYTES: Final = 4
_STATES: Final[tuple[tuple[int, TaskState], ...]] = (  # bits of Zephyr's `thread_state`
    (0x08 | 0x20, "ended"),
    (0x10 | 0x40, "suspended"),
    (0x02, "waiting"),
    (0x04, "sleeping"),
)


async def read_tasks(board: Board) -> list[Task]:
    """Return all tasks, highest priority first."""
    tasks = _map(await board.request(SYSTEM, 2), "tasks")
    entries = [*map_entries(tasks)]
    parsed = [_task(number, name, entry) for number, (name, entry) in enumerate(entries)]
    if any(_is_negative_byte(task.priority) for task in parsed) and not _is_mynewt(entries):
        parsed = [
            replace(task, priority=task.priority - 256) if _is_negative_byte(task.priority) else task
            for task in parsed
        ]
    # Zephyr can be built to send 0 for everything that it does not measure, which always includes context
    # switches.
    if not any(task.runtime for task in parsed) and any(
        _map(tasks, name).get("cswcnt") == 0 for name in tasks
    ):
        parsed = [replace(task, runtime=None) for task in parsed]
    return rank_tasks(parsed, lower_is_urgent=True)


def _is_negative_byte(priority: int | None) -> TypeGuard[int]:
    """Return whether a priority is a negative byte.

    Zephyr before 3.2 sends them unsigned, so -1 arrives as 255.
    """
    return priority is not None and priority in range(128, 256)


def _is_mynewt(tasks: Iterable[tuple[str, Value]]) -> bool:
    """Return whether the tasks come from Mynewt, whose priorities really go up to 255.

    Its idle task has priority 255, and only Mynewt counts context switches.
    """
    return any(
        isinstance(task, Mapping) and (task.get("cswcnt") or (name, task.get("prio")) == ("idle", 255))
        for name, task in tasks
    )


async def read_pools(board: Board) -> list[Pool]:
    """Return the board's memory pools."""
    response = await board.request(SYSTEM, 3)
    pools = []
    for name, entry in map_entries(response):
        if isinstance(entry, Mapping):
            size, blocks, free, lowest = (
                _optional_int(entry, key) for key in ("blksiz", "nblks", "nfree", "min")
            )
            if size is not None and blocks is not None and free is not None:
                pools.append(Pool(name=name, block_bytes=size, blocks=blocks, free=free, lowest_free=lowest))
    return pools


async def read_statistics(board: Board, group: str) -> dict[str, int]:
    """Return the counters of one statistics group."""
    fields = _map(await board.request(STATISTICS, 0, {"name": group}), "fields")
    return {name: count for name, count in fields.items() if isinstance(count, int)}


async def list_statistics(board: Board) -> list[str]:
    """Return the names of the statistics groups."""
    names = (await board.request(STATISTICS, 1)).get("stat_list")
    return [name for name in names if isinstance(name, str)] if isinstance(names, list) else []


async def read_system(board: Board) -> dict[str, str]:
    """Return the kernel name and version, the processor and the board, as far as the firmware
    reports them.
    """
    details: dict[str, str] = {}
    for key, letter in (("system", "s"), ("version", "v"), ("processor", "p"), ("board", "i")):
        text = (await board.request(SYSTEM, 7, {"format": letter})).get("output")
        if isinstance(text, str) and text not in {"", "unknown"}:
            details[key] = text
    return details


async def longest_message(board: Board) -> int:
    """Probe the longest message that reaches the board.

    Small boards lose long ones that would fit their buffer.
    """
    size = await board.buffer_bytes()
    while True:
        text = "x" * (size - _ECHO_BYTES)
        try:
            await board.request(SYSTEM, 0, {"d": text}, is_write=True, attempts=2)
        except NoResponseError:
            if size <= _MESSAGE_BYTES_MIN:
                raise
            size = max(_MESSAGE_BYTES_MIN, size // 2)
        except BoardRejectedError:  # the message arrived, even though it was rejected
            return size
        else:
            return size


class ShellResult(NamedTuple):
    """The output and exit code of a shell command."""

    output: str
    code: int  # 0 means success


async def run_shell(board: Board, arguments: Sequence[str]) -> ShellResult:
    """Run a command in the board's shell, without retries (shell group, "Shell command line execute")."""
    response = await board.request(SHELL, 0, {"argv": list(arguments)}, is_write=True, may_repeat=False)
    output = response.get("o")
    return ShellResult(output if isinstance(output, str) else "", _optional_int(response, "ret") or 0)


async def reset(board: Board) -> None:
    """Reset the board, which responds before it restarts.

    Nothing is sent for a while afterwards, because a bootloader may treat incoming data as console input.
    """
    await board.request(SYSTEM, 5, is_write=True, may_repeat=False, rest_ns=_START_NS)


def _task(position: int, name: str, entry: Value) -> Task:
    if not isinstance(entry, Mapping):
        raise RemoteProtocolError("a task that is not a map")
    number = _optional_int(entry, "tid")
    size, used = _optional_int(entry, "stksiz"), _optional_int(entry, "stkuse")
    # Every task uses some stack: 0 means that it is not measured, as in Zephyr without CONFIG_INIT_STACKS.
    return Task(
        name=name or f"#{position if number is None else number}",
        number=position if number is None else number,
        priority=_optional_int(entry, "prio"),
        state=_state(_optional_int(entry, "state")),
        stack_bytes=None if not size else size * _WORD_BYTES,
        stack_free_bytes=None if not size or not used else max(size - used, 0) * _WORD_BYTES,
        runtime=_optional_int(entry, "runtime"),
    )


def _state(bits: int | None) -> TaskState:
    if bits is None:
        return "unknown"
    return next((state for mask, state in _STATES if bits & mask), "ready")


def _optional_int(fields: Mapping[str, Value], key: str) -> int | None:
    value = fields.get(key)
    return value if isinstance(value, int) and not isinstance(value, bool) else None


def _map(response: Mapping[str, Value], key: str) -> Mapping[str, Value]:
    value = response.get(key)
    if not isinstance(value, Mapping):
        raise RemoteProtocolError(f"a response without {key!r}")
    return value
