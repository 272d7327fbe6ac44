"""Detection of a board's firmware: whether it includes the agent, its operating system, and unsupported
features.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from drivers.rtos.address import Address
from firmware_bridge.agent_client import AgentClient, NoAgentError
from firmware_bridge.board import Board, BoardRejectedError
from firmware_bridge.interface import NotSupportedOnPlatformError, Task
from firmware_bridge.standard import read_system, read_tasks
from gateway.core.clock import Clock

_AGENT: Final = "Add the gateway's agent to the firmware: firmware_bridge/agent"
_MISSING: Final = {  # (unsupported operation, remedy) for firmware without the agent
    "task": (
        "list its tasks",
        f"Build it with CONFIG_THREAD_MONITOR and CONFIG_MCUMGR_GRP_OS_TASKSTAT. {_AGENT}",
    ),
    "pool": ("list its memory pools", _AGENT),
    "statistic": ("report its counters", "Build it with CONFIG_MCUMGR_GRP_STAT"),
    "point": ("report application values", _AGENT),
    "firmware": (
        "report its image version",
        "It needs MCUboot and CONFIG_MCUMGR_GRP_IMG",
    ),
    "board": ("report its uptime and reset reason", _AGENT),
}
_STACK: Final = "CONFIG_INIT_STACKS, CONFIG_THREAD_STACK_INFO and CONFIG_MCUMGR_GRP_OS_TASKSTAT_STACK_INFO"
_ZEPHYR_OPTIONS: Final = {  # build options for task figures when there is no agent
    "load": "CONFIG_THREAD_RUNTIME_STATS",
    "stack_free": _STACK,
    "stack_size": _STACK,
    "stack_used": _STACK,
}
_AGENT_OPTIONS: Final = {  # build options by operating system and by figure or kind
    ("FreeRTOS", "heap"): "EDGE_FREERTOS_HEAP_STATS, and heap_4.c or heap_5.c",
    ("FreeRTOS", "load"): "configGENERATE_RUN_TIME_STATS",
    ("Zephyr", "heap"): "CONFIG_SYS_HEAP_RUNTIME_STATS",
    ("Zephyr", "load"): "CONFIG_THREAD_RUNTIME_STATS",
}
LARGER_BUFFER: Final = "With Zephyr, raise CONFIG_MCUMGR_TRANSPORT_NETBUF_SIZE"
_CONTROLS: Final = {
    ("task", "suspended"): "suspend tasks",
    ("task", "priority"): "change task priorities",
    ("interrupt", "masked"): "mask interrupts",
    ("job", "start"): "start jobs",
    ("point", ""): "write application values",
}
# how often to check whether firmware without the agent has gained one
DETECT_INTERVAL_NS: Final = 60_000_000_000


class Firmware:
    """The detected capabilities of one board's firmware. Call `detect` before any other method."""

    def __init__(self, device: str, board: Board, agent: AgentClient, clock: Clock) -> None:
        self.has_agent = False
        self.system = "its firmware"
        self.offers: Final[set[str]] = set()  # kinds of figures that the board has reported
        self._device: Final = device
        self._board: Final = board
        self._agent: Final = agent
        self._clock: Final = clock
        self._detected_ns: int | None = None

    def invalidate(self) -> None:
        """Discard the detection result, because the board may now run different firmware."""
        self._detected_ns = None

    async def detect(self) -> None:
        """Detect the firmware unless the last result is still valid.

        Errors from `Board.request` propagate.
        """
        now_ns = self._clock.monotonic_ns()
        if self._detected_ns is not None and (
            self.has_agent or now_ns < self._detected_ns + DETECT_INTERVAL_NS
        ):
            return
        try:
            self.system = (await self._agent.about()).system
            self.has_agent = True
        except NoAgentError:
            self.has_agent = False
            if self._detected_ns is None:
                self.system = await self._system()
        if self._detected_ns is None:
            self.offers.clear()
        self._detected_ns = now_ns

    async def tasks(self) -> list[Task]:
        """Return the board's tasks, highest priority first. Errors from `Board.request` propagate."""
        return await (self._agent.tasks() if self.has_agent else read_tasks(self._board))

    def unsupported_kind_error(self, kind: str, *, of: str) -> NotSupportedOnPlatformError:
        """Return the error for a kind of figure that the firmware does not support.

        `of` is the tag's address.
        """
        operation, remedy = _MISSING.get(kind, (f"report its {kind}s", _AGENT))
        if self.has_agent and kind not in {"statistic", "firmware"}:
            remedy = f'Remove the tag "{of}", or declare it in the firmware'
            if options := self._options(kind):
                remedy = f"Build it with {options}"
        return self._error(operation, remedy)

    def unsupported_figure_error(
        self, address: Address, *, offers: Iterable[str]
    ) -> NotSupportedOnPlatformError:
        """Return the error for a single unsupported figure.

        `offers` names the figures that the same object does support.
        """
        remedy = "Remove the tag"
        if address.kind == "task":
            if self.has_agent and self._agent.task_overflow and address.figure in {"load", "rank"}:
                remedy = f"This needs the complete task list, but {self._agent.task_overflow}"
            elif options := self._options(address.figure):
                remedy = f"Build it with {options}, or remove the tag"
        return self._error(f"report {address}", remedy, offers)

    def _options(self, subject: str) -> str:
        """Return the build options that add a figure or a kind of figures, if they are known."""
        if not self.has_agent:
            return _ZEPHYR_OPTIONS.get(subject, "")
        return _AGENT_OPTIONS.get((self.system.partition(" ")[0], subject), "")

    def unsupported_control_error(self, kind: str, figure: str, *, of: str) -> NotSupportedOnPlatformError:
        """Return the error for a write that the firmware does not support. `of` is the tag's address."""
        if self.has_agent:
            place = "the firmware" if kind == "interrupt" else "the agent's port"
            remedy = f'Remove `write` from the tag "{of}", or implement it in {place}'
        else:
            remedy = _AGENT
        return self._error(_CONTROLS[kind, figure], remedy)

    def _error(
        self, operation: str, remedy: str, offers: Iterable[str] | None = None
    ) -> NotSupportedOnPlatformError:
        supported = [f"{kind}:" for kind in sorted(self.offers)] if offers is None else sorted(offers)
        return NotSupportedOnPlatformError(
            device=self._device, system=self.system, operation=operation, offers=supported, remedy=remedy
        )

    async def _system(self) -> str:
        try:
            info = await read_system(self._board)
        except BoardRejectedError:
            info = {}
        return " ".join(filter(None, (info.get("system"), info.get("version")))) or "its firmware"
