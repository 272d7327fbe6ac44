"""HL7 load generator: each sender has its own connection and one message in flight.

`python -m bench.hospital.hl7_senders PORT SENDERS [RATE [ID]]` prints the number of acknowledged messages as
JSON ten times a second. RATE limits the total number of messages per second. The control ids start after ID.
"""

from __future__ import annotations

import json
import select
import socket
import sys
import time

HEAD = b"\x0bMSH|^~\\&|MONITOR|ICU|GW|CLINIC|20260131080000||ORU^R01^ORU_R01|%d|P|2.5.1\r"
REST = b"PID|||4711^^^CLINIC||DOE^JANE||19700101|F\rOBR|1|||vitals\r" + b"".join(
    b"OBX|%d|NM|8867-4^Heart rate^LN||%d|/min^^UCUM|50-100|N|||F|||20260131080000+0100\r"
    % (number, 60 + number)
    for number in range(1, 9)
)
END = b"\x1c\r"
REPORT_INTERVAL_S = 0.1


def main(port: int, count: int, rate: float = 0.0, last_id: float = 0) -> None:
    """Send messages until terminated. Raises `ConnectionError` if the server closes a connection."""
    senders = [socket.create_connection(("127.0.0.1", port)) for _ in range(count)]
    poll = select.epoll()
    links = {sender.fileno(): sender for sender in senders}
    in_flight: dict[int, int] = {}
    received = dict.fromkeys(links, b"")
    number, acknowledged, mismatches = int(last_id), 0, 0
    for file, link in links.items():
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        poll.register(file, select.EPOLLIN)
        number += 1
        in_flight[file] = number
        link.sendall(HEAD % number + REST + END)
    reported_at = due = time.monotonic()
    while True:
        for file, _ in poll.poll():
            link = links[file]
            data = link.recv(65_536)
            if not data:
                raise ConnectionError("the server closed a connection")
            response = received[file] + data
            if not response.endswith(END):
                received[file] = response
                continue
            received[file] = b""
            acknowledged += 1
            mismatches += b"MSA|AA|%d" % in_flight[file] not in response
            number += 1
            in_flight[file] = number
            if rate:
                due = max(due + 1 / rate, time.monotonic() - 0.1)
                time.sleep(max(0.0, due - time.monotonic()))
            link.sendall(HEAD % number + REST + END)
        now = time.monotonic()
        if now - reported_at >= REPORT_INTERVAL_S:
            reported_at = now
            print(json.dumps({"answered": acknowledged, "wrong": mismatches}), flush=True)


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), *map(float, sys.argv[3:]))
