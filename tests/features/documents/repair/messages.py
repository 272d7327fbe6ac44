"""HL7 messages for tests of searches and corrections."""

import socket
from contextlib import suppress

from tests.support.timeouts import scaled_timeout
from tests.system.waiting import LOOPBACK, until


def hl7(kind: str, control_id: str, *segments: str) -> bytes:
    head = f"MSH|^~\\&|HIS|HOSP|LAB||20260101||{kind}|{control_id}|P|2.5||||||UNICODE UTF-8"
    return "".join(f"{segment}\r" for segment in (head, *segments)).encode()


def send_mllp(port, data, acks=1):
    """Send one frame as soon as the source listens, and return the acknowledgements."""

    def connect():
        with suppress(ConnectionRefusedError):
            return socket.create_connection((LOOPBACK, port), timeout=scaled_timeout(20))

    with until(connect, "the HL7 source listens") as sender:
        sender.sendall(b"\x0b" + data + b"\x1c\r")
        received = b""
        while received.count(b"\x1c\r") < acks and (more := sender.recv(4096)):
            received += more
    return [frame.removeprefix(b"\x0b") for frame in received.split(b"\x1c\r")[:-1]]
