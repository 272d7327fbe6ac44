"""Runs the MQTT driver for the link `line`, with a sink that records its batches."""

from __future__ import annotations

import asyncio
import contextlib
import json

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.command import Command
from gateway.core.quality import describe
from gateway.kit.mqtt.subscriber import Delivery
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from tests.support.timeouts import Deadline


class Recorder:
    """A `Sink` whose batches are committed at once."""

    def __init__(self):
        self.rows = []  # (device/tag, value, quality)
        self.is_full = False

    def put(self, batch):
        assert not self.is_full
        self.rows += [(point.name, value, describe(quality)) for point, value, quality, _ in batch.rows()]
        return self

    def put_all(self, batches):
        for batch in batches:
            self.put(batch)
        return self

    def is_committed(self):
        return True

    def on_commit(self, callback):
        callback()

    def is_blocked(self):
        return self.is_full

    def commit_soon(self):
        pass


def compile_link(folder, devices, port=1, gateway=(), **link_keys):
    config = {
        "version": 1,
        "gateway": {"name": "g", **dict(gateway)},
        "links": {"line": {"driver": "mqtt", "url": f"mqtt://127.0.0.1:{port}", **link_keys}},
        "devices": {name: {"link": "line", **keys} for name, keys in devices.items()},
    }
    (folder / "gateway.yaml").write_text(json.dumps(config))
    return compile_site(load(folder, kinds(state=folder))).links["line"]


class Rig:
    """A driver. It connects only within `running`; `deliver` bypasses the broker."""

    def __init__(self, folder, devices, port=1, clock=None, sink=None, **link_keys):
        self.clock = clock or SystemClock()
        self.sink = sink or Recorder()
        self.parts = compile_link(folder, devices, port, **link_keys)
        self.driver = self.parts.make_driver(sink=self.sink, clock=self.clock)
        self.driver.set_state_dir(folder)

    @contextlib.asynccontextmanager
    async def running(self):
        task = asyncio.create_task(self.driver.run())
        try:
            await self.until(lambda: task.done() or self.report().is_up)
            assert not task.done()
            yield self
        finally:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task

    async def until(self, condition):
        deadline = Deadline(10)
        while not condition():
            assert not deadline.has_expired(), (self.sink.rows[-10:], self.report())
            await asyncio.sleep(0.005)

    def deliver(self, topic, payload, **flags):
        """Pass one message to the driver, and return device/tag → (value, quality) for its results."""
        if not isinstance(payload, bytes):
            payload = (payload if isinstance(payload, str) else json.dumps(payload)).encode()
        times = {"received_ns": self.clock.wall_ns(), "monotonic_ns": self.clock.monotonic_ns()}
        start = len(self.sink.rows)
        self.driver._on_messages([Delivery(topic, payload, **times, **flags)])
        return {name: (value, quality) for name, value, quality in self.sink.rows[start:]}

    def history(self, name):
        return [row[1:] for row in self.sink.rows if row[0] == name]

    def last(self, name):
        return (self.history(name) or [None])[-1]

    def report(self):
        return self.driver.report(self.clock.monotonic_ns())

    def status(self, device):
        return next((one.state, one.reason) for one in self.report().devices if one.name == device)

    async def write(self, name, value, on_sent=lambda: None, ttl_s=None):
        device, tag = name.split("/")
        command = Command(
            id="1",
            device=device,
            tag=tag,
            value=value,
            issuer="test",
            received_ns=self.clock.wall_ns(),
            deadline_monotonic_ns=self.clock.monotonic_ns() + (ttl_s or 60) * 10**9,
            has_ttl=ttl_s is not None,
        )
        return await self.driver.execute(command, on_sent)
