"""Connects the Logix client to the simulator in memory, so that tests run in virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import json
from unittest import mock

from drivers.logix.assemble import LinkParts
from drivers.logix.client import connect
from drivers.logix.models import LogixLink, LogixTag
from drivers.logix.scanning import Scan
from drivers.logix.tools.server import Session
from drivers.logix.transport import Monitor
from gateway.aio.transport.tcp import TcpOpener
from gateway.config.load import load
from gateway.core.command import Command
from gateway.core.quality import describe
from gateway.pipeline.plan.kinds import kinds
from tests.kit.recording_sink import RecordingSink


class LoopClock:
    def monotonic_ns(self):
        return round(asyncio.get_running_loop().time() * 1e9)

    def wall_ns(self):
        return 1_700_000_000 * 10**9 + self.monotonic_ns()


class Cable:
    """Carries frames to a controller. `alter(request, response)` may replace a response; b"" drops it."""

    def __init__(self, controller):
        self.controller = controller
        self.alter = lambda _request, response: response
        self.frames = []
        self.connects = 0
        self.delay_s = 0.001

    async def open(self, new_protocol):
        self.connects += 1
        self.protocol, self._session = new_protocol(), Session(self.controller)
        self.protocol.connection_made(self)
        return self.protocol

    def write(self, frame):
        loop = asyncio.get_running_loop()
        response = self._session.receive(frame, loop.time())
        self.frames.append((frame, response))
        if response and (response := self.alter(frame, response)):
            loop.call_later(self.delay_s, self.protocol.data_received, response)

    def get_extra_info(self, name):
        return None

    def abort(self):
        pass

    def plugged_in(self):
        return mock.patch.object(TcpOpener, "open", self.open)


def link_of(**keys):
    return LogixLink.model_validate({"driver": "logix", "host": "127.0.0.1", **keys})


def variable(text):
    """Return the variable for "AT TYPE ENCODING"; the last two are optional."""
    return LogixTag.model_validate(
        dict(zip(("at", "type", "encoding"), text.split(), strict=False))
    ).variable()


def reader(client, texts):
    """Return a function that scans the variables, and returns each one's value or "quality: reason"."""
    scan = Scan([variable(text) for text in texts], clock=LoopClock())

    async def read():
        values, faults = await scan.read(client)
        assert {column for column, value in enumerate(values) if value is None} == set(faults)
        for column, fault in faults.items():
            values[column] = f"{describe(fault.quality)}: {fault.reason}"
        return values

    return read


@contextlib.asynccontextmanager
async def connected(cable, **keys):
    with cable.plugged_in():
        async with connect(link_of(**keys), Monitor(LoopClock())) as client:
            yield client


def parts_of(folder, tags, scan="1s", **link):
    config = {
        "version": 1,
        "gateway": {"name": "gw1"},
        "scan": {"normal": scan},
        "links": {"plc": {"driver": "logix", "host": "127.0.0.1", **link}},
        "devices": {"filler": {"link": "plc", "tags": tags}},
    }
    (folder / "gateway.yaml").write_text(json.dumps(config))
    site = load(folder, kinds())
    return LinkParts(site.links["plc"], site.devices_of("plc"), site.scans)


class RunningDriver:
    def __init__(self, parts):
        self.sink, self.clock = RecordingSink(), LoopClock()
        self.driver = parts.make_driver(sink=self.sink, clock=self.clock)

    def __getitem__(self, tag):
        return self.sink.points[f"filler/{tag}"]

    @property
    def report(self):
        return self.driver.report(self.clock.monotonic_ns())

    async def write(self, tag, value, within_s=60):
        deadline_ns = self.clock.monotonic_ns() + within_s * 10**9
        command = Command(
            id="c1", device="filler", tag=tag, value=value, issuer="test", received_ns=0,
            deadline_monotonic_ns=deadline_ns,
        )  # fmt: skip
        result = await self.driver.execute(command, lambda: None)
        return f"{result.outcome.value} {result.reason}".strip()


@contextlib.asynccontextmanager
async def running(parts, cable):
    site = RunningDriver(parts)
    with cable.plugged_in():
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(site.driver.run())
            await asyncio.sleep(1.5)
            yield site
            task.cancel()
