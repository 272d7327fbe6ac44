"""Runs a law in virtual time, where the minutes of default timeouts take a fraction of a second."""

import asyncio
import socket
import subprocess
import threading
import time
from functools import partial
from types import SimpleNamespace
from unittest.mock import patch

from driver_conformance import check_law
from gateway.aio.environment import Environment
from tests.disk.small import SmallDisk
from tests.simulation.gateway.threads import SocketEnvironment
from tests.support.virtual_time import Outside, run
from tests.torture.plant_surroundings import VirtualClock


class LawEnvironment(SocketEnvironment):
    detached_queue = Environment.detached_queue  # a law may make such a job hang


def check_in_virtual_time(law, adapter_class, filesystem=None):
    clock, children = VirtualClock(), []

    class Child(subprocess.Popen):
        def __init__(self, *args, **options):
            super().__init__(*args, **options)
            children.append(self)

    async def main():
        clock.loop = asyncio.get_running_loop()
        disable_nagle(clock.loop)
        wait_for_threads(clock.loop, children)
        await check_law(law, adapter_class, clock=clock)

    with (
        LawEnvironment(clock=clock, filesystem=filesystem or SmallDisk()).as_current(),
        patch("subprocess.Popen", Child),
        patch("socket.create_connection", partial(connect_without_delay, socket.create_connection)),
        patch(
            "drivers.can.bus.library.time", SimpleNamespace(monotonic=time.monotonic, sleep=lambda _s: None)
        ),
    ):
        run(main(), limit_ns=3600 * 10**9, outside=Outside.LOOPBACK)


def connect_without_delay(connect, *args, **options):
    """Do the same as `disable_nagle` for the sockets of libraries."""
    connection = connect(*args, **options)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def disable_nagle(loop):
    """Set TCP_NODELAY as uvloop does, because a delayed segment would arrive minutes late in virtual time."""
    accept = loop.connect_accepted_socket

    async def accept_without_delay(factory, connection, **options):
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return await accept(factory, connection, **options)

    loop.connect_accepted_socket = accept_without_delay


def wait_for_threads(loop, children=()):
    """Let the clock jump only while `children` and all other threads sleep."""
    advance, earlier_threads = loop.advance, set(threading.enumerate())

    def advance_if_idle(seconds):
        threads = [thread.native_id for thread in threading.enumerate() if thread not in earlier_threads]
        threads += [child.pid for child in children if child.returncode is None]
        counts = [switches_if_asleep(thread) for thread in threads]
        if threads and (None in counts or counts != [switches_if_asleep(thread) for thread in threads]):
            time.sleep(0.0001)
        elif not threads or not loop._selector._real.select(0):
            advance(seconds)

    loop.advance = advance_if_idle
    loop.run_in_executor = partial(asyncio.SelectorEventLoop.run_in_executor, loop)  # a job may hang


def switches_if_asleep(thread_id):
    """Return the context switch counts of a sleeping thread, or None if it is awake."""
    folder = f"/proc/{thread_id}/task/{thread_id}"
    try:
        with open(f"{folder}/status", "rb", buffering=0) as file:
            status = file.read(4096)
    except (FileNotFoundError, ProcessLookupError):  # it is starting or ending
        return None
    return status[status.rfind(b"\nvoluntary_ctxt") :] if b"State:\tS" in status else None
