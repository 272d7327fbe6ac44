"""Connect Modbus sessions to sockets, and decode their traffic with Wireshark."""

from __future__ import annotations

import json
import socket
import subprocess
import time
from pathlib import Path
from typing import Any

from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import ClientSession, Event, Response
from drivers.modbus.wire.pdu import Table
from tests.support.peers import require
from tests.support.timeouts import scaled_timeout

LOOPBACK = "127.0.0.1"
PATIENCE_S = 10.0
UNIT = 17


class Pump:
    """A client session on a plain socket."""

    def __init__(self, port: int) -> None:
        self.session = ClientSession()
        self._socket = socket.create_connection((LOOPBACK, port), scaled_timeout(PATIENCE_S))

    def send_request(self, request: bytes, unit: int = UNIT) -> Event:
        now_ns = time.monotonic_ns()
        self.session.request(unit, request, token=request, timeout_ns=10 * 10**9, now_ns=now_ns)
        for frame in self.session.to_send(now_ns):
            self._socket.sendall(frame)
        while True:
            data = self._socket.recv(4096)
            assert data, "pymodbus closed the connection"
            if events := self.session.receive(data, time.monotonic_ns()):
                (event,) = events
                assert event.token is request
                return event

    def read(self, table: Table, start: int, count: int) -> bytes:
        event = self.send_request(pdu.read(table, start=start, count=count))
        assert isinstance(event, Response), event
        return event.data

    def close(self) -> None:
        self._socket.close()


def dissect(folder: Path, conversation: list[tuple[str, bytes]]) -> list[dict[str, Any]]:
    """Dissect TCP segments to (O) and from (I) port 502 with Wireshark, and return each packet's layers."""
    dump = "".join(f"{direction}\n000000 {data.hex(' ')}\n" for direction, data in conversation)
    capture = folder / "frames.pcap"
    subprocess.run(
        [require("text2pcap"), "-q", "-D", "-T", "502,40000", "-", str(capture)],
        input=dump.encode(),
        check=True,
        capture_output=True,
        timeout=scaled_timeout(30),
    )
    output = subprocess.run(
        [require("tshark"), "-r", str(capture), "-T", "json", "-J", "mbtcp modbus _ws.expert"],
        check=True,
        capture_output=True,
        timeout=scaled_timeout(60),
    ).stdout
    return [packet["_source"]["layers"] for packet in json.loads(output)]
