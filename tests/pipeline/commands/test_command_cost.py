"""What a command costs the whole gateway: turns of the loop, hand-overs to a thread, and packets.

A turn takes milliseconds while much is read. Here disk, device and broker answer within one, as they do then.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path

import pytest

from gateway.aio.threads import Worker
from tests.torture import virtual
from tests.virtual_time import run

SET_POINT = '      sp: {at: "hr:3", type: uint16, write: {min: 0, max: 100, verify: none}}\n'
RULE = 'commands: [{uplink: broker, topic: "set/{device}/{tag}", reply: "ack/{device}/{tag}"}]\n'


class Steps:
    """What happened, each with the turn of the loop. Also stands in for the thread of a worker."""

    def __init__(self) -> None:
        self.seen: list[tuple[int, str]] = []
        self._turn: int | None = None  # None while nobody counts
        self._jobs: list[Callable[[], None]] = []

    def note(self, what: str) -> None:
        if self._turn is not None:
            self.seen.append((self._turn, what))

    async def count(self, turns: int) -> None:
        """What the thread is given meanwhile is done at the end of the turn."""
        for turn in range(turns):
            self._turn = turn
            await asyncio.sleep(0)
            while self._jobs:
                self._jobs.pop(0)()
        self._turn = None

    def submit(self, work, *arguments) -> Future:
        self.note("to the thread")
        job = Future()
        self._jobs.append(lambda: job.set_result(work(*arguments)))
        if self._turn is None:
            self._jobs.pop()()
        return job

    def shutdown(self, **_how) -> None: ...


def watch(site: virtual.VirtualSite, steps: Steps) -> None:
    """Note what the device and the broker get; the device confirms each write."""
    device, broker = site.plant.network.wire, site.subscriber.network.wire
    write = broker.write

    def asked(frame: bytes) -> None:
        steps.note(f"to the device: {frame[7:].hex(' ')}")
        device.feed(frame)  # the answer to function 6 is its request

    def written(data: bytes) -> None:
        said = [word for word in ("accepted", "sent") if f'"{word}"'.encode() in data]
        steps.note("to the broker: " + ", ".join(["PUBACK"] * data.startswith(b"\x40\2") + said))
        write(data)

    device.write, broker.write = asked, written
    site.subscriber._message = lambda *_, **__: None


def test_a_command_is_at_the_device_in_the_next_turn(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is on disk before it is sent, and its outcome before it is told: two hand-overs are the fewest."""
    steps = Steps()

    def worker(name: str) -> Worker:
        made = Worker(name)
        made._pool = steps
        return made

    monkeypatch.setattr(virtual, "LoopWorker", worker)
    site = virtual.VirtualSite(tmp_path, units=1, scan="1h")
    site.plant.registers[1][3] = 0
    path = site.config / "gateway.yaml"
    path.write_text(path.read_text().replace("devices:\n", f"{SET_POINT}devices:\n") + RULE)

    async def main() -> None:
        async with site.running():
            await asyncio.sleep(2.5)
            watch(site, steps)
            topic, said = b"set/d1/sp", {"id": "a", "v": 7, "t": site.clock.wall_ns() // 1_000_000}
            body = len(topic).to_bytes(2) + topic + b"\0\1" + json.dumps(said).encode()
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
