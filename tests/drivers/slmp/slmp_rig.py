"""Runs the Mitsubishi driver against the simulated controller in memory, so that tests use virtual time."""

from __future__ import annotations

import asyncio
import contextlib
import json
from unittest import mock

from drivers.slmp.models import SlmpTag
from drivers.slmp.tools.controller import Controller
from drivers.slmp.wire.devices import DEVICES
from gateway.aio.transport.tcp import TcpOpener
from gateway.config.load import load
from gateway.core.command import Command
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.conformance.slmp_controller import rejection
from tests.drivers.logix.logix_rig import LoopClock
from tests.kit.recording_sink import RecordingSink


def tag_keys(text):
    """Return the keys for "AT TYPE ENCODING"; the last two are optional."""
    return dict(zip(("at", "type", "encoding"), text.split(), strict=False))


def variable(text):
    return SlmpTag.model_validate(tag_keys(text)).variable()


def write_site(folder, tags, *, series="q", host="127.0.0.1:5000", **device):
    tags = {name: tag_keys(keys) if isinstance(keys, str) else keys for name, keys in tags.items()}
    site = {
        "version": 1,
        "gateway": {"name": "gw1"},
        "links": {"plc": {"driver": "slmp", "host": host} | ({"series": series} if series else {})},
        "devices": {"lathe": {"link": "plc", "tags": tags, **device}},
    }
    (folder / "gateway.yaml").write_text(json.dumps(site, indent=1))


def plan_of(folder, tags, **keys):
    write_site(folder, tags, **keys)
    return compile_site(load(folder, kinds())).links["plc"]


class _Transport(asyncio.Transport):
    def __init__(self, cable, protocol):
        super().__init__()
        self._cable, self._protocol, self._is_closed = cable, protocol, False

    def write(self, frame):
        cable = self._cable
        cable.requests.append(frame)
        code = cable.end_code(frame)
        response = cable.alter(rejection(code) if code else cable.controller.respond(frame))
        asyncio.get_running_loop().call_later(cable.delay_s, self._deliver, response)

    def _deliver(self, response):
        if response and not self._is_closed:
            self._protocol.data_received(response)

    def abort(self):
        if not self._is_closed:
            self._is_closed = True
            asyncio.get_running_loop().call_soon(self._protocol.connection_lost, None)

    close = abort

    def is_closing(self):
        return self._is_closed

    def set_write_buffer_limits(self, high=None, low=None):
        pass


class Cable:
    """Carries frames to a controller. `end_code` may reject a request, and `alter` replace a response."""

    def __init__(self, series="q"):
        self.controller = Controller(series)
        self.memory = {name: self.controller.memory[device] for name, device in DEVICES.items()}
        self.end_code, self.alter = lambda _request: 0, lambda response: response
        self.requests, self.connects, self.delay_s = [], 0, 0.001

    async def _open(self, new_protocol):
        self.connects += 1
        protocol = new_protocol()
        protocol.connection_made(_Transport(self, protocol))
        return protocol

    def plugged_in(self):
        return mock.patch.object(TcpOpener, "open", self._open)

    def set(self, text, value):
        self.controller.set(variable(text), variable(text).encode(value))


class RunningDriver:
    def __init__(self, plan, clock):
        self.sink, self.clock = RecordingSink(), clock
        self.driver = plan.make_driver(sink=self.sink, clock=clock)

    def values(self):
        """Return each tag's value if it is good, and otherwise its quality."""
        return {
            name.removeprefix("lathe/"): value if quality == "good" else quality
            for name, (value, quality) in self.sink.points.items()
        }

    def report(self):
        return self.driver.report(self.clock.monotonic_ns())

    async def write(self, tag, value):
        deadline_ns = self.clock.monotonic_ns() + 60 * 10**9
        command = Command(
            id="c", device="lathe", tag=tag, value=value, issuer="t", received_ns=0,
            deadline_monotonic_ns=deadline_ns
        )  # fmt: skip
        result = await self.driver.execute(command, lambda: None)
        return f"{result.outcome.value} {result.reason}".strip()


@contextlib.asynccontextmanager
async def running(plan, cable=None, clock=None):
    """Run a link's driver. With a `cable`, yield after the first scan."""
    site = RunningDriver(plan, clock or LoopClock())
    with cable.plugged_in() if cable else contextlib.nullcontext():
        async with asyncio.TaskGroup() as tasks:
            task = tasks.create_task(site.driver.run())
            await asyncio.sleep(1.5 if cable else 0)
            yield site
            task.cancel()
