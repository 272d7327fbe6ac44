"""send.py LIBRARY PORT NAME COUNT: like send.js, using the `hl7` client or a message built by `hl7apy`."""

from __future__ import annotations

import socket
import sys
import time
from collections.abc import Callable

WAIT_S = 1.0


def text(name: str, number: int) -> str:
    head = f"MSH|^~\\&|{name}|WARD|LAB|CLINIC|20260101||ORM^O01|{name}{number}|P|2.5"
    return f"{head}\rPID|||886420133||DOE^JANE\r"


def with_hl7(port: int, name: str, number: int) -> str:
    from hl7.client import MLLPClient, MLLPException

    with MLLPClient("127.0.0.1", port) as client:
        client.socket.settimeout(WAIT_S)
        try:
            return client.send_message(text(name, number)).decode()
        except MLLPException as closed:
            raise ConnectionError from closed


def with_hl7apy(port: int, name: str, number: int) -> str:
    from hl7apy.core import Message

    message = Message("ADT_A01", version="2.5")
    message.msh.msh_3, message.msh.msh_10 = name, f"{name}{number}"
    message.msh.msh_7 = "20260101"
    message.msh.msh_9 = "ADT^A01^ADT_A01"
    message.msh.msh_11 = "P"
    message.pid.pid_3, message.pid.pid_5 = "886420133", "DOE^JANE"
    with socket.create_connection(("127.0.0.1", port), timeout=WAIT_S) as link:
        link.sendall(message.to_mllp().encode())
        ack = b""
        while not ack.endswith(b"\x1c\r"):
            more = link.recv(65_536)
            if not more:
                raise ConnectionError
            ack += more
    return ack.decode()


def main(library: str, port: str, name: str, count: str) -> None:
    send: Callable[[int, str, int], str] = {"hl7": with_hl7, "hl7apy": with_hl7apy}[library]
    for number in range(int(count)):
        while True:
            try:
                ack = send(int(port), name, number)
                _, code, control_id = ack[ack.index("MSA|") :].split("\r")[0].split("|")[:3]
            except (OSError, ValueError):  # missing or incomplete ACK
                time.sleep(0.05)
            else:
                print(control_id.strip("\x1c"), code, flush=True)
                break


main(*sys.argv[1:])
