"""Messages between the gateway and its DICOM process, over a socket pair that preserves message boundaries.

Each message is a JSON object. A request has a number, which the response repeats. A caller's socket is passed
as ancillary data with its message.
"""

from __future__ import annotations

import contextlib
import errno
import itertools
import json
import socket
import threading
from typing import Any, Final, TypeAlias

Message: TypeAlias = dict[str, Any]
MESSAGE_BYTES_MAX: Final = 200_000


def encode(message: Message) -> bytes:
    """Encode a message as compact JSON."""
    return json.dumps(message, separators=(",", ":")).encode()


class Channel:
    """The DICOM process's end of the channel. Any thread may send; one thread reads."""

    def __init__(self, connection: socket.socket) -> None:
        self._socket: Final = connection
        self._numbers: Final = itertools.count(1)
        self._waiting: Final[dict[int, tuple[threading.Event, Message]]] = {}
        self._sending: Final = threading.Lock()

    def notify(self, message: Message) -> None:
        """Send a message that needs no response. Raises `OSError` if the gateway has closed the channel."""
        with self._sending:
            if self._socket.fileno() < 0:
                raise BrokenPipeError(errno.EPIPE, "the channel is closed")
            self._socket.send(encode(message))

    def request(self, message: Message) -> Message:
        """Send a request and block until the response arrives.

        Raises `OSError` if the gateway has closed the channel.
        """
        number, event, response = next(self._numbers), threading.Event(), dict[str, Any]()
        self._waiting[number] = event, response
        self.notify({**message, "number": number})
        event.wait()
        if not response:
            raise ConnectionError("the gateway closed the channel")
        return response

    def close(self) -> None:
        """Close the channel and make pending requests raise. Only the reading thread may call this."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)  # wakes blocked senders
        with self._sending:
            self._socket.close()
        for event, _ in list(self._waiting.values()):
            event.set()

    def read(self) -> tuple[Message, list[int]] | None:
        """Return the next message that is not a response, with its file descriptors, or None when the channel
        closes.
        """
        while True:
            try:
                data, sockets, _flags, _address = socket.recv_fds(self._socket, MESSAGE_BYTES_MAX, 1)
            except ConnectionResetError:  # closed with unread messages
                return None
            if not data:
                return None
            message = json.loads(data)
            if "answers" not in message:
                return message, sockets
            waiting = self._waiting.pop(message["answers"], None)
            if waiting is not None:
                waiting[1].update(message)
                waiting[0].set()
