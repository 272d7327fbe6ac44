"""Runs the S7 driver of one link and records the values that it publishes."""

from __future__ import annotations

import asyncio
import contextlib
import json
import time

from drivers.s7.assemble import LinkParts
from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.command import Command
from gateway.pipeline.plan.kinds import kinds
from tests.kit.recording_sink import RecordingSink
from tests.support.timeouts import scaled_timeout


def parts_of(folder, tags, port=102, timeout="30s", scan="50ms", expect=None, **keys):
    link = {"driver": "s7", "host": f"127.0.0.1:{port}", "slot": 2, "timeout": timeout, **keys}
    config = {
        "version": 1,
        "gateway": {"name": "gw1"},
        "scan": {"normal": scan, "slow": "60s"},
        "links": {"plc": link},
        "devices": {"mixer": {"link": "plc", "demote": {"retry": "100ms"}, "tags": tags}},
    }
    if expect:
        config["devices"]["mixer"]["expect"] = expect
    (folder / "gateway.yaml").write_text(json.dumps(config, indent=1))
    site = load(folder, kinds())
    return LinkParts(site.links["plc"], site.devices_of("plc"), site.scans)


class MemoryPositions(dict):
    def put_all(self, batches, positions):
        self.update(positions)


def _text(result):
    return f"{result.outcome.value} {result.reason}".strip()


class RunningDriver:
    def __init__(self, parts, clock=None):
        self.parts = parts
        self.shown = RecordingSink()
        self.clock = clock or SystemClock()
        self.driver = parts.make_driver(sink=self.shown, clock=self.clock)
        self.driver.use_positions(MemoryPositions())

    async def shows(self, **expected):
        """Wait until the tags have the expected values.

        Each is a (value, quality) pair, or a bare value for good quality.
        """
        expected_points = {
            f"mixer/{tag}": value if isinstance(value, tuple) else (value, "good")
            for tag, value in expected.items()
        }
        give_up = time.monotonic() + scaled_timeout(10)
        while (actual := {name: self.shown.points.get(name) for name in expected_points}) != expected_points:
            assert time.monotonic() < give_up, actual
            await asyncio.sleep(0.01)

    async def write(self, tag, value, within_s=60):
        return _text(await self.driver.execute(self._command(tag, value, within_s), lambda: None))

    async def write_all(self, values):
        """Write the numbers in a mapping as a part of a recipe, and return the result of each."""
        commands = [self._command(tag, value, 60) for tag, value in values.items()]
        return list(map(_text, await self.driver.execute_combined(commands)))

    def _command(self, tag, value, within_s):
        return Command(
            id=tag,
            device="mixer",
            tag=tag,
            value=value,
            issuer="test",
            received_ns=0,
            deadline_monotonic_ns=self.clock.monotonic_ns() + within_s * 10**9,
        )

    @property
    def reason(self):
        [device] = self.driver.report(0).devices
        return device.reason


@contextlib.asynccontextmanager
async def running(parts):
    site = RunningDriver(parts)
    async with asyncio.TaskGroup() as tasks:
        task = tasks.create_task(site.driver.run())
        yield site
        task.cancel()
