"""Board events that occur between scans. Each is logged once and raises a temporary device alarm."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Final

from drivers.rtos.firmware import Firmware
from firmware_bridge.agent_client import AgentClient, BoardEvent, EventKind
from gateway.core.alarms import AlarmPriority, Fault, ReportedAlarms
from gateway.core.clock import Clock

HOLD_NS: Final = 60_000_000_000  # how long an event's alarm stays active
_log = logging.getLogger("gateway.link")


class EventWatch:
    """Polls the events of one board whose firmware includes the agent."""

    def __init__(self, device: str, agent: AgentClient, firmware: Firmware, clock: Clock) -> None:
        self.alarms: ReportedAlarms | None = None
        self._device: Final = device
        self._agent: Final = agent
        self._firmware: Final = firmware
        self._clock: Final = clock
        self._start: int | None = None
        self._cursor = 0
        self._names: Mapping[tuple[EventKind, int], str] = {}
        self._faults: Final[dict[str, Fault]] = {}  # the latest fault for each code

    async def poll(self) -> None:
        """Fetch and report the events since the last poll. Errors from the agent client propagate."""
        await self._firmware.detect()
        if not self._firmware.has_agent:
            return
        page = await self._agent.events(self._cursor)
        if page.start != self._start:  # the board has restarted, so its event cursor starts over
            self._names = await self._read_names()
            self._start = page.start
            if self._cursor:
                page = await self._agent.events(0)
        self._cursor = page.cursor
        if page.lost:
            extra = {"device": self._device, "events": page.lost}
            _log.warning("board events lost: the board keeps only the most recent ones", extra=extra)
        for event in page.events:
            self._handle_event(event)
        self._report()

    def mark_lost(self) -> None:
        """Mark the board's alarms as lost because it does not respond."""
        if self.alarms is not None:
            self.alarms.lost(self._device)

    async def _read_names(self) -> Mapping[tuple[EventKind, int], str]:
        jobs, locks = await self._agent.jobs(), await self._agent.locks()
        return {
            **{("deadline missed", number): job.name for number, job in enumerate(jobs)},
            **{("priority inversion", number): lock.name for number, lock in enumerate(locks)},
        }

    def _handle_event(self, event: BoardEvent) -> None:
        name = self._names.get((event.kind, event.which), f"#{event.which}")
        at_ns = self._clock.wall_ns() - event.age_ms * 1_000_000
        if event.kind == "deadline missed":
            text = f"{name} missed its deadline: {event.value / 1000:g} ms elapsed since it was due"
        elif event.kind == "priority inversion":
            text = f"a higher-priority task is waiting for task #{event.value}, which holds {name}"
        else:
            text = f"the board reverted a change to #{event.value}"
        extra = {"device": self._device, "reason": text, "age_s": event.age_ms / 1000}
        if event.kind == "lease ended":
            _log.info("lease ended", extra=extra)
            return
        code = f"{event.kind} {name}"
        # with alarms enabled, the alarm is logged instead
        if code not in self._faults and self.alarms is None:
            _log.warning("%s", event.kind, extra=extra)
        self._faults[code] = Fault(code=code, text=text, priority=AlarmPriority.HIGH, source_time_ns=at_ns)

    def _report(self) -> None:
        now_ns = self._clock.wall_ns()
        for code, fault in [*self._faults.items()]:
            if now_ns - (fault.source_time_ns or 0) > HOLD_NS:
                del self._faults[code]
        if self.alarms is not None:
            self.alarms.report(self._device, self._faults.values())
