"""Automatic discovery of health tags for a device with `watch: health`."""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, TypeAlias

from drivers.rtos.firmware import Firmware
from firmware_bridge.agent_client import AgentClient
from firmware_bridge.board import Board, BoardRejectedError
from firmware_bridge.interface import Pool, Task
from firmware_bridge.standard import read_pools, read_tasks
from gateway.aio.tasks.waiting import wait_at_most
from gateway.core.driver import DiscoveredTagsCallback
from gateway.core.errors import GatewayError

_log = logging.getLogger("gateway.link")
Tag: TypeAlias = tuple[str, dict[str, Any]]
RETRY_S: Final = 10.0  # retry interval while the board does not respond or does not list all tasks
_BYTES: Final = {"unit": "B"}


class HealthTagFinder:
    """Discovers the health tags of one board and passes them to the `take_tags` callback."""

    def __init__(self, device: str, board: Board, agent: AgentClient, firmware: Firmware) -> None:
        self.take_tags: DiscoveredTagsCallback | None = None
        self.warning = ""  # why discovery failed or is incomplete
        self._device: Final = device
        self._board: Final = board
        self._agent: Final = agent
        self._firmware: Final = firmware
        self._is_requested: Final = asyncio.Event()

    def request_discovery(self) -> None:
        """Request a discovery run now."""
        self._is_requested.set()

    async def run(self) -> None:
        """Run discovery whenever it is requested, until cancelled."""
        retry_s: float | None = None
        while self.take_tags is not None:
            await wait_at_most(retry_s, self._is_requested)
            self._is_requested.clear()
            retry_s = RETRY_S
            try:
                tags = [*await self._find()]
            except GatewayError as error:
                if self.warning != str(error):
                    self.warning = str(error)
                    extra = {"device": self._device, "reason": self.warning}
                    _log.warning("cannot discover the board's health tags", extra=extra)
            else:
                self.warning = "" if tags else "the firmware reports no health data"
                if self._firmware.has_agent and self._agent.task_overflow:
                    self.warning = self._agent.task_overflow
                else:
                    retry_s = None
                if tags:
                    self.take_tags(self._device, tags)

    async def _find(self) -> Iterable[Tag]:
        await self._firmware.detect()
        if not self._firmware.has_agent:
            return [
                *_task_tags(await _read_if_supported(read_tasks, self._board)),
                *_pool_tags(await _read_if_supported(read_pools, self._board)),
            ]
        agent = self._agent
        return [
            *([("restarts", {"at": "board:boot"})] if (await agent.about()).boot else []),
            ("reset_reason", {"at": "board:reset"}),
            *_task_tags(await agent.listed_tasks()),
            *[
                _tag("heap", heap.name, figure, _BYTES)
                for heap in await agent.heaps()
                for figure, free_bytes in (("free", heap.free_bytes), ("lowest_free", heap.lowest_free_bytes))
                if free_bytes is not None
            ],
            *_pool_tags(await agent.pools()),
            *[_tag("job", job.name, "missed") for job in await agent.jobs() if job.deadline_us],
            *[_tag("lock", lock.name, "inversions") for lock in await agent.locks()],
        ]


async def _read_if_supported(read: Callable[[Board], Any], board: Board) -> Any:
    """Return the result of a standard SMP request, or an empty list if the firmware was built without it."""
    try:
        return await read(board)
    except BoardRejectedError as error:
        if error.is_not_supported:
            return []
        raise


def _task_tags(tasks: Iterable[Task]) -> Iterator[Tag]:
    """Yield stack and load tags for each task, as far as the system reports these figures."""
    for task in tasks:
        if task.stack_free_bytes is not None:
            yield _tag("task", task.name, "stack_free", _BYTES)
        if task.runtime is not None:
            yield _tag("task", task.name, "load", {"unit": "%", "deadband": 1})


def _pool_tags(pools: Iterable[Pool]) -> Iterator[Tag]:
    for pool in pools:
        yield _tag("pool", pool.name, "free" if pool.lowest_free is None else "lowest_free")


def _tag(kind: str, name: str, figure: str, keys: dict[str, Any] | None = None) -> Tag:
    sanitised = re.sub(r"[^\w.\-]+", "_", name).strip("_.-") or "unnamed"
    return f"{kind}.{sanitised}.{figure}", {"at": f"{kind}:{name}.{figure}", **(keys or {})}
