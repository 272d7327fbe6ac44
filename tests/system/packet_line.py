"""A simulated mobile link for IP packets, with a rate limit, a delay and a modem queue that drops on
overflow.

A proxy terminates TCP at its near end, so little data is ever in flight. Here the kernel's TCP sees the link
itself and retransmits what the modem drops. Everything runs in a private network namespace.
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
FAR: Final = "10.98.0.2"  # connections to this address reach the server over the link
_TUNSETIFF: Final = 0x400454CA  # linux/if_tun.h
_IFF_TUN, _IFF_NO_PI = 0x0001, 0x1000
_PACKET_BYTES_MAX: Final = 1_500
_TCP: Final = 6
_IDLE_S: Final = 0.05


class PacketLine:
    """Packets to `port` pass through the modem; responses are only delayed.

    Rate and queue size can be changed.
    """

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
        self._free_s = 0.0  # when the modem started sending the first queued packet
        # per direction, by arrival time
        self._ways: Final[tuple[deque[tuple[float, bytes]], ...]] = deque(), deque()

    def carry(self) -> None:
        """Forward packets until `is_open` is cleared."""
        while self.is_open:
            due = [direction[0][0] for direction in self._ways if direction] + (
                [self._sent_s()] if self._queue else []
            )
            wait_s = min([_IDLE_S, *[at_s - time.monotonic() for at_s in due]])
            is_readable = select.select([self._device], [], [], max(0.0, wait_s))[0]
            now_s = time.monotonic()
            self._pass_on(now_s)
            if is_readable:
                self._handle_packet(os.read(self._device, _PACKET_BYTES_MAX), now_s)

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
        for direction in self._ways:
            while direction and direction[0][0] <= now_s:
                os.write(self._device, direction.popleft()[1])

    def _handle_packet(self, packet: bytes, now_s: float) -> None:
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
def enter_network_namespace() -> Iterator[int]:
    """Move this thread and its future children to a network namespace with only `lo` and a TUN device.

    Yield the device. Raise `OSError` without root privileges.
    """
    libc = ctypes.CDLL(None, use_errno=True)

    def check(failed: int, call: str) -> None:
        if failed:
            raise OSError(ctypes.get_errno(), f"{call}: {os.strerror(ctypes.get_errno())}")

    with ExitStack() as undo:
        original_namespace = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        undo.callback(os.close, original_namespace)
        check(libc.unshare(CLONE_NEWNET), "unshare")
        undo.callback(lambda: check(libc.setns(original_namespace, CLONE_NEWNET), "setns"))
        device = os.open("/dev/net/tun", os.O_RDWR)
        undo.callback(os.close, device)
        fcntl.ioctl(device, _TUNSETIFF, struct.pack("16sH22x", b"line", _IFF_TUN | _IFF_NO_PI))
        for args in ("link set lo up", f"addr add {NEAR}/24 dev line", "link set line up"):
            subprocess.run(["ip", *args.split()], check=True)
        yield device


@contextmanager
def running(line: PacketLine) -> Iterator[PacketLine]:
    """Forward packets in a background thread while the context is active."""
    thread = threading.Thread(target=line.carry, name="packet line")
    thread.start()
    try:
        yield line
    finally:
        line.is_open = False
        thread.join()
