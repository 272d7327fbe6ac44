"""A bus between two processes without CAN hardware: two serial adapters (slcan) with a wire between them.

with slcan_wire() as (here, there):
    can.Bus(interface="slcan", channel=here, sleep_after_open=0)
"""

from __future__ import annotations

import os
import select
import threading
import tty
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def slcan_wire() -> Iterator[tuple[str, str]]:
    """Yield the device names of both adapters. An adapter does not receive its own frames."""
    pairs = [os.openpty(), os.openpty()]
    for _, end in pairs:
        tty.setraw(end)
    stop, stopped = os.pipe()
    (first, _), (second, _) = pairs
    thread = threading.Thread(target=_forward, args=({first: second, second: first}, stop), daemon=True)
    thread.start()
    try:
        yield os.ttyname(pairs[0][1]), os.ttyname(pairs[1][1])
    finally:
        os.close(stopped)
        thread.join()
        for descriptor in (*pairs[0], *pairs[1], stop):
            os.close(descriptor)


def _forward(routes: dict[int, int], stop: int) -> None:
    while True:
        ready, _, _ = select.select([*routes, stop], [], [])
        if stop in ready:
            return
        for descriptor in ready:
            with suppress(OSError):
                os.write(routes[descriptor], os.read(descriptor, 4096))
