"""Benchmark: the CPU cost of reading a python-can adapter with the gateway's thread or python-can's Notifier.

    python -m bench.fieldbus.can_adapter slcan|udp_multicast ours|notifier|nobody FRAMES

Prints the CPU time per frame in µs for the whole process, including the sender. Multicast needs a network
that loops it back.
"""

from __future__ import annotations

import asyncio
import os
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

import can

from drivers.can.bus.library import open_library_bus

RATE = 4000  # frames per second
STEP_S = 0.001
DRAIN_TIMEOUT_S = 2.0  # time allowed for the last frames to arrive
SERIAL = "slcan"
GROUP = "239.74.163.2"
OPTIONS: dict[str, dict[str, float]] = {SERIAL: {"sleep_after_open": 0.0}, "udp_multicast": {"hop_limit": 0}}

Send = Callable[[int, int], None]
"""A function that sends the frames numbered from its first argument up to its second."""


def send_at_bus_rate(send: Send, count: int) -> None:
    """Send `count` frames at the rate of a full bus."""
    started, sent = time.monotonic(), 0
    while sent < count:
        due = min(count, int((time.monotonic() - started) * RATE))
        send(sent, due)
        sent = due
        time.sleep(STEP_S)


@contextmanager
def open_channel(interface: str) -> Iterator[tuple[str, Send]]:
    """Yield the channel to read and a function that sends frames to it, as slcan text or
    through python-can.
    """
    if interface == SERIAL:
        adapter, port = os.openpty()

        def write_slcan_lines(start: int, end: int) -> None:
            lines = [f"t{0x100 + number % 30:03x}8{number % 256:016x}\r" for number in range(start, end)]
            os.write(adapter, "".join(lines).encode())

        yield os.ttyname(port), write_slcan_lines
        os.close(adapter)
        os.close(port)
        return
    with can.Bus(interface=interface, channel=GROUP, **OPTIONS[interface]) as bus:

        def send_frames(start: int, end: int) -> None:
            for number in range(start, end):
                data = (number % 256).to_bytes(8, "big")
                bus.send(can.Message(arbitration_id=0x100 + number % 30, is_extended_id=False, data=data))

        yield GROUP, send_frames


async def read_with_driver(interface: str, channel: str, send: Send, count: int) -> None:
    """Send `count` frames and receive them as the gateway's driver does."""
    received, done = 0, asyncio.Event()

    def on_frames(frames: Sequence[object]) -> None:
        nonlocal received
        received += len(frames)  # a list of frames
        if received >= count:
            done.set()

    async with open_library_bus(interface, channel, OPTIONS[interface]) as bus:
        reading = asyncio.create_task(bus.receive(on_frames))
        await asyncio.to_thread(send_at_bus_rate, send, count)
        async with asyncio.timeout(DRAIN_TIMEOUT_S):
            await done.wait()
        reading.cancel()


async def read_with_notifier(interface: str, channel: str, send: Send, count: int) -> None:
    """Send `count` frames and receive them with python-can's Notifier, as its manual recommends."""
    received, done = 0, asyncio.Event()

    def on_message(_message: can.Message) -> None:
        nonlocal received
        received += 1
        if received >= count:
            done.set()

    with can.Bus(interface=interface, channel=channel, **OPTIONS[interface]) as bus:
        reader = can.Notifier(bus, [on_message], loop=asyncio.get_running_loop())
        await asyncio.to_thread(send_at_bus_rate, send, count)
        with suppress(TimeoutError):  # it loses some frames on a busy machine
            async with asyncio.timeout(DRAIN_TIMEOUT_S):
                await done.wait()
        reader.stop()


async def send_only(_interface: str, _channel: str, send: Send, count: int) -> None:
    """Send `count` frames without a receiver, to measure the sender alone."""
    await asyncio.to_thread(send_at_bus_rate, send, count)


READERS = {"ours": read_with_driver, "notifier": read_with_notifier, "nobody": send_only}


def main(interface: str, reader: str, count: int) -> None:
    """Measure one reader on one interface, and print the CPU time per frame in µs."""

    async def measure_cpu_s() -> float:
        with open_channel(interface) as (channel, send):
            read = READERS[reader]
            await read(interface, channel, send, RATE // 4)  # warm-up: load modules and start threads
            started = time.process_time()
            await read(interface, channel, send, count)
            return time.process_time() - started

    import uvloop

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        print(runner.run(measure_cpu_s()) / count * 1e6)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]))
