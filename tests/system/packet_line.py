"""A mobile line for IP packets: a modem with a queue that drops what it has no room for, a rate, and a delay.

A proxy ends TCP at its near end, so little is ever under way to it. Here the kernel's TCP meets the line
itself, and sends again what the modem dropped. Everything is in a network namespace of the test's own.
"""

from __future__ import annotations

import ctypes
import fcntl
import os
import select
import struct
import subprocess
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Final

from tests.cluster.networks import CLONE_NEWNET

NEAR: Final = "10.98.0.1"  # the server listens here
FAR: Final = "10.98.0.2"  # who connects to this address reaches the server over the line
_TUNSETIFF: Final = 0x400454CA  # linux/if_tun.h
_IFF_TUN, _IFF_NO_PI = 0x0001, 0x1000
_PACKET_BYTES_MAX: Final = 1_500
_TCP: Final = 6
_IDLE_S: Final = 0.05


class PacketLine:
    """Packets to `port` pass the modem; answers only take the delay. Rate and queue may be changed."""

    def __init__(
        self, device: int, port: int, *, bytes_per_s: float, delay_s: float, queue_bytes: int
    ) -> None:
        self.bytes_per_s = bytes_per_s
        self.is_open = True
        self._device: Final = device
        self._port: Final = port
        self._delay_s: Final = delay_s
        self.queue_bytes = queue_bytes
        self._queue: Final[deque[bytes]] = deque()  # in the modem
        self._queued_bytes = 0
        self._free_s = 0.0  # when the modem began with the first of them
        self._ways: Final[tuple[deque[tuple[float, bytes]], ...]] = deque(), deque()  # by when they arrive

    def carry(self) -> None:
        """Until it is not open any more."""
        while self.is_open:
            due = [way[0][0] for way in self._ways if way] + ([self._sent_s()] if self._queue else [])
            wait_s = min([_IDLE_S, *[at_s - time.monotonic() for at_s in due]])
            is_readable = select.select([self._device], [], [], max(0.0, wait_s))[0]
            now_s = time.monotonic()
            self._pass_on(now_s)
            if is_readable:
                self._take(os.read(self._device, _PACKET_BYTES_MAX), now_s)

    def _sent_s(self) -> float:
        return self._free_s + len(self._queue[0]) / self.bytes_per_s

    def _pass_on(self, now_s: float) -> None:
        while self._queued_bytes > self.queue_bytes:
            self._queued_bytes -= len(self._queue.pop())
        while self._queue and self._sent_s() <= now_s:
            self._free_s = self._sent_s()
            packet = self._queue.popleft()
            self._queued_bytes -= len(packet)
            self._ways[0].append((self._free_s + self._delay_s, packet))
        for way in self._ways:
            while way and way[0][0] <= now_s:
                os.write(self._device, way.popleft()[1])

    def _take(self, packet: bytes, now_s: float) -> None:
        if packet[0] >> 4 != 4 or packet[9] != _TCP:  # RFC 791 §3.1
            return
        (to_port,) = struct.unpack_from(">H", packet, 4 * (packet[0] & 15) + 2)
        packet = packet[:12] + packet[16:20] + packet[12:16] + packet[20:]  # the checksums stay the same
        if to_port != self._port:
            self._ways[1].append((now_s + self._delay_s, packet))
        else:
            if not self._queue:
                self._free_s = now_s
            self._queue.append(packet)
            self._queued_bytes += len(packet)


@contextmanager
def own_network() -> Iterator[int]:
    """Meanwhile this thread, and threads and programs that it starts, see only `lo` and a device for a line.

    Gives the device. Raises `OSError` where we may not: it takes root.
    """
    libc = ctypes.CDLL(None, use_errno=True)

    def check(failed: int, call: str) -> None:
        if failed:
            raise OSError(ctypes.get_errno(), f"{call}: {os.strerror(ctypes.get_errno())}")

    with ExitStack() as undo:
        home = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        undo.callback(os.close, home)
        check(libc.unshare(CLONE_NEWNET), "unshare")
        undo.callback(lambda: check(libc.setns(home, CLONE_NEWNET), "setns"))
        device = os.open("/dev/net/tun", os.O_RDWR)
        undo.callback(os.close, device)
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", b"line", _IFF_TUN | _IFF_NO_PI))
        for words in ("link set lo up", f"addr add {NEAR}/24 dev line", "link set line up"):
            subprocess.run(["ip", *words.split()], check=True)
        yield device


@contextmanager
def running(line: PacketLine) -> Iterator[PacketLine]:
    """Meanwhile it carries packets."""
    thread = threading.Thread(target=line.carry, name="packet line")
    thread.start()
    try:
        yield line
    finally:
        line.is_open = False
        thread.join()
