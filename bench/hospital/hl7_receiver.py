"""HL7 receiver that acknowledges every message and stores nothing.

`python -m bench.hospital.hl7_receiver PORT TEXT` serves one connection at a time. Ten times a second it
prints, as JSON, how many messages have arrived and how many of them lack TEXT.
"""

from __future__ import annotations

import json
import select
import socket
import sys
import time

from bench.hospital.hl7_senders import END, REPORT_INTERVAL_S

ACK = b"\x0bMSH|^~\\&|LAB||||20260131080000||ACK|1|P|2.5.1\rMSA|AA|%b\r" + END


def main(port: int, text: bytes) -> None:
    """Receive messages until terminated."""
    source = server = socket.create_server(("127.0.0.1", port))
    received = wrong = 0
    pending, reported_at = b"", 0.0
    while True:
        if select.select([source], [], [], REPORT_INTERVAL_S)[0]:
            if source is server:
                source = server.accept()[0]
            elif data := source.recv(65_536):
                *messages, pending = (pending + data).split(END)
                for message in messages:
                    received += 1
                    wrong += text not in message
                    source.sendall(ACK % message.split(b"|", 10)[9])
            else:
                source = server
        if (now := time.monotonic()) - reported_at >= REPORT_INTERVAL_S:
            reported_at = now
            print(json.dumps({"received": received, "wrong": wrong}), flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2].encode())
