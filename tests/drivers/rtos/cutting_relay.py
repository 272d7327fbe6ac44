"""A UDP relay that cuts a board's update off at a chosen step."""

import enum
import select
import socket
import threading
from contextlib import contextmanager

from firmware_bridge.wire.message import read_message
from tests.support.peers import LOOPBACK


class Step(enum.Enum):
    """The requests of an update, in their order."""

    FIRST_CHUNK = enum.auto()
    MIDDLE_CHUNK = enum.auto()
    LAST_CHUNK = enum.auto()
    MARK = enum.auto()
    RESET = enum.auto()
    CONFIRM = enum.auto()


def _step_of(datagram, image_size):
    request = read_message(datagram)
    if (request.group, request.command) == (1, 1):
        start, end = request.body["off"], request.body["off"] + len(request.body["data"])
        if start <= image_size // 2 < end:
            return Step.MIDDLE_CHUNK
        return Step.FIRST_CHUNK if start == 0 else Step.LAST_CHUNK if end == image_size else None
    if (request.group, request.command) == (1, 0) and "confirm" in request.body:
        return Step.CONFIRM if request.body["confirm"] else Step.MARK
    return Step.RESET if (request.group, request.command) == (0, 5) else None


class CuttingRelay:
    """Passes datagrams to a board until a step, and then drops all until `restore` is called.

    If `is_executed` is true, the board gets the step's request, and the cut begins with its response.
    """

    def __init__(self, board, image, step, *, is_executed):
        self.is_cut = threading.Event()
        self.is_ended = False
        self.front = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.front.bind((LOOPBACK, 0))
        self.port = self.front.getsockname()[1]
        self._board, self._size, self._step, self._is_executed = (
            (LOOPBACK, board.port),
            len(image),
            step,
            is_executed,
        )

    def restore(self):
        self._step = None
        self.is_cut.clear()

    def run(self):
        client, last_header = None, None
        while not self.is_ended:
            if not select.select([self.front], [], [], 0.05)[0]:
                continue
            datagram, sender = self.front.recvfrom(2048)
            if self.is_cut.is_set():
                continue
            if sender == self._board:
                if datagram[4:8] == last_header:  # group, sequence number and command
                    last_header = None
                    self.is_cut.set()
                else:
                    self.front.sendto(datagram, client)
                continue
            client = sender
            if self._step is not None and _step_of(datagram, self._size) is self._step:
                if not self._is_executed:
                    self.is_cut.set()
                    continue
                last_header = datagram[4:8]
            self.front.sendto(datagram, self._board)


@contextmanager
def cutting_relay(board, image, step, *, is_executed):
    relay = CuttingRelay(board, image, step, is_executed=is_executed)
    thread = threading.Thread(target=relay.run)
    thread.start()
    try:
        yield relay
    finally:
        relay.is_ended = True
        thread.join()
        relay.front.close()
