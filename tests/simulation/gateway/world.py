"""The machine and the trace, as the parts of a site use them."""

from __future__ import annotations

import asyncio
import json
import logging
import math
import traceback
from collections.abc import Coroutine, Iterator
from contextlib import contextmanager
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any, Self

from tests.simulation.gateway.machine import TRUE_START_NS, Machine
from tests.simulation.gateway.parts.part import Config, Part
from tests.simulation.gateway.trace import Arrival, ClockSetting, Fault, Log, Note, Run, Sample, Trace, Value
from tests.simulation.gateway.write_tap import tap_writes

TIMEOUT_S = 60  # for a start, stop, reload or request
CLOCK_BEHIND_S = 3000
MONTH_END_S = 1_801_440_000  # 2027-02-01 00:00 UTC
_RECORD_FIELDS = {*vars(logging.makeLogRecord({})), "true_ns", "message", "asctime"}


class World:
    """Operates the gateway and records observations. An exception in a peer's task ends the story."""

    def __init__(self, seed: int, trace: Trace, folder: Path) -> None:
        start_ns = TRUE_START_NS if trace.midnight_s == math.inf else (MONTH_END_S - trace.midnight_s) * 10**9
        self.machine, self.trace, self._folder = Machine(seed, folder, true_start_ns=start_ns), trace, folder
        self.parts: dict[str, Part] = {}
        self.running = asyncio.Event()
        self._tasks: list[asyncio.Task[None]] = []
        self._boots = 0
        self.keeps_file = False  # whether a part edits the file, so that it is not generated again
        trace.origin_ns = self.machine.clock.true_ns()
        self.record_clock()
        tap_writes(self.machine.network, partial(self.note, "gateway"))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.machine.kill()
        self._collect_logs()
        for task in self._tasks:
            task.cancel()
        for result in await asyncio.gather(*self._tasks, return_exceptions=True):
            if isinstance(result, Exception):
                raise result

    def spawn(self, work: Coroutine[Any, Any, None]) -> None:
        self._tasks.append(asyncio.create_task(work))

    def now_s(self) -> float:
        return (self.machine.clock.true_ns() - self.trace.origin_ns) / 1e9

    def to_ms(self, at_s: float) -> int:
        """Convert a time of the trace to milliseconds since 1970."""
        return self.trace.origin_ns // 10**6 + round(at_s * 1000)

    # Operating the gateway

    def write_secret(self, name: str, text: str) -> None:
        self.machine.config.mkdir(exist_ok=True)
        (self.machine.config / name).touch(0o600)
        (self.machine.config / name).write_text(text)

    async def start(self, *, after_s: float = 0) -> None:
        await asyncio.sleep(after_s)
        self._configure()
        self.trace.runs.append(Run(self._boots, self.now_s()))
        async with asyncio.timeout(TIMEOUT_S):
            await self.machine.start()
        for part in self.parts.values():
            part.on_started()
        self.running.set()

    async def boot(self, *, after_s: float, clock: str) -> None:
        """Boot and start. `clock` is `with_clock`, `without_clock` (1970) or `clock_behind`."""
        await asyncio.sleep(after_s)
        self._boots += 1
        self.machine.boot(has_clock=clock == "with_clock")
        if clock == "clock_behind":
            self.machine.clock.error_ns = -CLOCK_BEHIND_S * 10**9
        self.record_clock()
        await self.start()

    async def reload(self) -> None:
        self._configure()
        async with asyncio.timeout(TIMEOUT_S):
            errors = await self.machine.reload()
        assert not errors, errors

    async def stop(self, how: str = "stop") -> None:
        """End the process with the machine's method `stop`, `kill` or `power_cut`."""
        await self.observe()
        self.running.clear()
        run = self.trace.runs[-1]
        run.to_s, run.is_cut = self.now_s(), how != "stop"
        async with asyncio.timeout(TIMEOUT_S):
            run.exit_code = await getattr(self.machine, how)()
        run.exited_s = self.now_s()

    async def get(self, path: str) -> Any:
        assert self.machine.is_running, f"the gateway has exited: {self.machine.logs[-1].getMessage()}"
        async with asyncio.timeout(TIMEOUT_S):
            return (await self.machine.request("GET", path)).json()

    def configuration(self) -> Config:
        config: Config = {"version": 1, "journal": {}, "links": {}, "devices": {}, "uplinks": {}}
        config |= {"publish": [], "expose": []}
        for part in self.parts.values():
            part.configure(config)
        return {key: value for key, value in config.items() if value}

    def _configure(self) -> None:
        if not self.keeps_file:
            self.machine.configure(json.dumps(self.configuration(), indent=1))

    # Recording

    async def observe(self) -> None:
        """Record the current values, the health and the status."""
        for part in self.parts.values():
            await part.observe()
        for point in (await self.get("/v1/points"))["points"]:
            if point["name"] in self.trace.tags:
                origin = "device" if point["time_origin"] == "device" else None
                self.arrive_row("api", point, origin=origin, is_response=True)
        health, status = await self.get("/healthz"), await self.get("/v1/status")
        for uplink in status["uplinks"]:
            if thinned := uplink.get("thinned_values_total"):
                self.note(uplink["name"], "thinned values", thinned)
        self.trace.samples.append(
            Sample(
                self.now_s(),
                {
                    item["id"]: (item["state"], self._portable(item["reason"]))
                    for item in status["components"]
                },
                status.get("receivers", []),
                status["journal"].get("history"),
                [self._portable(text) for text in health.get("reasons", ())],
                [self._portable(text) for text in health.get("warnings", ())],
                [self._portable(text) for text in health.get("notices", ())],
            )
        )
        self._collect_logs()

    def forget(self) -> None:
        """Discard all observations, so that a long run needs no more memory. The laws no longer apply."""
        trace = self.trace
        for items in (trace.values, trace.arrivals, trace.steps, trace.faults, trace.samples, trace.notes):
            items.clear()
        del trace.clock[:-1], trace.logs[:], self.machine.logs[:]
        self._tasks = [task for task in self._tasks if not task.done() or task.exception()]

    def new_value(self, tag: str, number: int) -> Value:
        value = self.trace.values[number] = Value(tag, number, self.now_s())
        return value

    def arrive(
        self,
        receiver: str,
        tag: str,
        value: Any,
        quality: str,
        *,
        time_ms: float | None = None,
        **fields: Any,
    ) -> Arrival:
        """Record that a receiver got a value of a traced tag."""
        number = int(value.partition(" ")[0]) if isinstance(value, str) else value
        time_s = None if time_ms is None else (time_ms - self.to_ms(0)) / 1000
        self.trace.arrivals.append(Arrival(self.now_s(), receiver, tag, number, quality, time_s, **fields))
        return self.trace.arrivals[-1]

    def arrive_row(self, receiver: str, row: dict[str, Any], **fields: Any) -> Arrival:
        """Record a value in the format of the HTTP API."""
        time_ms = row["time"] and round(datetime.fromisoformat(row["time"]).timestamp() * 1000)
        name, value, quality, unit = (row[key] for key in ("name", "value", "quality", "unit"))
        return self.arrive(receiver, name, value, quality, time_ms=time_ms, unit=unit, **fields)

    def note(self, part: str, kind: str, data: Any = None) -> None:
        self.trace.notes.append(Note(self.now_s(), part, kind, data))

    def record_clock(self) -> None:
        clock = self.machine.clock
        self.trace.clock.append(ClockSetting(self.now_s(), clock.error_ns / 1e9, clock.is_synchronised()))

    def set_fault(self, part: str, mode: str | None) -> None:
        """End the part's current fault, and start another unless `mode` is None."""
        for fault in self.trace.faults:
            if fault.part == part and fault.to_s == math.inf:
                fault.to_s = self.now_s()
        if mode is not None:
            self.trace.faults.append(Fault(part, mode, self.now_s()))

    @contextmanager
    def disturbing(self, part: str, mode: str) -> Iterator[None]:
        """Record a fault that lasts for the block."""
        from_s = self.now_s()
        yield
        self.trace.faults.append(Fault(part, mode, from_s, self.now_s()))

    def _collect_logs(self) -> None:
        for record in self.machine.logs[len(self.trace.logs) :]:
            fields = [f"{key}={value}" for key, value in vars(record).items() if key not in _RECORD_FIELDS]
            message = self._portable(" ".join([record.getMessage(), *fields]))
            stack = (
                "".join(traceback.format_exception(record.exc_info[1], limit=-5)) if record.exc_info else ""
            )
            at_s = (record.true_ns - self.trace.origin_ns) / 1e9
            self.trace.logs.append(Log(at_s, record.levelname, message, stack))

    def _portable(self, text: str) -> str:
        return text.replace(str(self._folder), "")
