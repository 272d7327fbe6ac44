"""Run the `can-j1939` package in a subprocess that reads one command per line.

python j1939_peer.py ADAPTER
"""

from __future__ import annotations

import json
import sys
import threading
from typing import Any

import j1939


class Peer:
    """One node of the bus."""

    def __init__(self, channel: str) -> None:
        self.unit = j1939.ElectronicControlUnit(max_cmdt_packets=5)
        self.unit.connect(interface="slcan", channel=channel, sleep_after_open=0, tty_baudrate=115200)
        self.node: Any = None
        self.received: list[list[Any]] = []
        self.has_received = threading.Condition()

    def claim(self, address: int, identity: int) -> None:
        """Start claiming an address. The identity number decides which node wins a conflict."""
        name = j1939.Name(arbitrary_address_capable=0, function=0, identity_number=identity)
        self.node = j1939.ControllerApplication(name, address)
        self.unit.add_ca(controller_application=self.node)
        self.node.subscribe(self._receive)
        self.node.start()

    def _receive(self, _priority: int, pgn: int, source: int, _time: float, data: bytearray) -> None:
        with self.has_received:
            self.received.append([pgn, source, bytes(data).hex()])
            self.has_received.notify()

    def state(self) -> list[Any]:
        """Return the node's address and claim state: 2 is normal, 3 is cannot claim."""
        return [self.node.device_address, self.node.state]

    def send(self, pgn: int, destination: int, data: str) -> bool:
        """Send a message as a single frame, a broadcast or a connection, depending on its length and PGN."""
        specific = destination if pgn >> 8 & 0xFF < 240 else pgn & 0xFF
        page, form = pgn >> 16 & 1, pgn >> 8 & 0xFF
        return bool(self.node.send_pgn(page, form, specific, 6, [*bytes.fromhex(data)]))

    def receive(self, pgn: int) -> Any:
        """Return the next message with this PGN, or None after 10 s."""
        with self.has_received:
            self.has_received.wait_for(lambda: any(message[0] == pgn for message in self.received), 10)
            first_match = next((message for message in self.received if message[0] == pgn), None)
            if first_match is not None:
                self.received.remove(first_match)
            return first_match

    def faults(self, faults: list[dict[str, int]]) -> None:
        """Send DM1 with these faults periodically."""
        message = j1939.Dm1(self.node)
        lamps = {"rsl": j1939.DtcLamp.ON, "awl": j1939.DtcLamp.OFF}
        message.start_send(callback=lambda: (lamps, faults), cycletime=0.2)


def main() -> None:
    """Respond to each input line with one line of JSON."""
    peer = Peer(sys.argv[1])
    for line in sys.stdin:
        command, *arguments = json.loads(line)
        print(json.dumps(getattr(peer, command)(*arguments)), flush=True)


if __name__ == "__main__":
    main()
