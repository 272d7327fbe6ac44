"""A simulated CAN bus over loopback UDP: sends 30 messages in rotation, in SocketCAN format, at a real bus's
rate.

    python -m bench.fieldbus.can_sender FRAMES_PER_S CHANGING

One in CHANGING frames has different data from the previous frame of its message. The program prints its port,
starts sending when it receives a datagram, and then prints the number of frames sent ten times a second.
"""

from __future__ import annotations

import json
import random
import socket
import struct
import sys
import time
from typing import Final

from bench.fieldbus.can_signals import FIRST, MESSAGES

STEP_S: Final = 0.001


def build_frames(changing: int) -> list[bytes]:
    """Return a few seconds of frames to send in a loop.

    They are built in advance so that the sender uses little CPU.
    """
    rng = random.Random(7)
    data = [rng.randbytes(8) for _ in range(MESSAGES)]
    prepared = []
    for index in range(MESSAGES * changing * 100):
        message = index % MESSAGES
        if index // MESSAGES % changing == message % changing:
            data[message] = rng.randbytes(8)
        prepared.append(struct.pack("=IB3x8s", FIRST + message, 8, data[message]))
    return prepared


def main(rate: int, changing: int) -> None:
    """Send `rate` frames per second until terminated."""
    prepared, sent, reported = build_frames(changing), 0, 0
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as bus:
        bus.bind(("127.0.0.1", 0))
        print(json.dumps({"port": bus.getsockname()[1], "sent": 0}), flush=True)
        _, gateway = bus.recvfrom(100)
        bus.connect(gateway)
        started = time.monotonic()
        while True:
            due = int((time.monotonic() - started) * rate)
            while sent < due:
                bus.send(prepared[sent % len(prepared)])
                sent += 1
            if sent - reported >= rate // 10:
                reported = sent
                print(json.dumps({"sent": sent}), flush=True)
            time.sleep(STEP_S)


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]))
