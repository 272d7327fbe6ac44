"""Runs inside the machine: one Modbus unit on TCP, UDP and a serial line, for the reference site.

It reads and writes single holding registers, and prints each write.
"""

import os
import shutil
import socketserver
import struct
import threading
import tty
from pathlib import Path

ADDRESS = ("127.0.0.1", 5021)
WRITE = 6
registers = [100, 101, 102]


def respond(request: bytes) -> bytes:
    unit, function, address, value = struct.unpack(">BBHH", request)
    if function == WRITE:
        registers[address] = value
        print(f"wrote {value} to {address}", flush=True)
        return request
    return struct.pack(">BBBH", unit, function, 2, registers[address])


def crc(data: bytes) -> bytes:
    """Return the checksum of Modbus over Serial Line V1.02, clause 6.2.2."""
    value = 0xFFFF
    for byte in data:
        value ^= byte
        for _ in range(8):
            value = value >> 1 ^ (0xA001 if value & 1 else 0)
    return value.to_bytes(2, "little")


class TcpHandler(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        while request := self.rfile.read(12):
            response = respond(request[6:])
            self.wfile.write(request[:4] + len(response).to_bytes(2, "big") + response)


class UdpHandler(socketserver.DatagramRequestHandler):
    handle = TcpHandler.handle


def serve_serial_line() -> None:
    """Serve a pseudo-terminal that has the group and mode which udev gives to a serial port."""
    master, slave = os.openpty()
    tty.setraw(slave)
    port = Path(os.ttyname(slave))
    shutil.chown(port, group="dialout")
    port.chmod(0o660)
    Path("/dev/ttyReference").symlink_to(port)
    Path("/srv/devices.ready").touch()
    with os.fdopen(master, "rb") as line:
        while request := line.read(8):
            response = respond(request[:6])
            os.write(master, response + crc(response))


for server in (
    socketserver.ThreadingTCPServer(ADDRESS, TcpHandler),
    socketserver.UDPServer(ADDRESS, UdpHandler),
):
    threading.Thread(target=server.serve_forever, daemon=True).start()
serve_serial_line()
