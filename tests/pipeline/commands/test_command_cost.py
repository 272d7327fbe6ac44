"""The cost of a command in the whole gateway: event loop iterations, hand-offs to a thread, and packets.

Under a high read load, an iteration takes milliseconds. Here the disk, device and broker respond within one
iteration, as they do under such a load.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path

from tests.runtime.virtual_site import SiteEnvironment, VirtualSite
from tests.support.virtual_time import run

SET_POINT = '      sp: {at: "hr:3", type: uint16, write: {min: 0, max: 100, verify: none}}\n'
RULE = 'commands: [{uplink: broker, topic: "set/{device}/{tag}", reply: "ack/{device}/{tag}"}]\n'


class Steps:
    """Records events with their event loop iteration. Also acts as the thread pool of a worker."""

    def __init__(self) -> None:
        self.seen: list[tuple[int, str]] = []
        self._iteration: int | None = None  # None while not counting
        self._jobs: list[Callable[[], None]] = []

    def record(self, event: str) -> None:
        if self._iteration is not None:
            self.seen.append((self._iteration, event))

    async def count(self, turns: int) -> None:
        """Record events for `turns` loop iterations.

        Jobs submitted to the thread run at the end of each iteration.
        """
        for iteration in range(turns):
            self._iteration = iteration
            await asyncio.sleep(0)
            while self._jobs:
                self._jobs.pop(0)()
        self._iteration = None

    def submit(self, work, *arguments) -> Future:
        self.record("to the thread")
        job = Future()
        self._jobs.append(lambda: job.set_result(work(*arguments)))
        if self._iteration is None:
            self._jobs.pop()()
        return job

    def close(self) -> None: ...


def watch(site: VirtualSite, steps: Steps) -> None:
    """Record what the device and the broker receive. The device confirms each write."""
    device, broker = site.plant.network.wire, site.subscriber.network.wire
    write = broker.write

    def on_request(frame: bytes) -> None:
        steps.record(f"to the device: {frame[7:].hex(' ')}")
        device.feed(frame)  # the response to function 6 echoes the request

    def written(data: bytes) -> None:
        outcomes = [outcome for outcome in ("accepted", "sent") if f'"{outcome}"'.encode() in data]
        steps.record("to the broker: " + ", ".join(["PUBACK"] * data.startswith(b"\x40\2") + outcomes))
        write(data)

    device.write, broker.write = on_request, written
    site.subscriber._message = lambda *_, **__: None


def test_command_reaches_the_device_in_the_next_loop_iteration(tmp_path: Path) -> None:
    """A command is persisted before it is sent, and its outcome before it is reported, so two hand-offs are
    the minimum.
    """
    steps = Steps()

    class CountingEnvironment(SiteEnvironment):
        def job_queue(self, name: str) -> Steps:
            return steps

    site = VirtualSite(tmp_path, units=1, scan="1h")
    site.environment_class = CountingEnvironment
    site.plant.registers[1][3] = 0
    path = site.config / "gateway.yaml"
    path.write_text(path.read_text().replace("devices:\n", f"{SET_POINT}devices:\n") + RULE)

    async def main() -> None:
        async with site.running():
            await asyncio.sleep(2.5)
            watch(site, steps)
            topic, payload = b"set/d1/sp", {"id": "a", "v": 7, "t": site.clock.wall_ns() // 1_000_000}
            body = len(topic).to_bytes(2) + topic + b"\0\1" + json.dumps(payload).encode()
            site.subscriber.network.wire.feed(bytes([0x32, len(body)]) + body)  # PUBLISH, QoS 1
            await steps.count(30)
            assert steps.seen == [
                (0, "to the thread"),
                (1, "to the device: 06 00 03 00 07"),
                (2, "to the broker: PUBACK, accepted"),
                (3, "to the thread"),
                (5, "to the broker: sent"),
            ]

    run(main())
