"""The plant with a triggered record, whose PLC waits for each acknowledgement before its next cycle."""

from __future__ import annotations

import asyncio
import contextlib
import json
import struct
from pathlib import Path
from typing import Any, Final

from tests.matrix import peers
from tests.matrix.plant import MatrixRig
from tests.matrix.rows import Fault

CYCLE_S: Final = 3
RESPONSE_S: Final = 0.01  # a record needs two responses with different timestamps, also in virtual time
RECORD: Final = "record/cycle"
TOPIC: Final = "plant/cycle"
_READ: Final = 3  # the function code; all other requests write the acknowledgement
_NO_ADDRESS, _DEVICE_FAILURE = 2, 4  # exception codes
_TAGS: Final = {
    "done": {"at": "hr:0", "type": "uint16"},
    "ack": {"at": "hr:1", "type": "uint16", "write": {}},
    "force": {"at": "hr:2", "type": "float32"},
    "serial": {"at": "hr:4", "type": "uint16"},
}


class _Press(peers.Peer):
    """A Modbus PLC with the handshake of `on: change`. `items` has one entry for each read."""

    def __init__(self) -> None:
        super().__init__()
        self.fault: Fault | None = None
        self.done = 0  # the number of the last cycle
        self._acknowledged = 0
        self._next_cycle_s = 0.0

    async def exchange(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        transaction, length, unit = struct.unpack(">H2xHB", await reader.readexactly(7))
        request = await reader.readexactly(length - 1)
        await asyncio.sleep(RESPONSE_S)
        response = self._read(request) if request[0] == _READ else self._write(request)
        writer.write(struct.pack(">H2xHB", transaction, 1 + len(response), unit) + response)

    def _read(self, request: bytes) -> bytes:
        if self._acknowledged == self.done and asyncio.get_running_loop().time() >= self._next_cycle_s:
            self.done += 1
        self.items.add(str(len(self.items)))
        registers = struct.pack(">HHfH", self.done, self._acknowledged, 2 * self.done, self.done)
        start, count = struct.unpack(">xHH", request)
        if self.fault is Fault.POISON and start <= 2 < start + count:
            return bytes([_READ | 0x80, _NO_ADDRESS])
        return bytes([_READ, 2 * count]) + registers[2 * start : 2 * (start + count)]

    def _write(self, request: bytes) -> bytes:
        if self.fault is Fault.REFUSE:
            return bytes([request[0] | 0x80, _DEVICE_FAILURE])
        self._acknowledged = int.from_bytes(request[-2:])
        self._next_cycle_s = asyncio.get_running_loop().time() + CYCLE_S
        return request[:5]


class _Cycles(peers.Subscriber):
    """The broker of uplink/scada. It also passes the serial number and force of each record to `table`."""

    def __init__(self, table: peers.Peer) -> None:
        super().__init__()
        self._table: Final = table

    def on_message(self, topic: str, payload: bytes) -> None:
        if topic != TOPIC:
            super().on_message(topic, payload)
        elif (values := json.loads(payload)["v"])["serial"] is not None:  # null before the first record
            self._table.items.add(f"{values['serial']} {values['force']}")


class RecordPlant(MatrixRig):
    """A plant with a press on a link of its own. Progress is measured in records that reach a broker.

    For the record, `refuse` rejects the acknowledgement, and `poison` makes one of its tags unreadable.
    """

    def __init__(self, folder: Path) -> None:
        table = peers.Peer()
        self._press: Final = _Press()
        super().__init__(folder, servers={"link/presses": self._press, "uplink/scada": _Cycles(table)})
        self._peers[RECORD] = table

    def _config(self) -> dict[str, Any]:
        config = super()._config()
        config["links"]["presses"] = {"driver": "modbus", "host": self._addresses()["link/presses"]}
        config["devices"]["press"] = {"link": "presses", "unit": 1, "tags": _TAGS}
        handshake = {"trigger": "press/done", "on": "change", "acknowledge": "press/ack"}
        config["records"] = [{"name": "cycle", "match": ["press/serial", "press/force"], **handshake}]
        config["publish"].append(
            {"uplink": "scada", "match": "cycle/*", "topic": "plant/{device}", "fields": {"v": "value"}}
        )
        return config

    async def _block(self, component: str, fault: Fault, repairs: contextlib.AsyncExitStack) -> None:
        if component == RECORD:
            repairs.callback(setattr, self._press, "fault", None)
            self._press.fault = fault
        else:
            await super()._block(component, fault, repairs)

    def expected_items(self) -> dict[str, set[str]]:
        cycles = {f"{serial} {2.0 * serial}" for serial in range(1, self._press.done + 1)}
        return super().expected_items() | {RECORD: cycles}
