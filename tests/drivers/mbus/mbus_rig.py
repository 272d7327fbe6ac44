"""Simulated meters, and telegrams for them."""

import asyncio

from drivers.mbus.readout import Readout
from drivers.mbus.tools.meters import SimulatedBus, SimulatedMeter, encode_record
from drivers.mbus.wire import frames
from drivers.mbus.wire.telegram import parse_telegram
from tests.support.outside_data import SHARED

CORPUS = SHARED / "corpora/mbus"
NUMBER = "12345678"


def telegram(records, *, medium=4, status=0, signature="0000"):
    """Return the body of a response with these records, which are hexadecimal digits."""
    return bytes.fromhex(f"080172 78563412 2440 01 {medium:02x} 00 {status:02x} {signature} {records}")


def readout_of(*records, **header):
    return Readout([parse_telegram(telegram(text, **header)) for text in records])


def corpus_frame(path):
    return bytes(int(byte, 16) for byte in path.read_text().split())


def meter_with(values, number=NUMBER, address=0, medium=4):
    meter = SimulatedMeter(number, address, medium)
    meter.records = {name: encode_record(name, value) for name, value in values.items()}
    return meter


class FaultyBus(SimulatedBus):
    """`alter(request, response)` returns what the master gets. Each byte of that takes `character_s`."""

    def __init__(self, meters=(), character_s=0):
        super().__init__(meters)
        self.alter = lambda _request, response: response
        self.character_s = character_s
        self.received = []

    def respond(self, frame):
        self.received.append(frame)
        return self.alter(frame, super().respond(frame))

    async def send(self, writer, response):
        for start in range(0, len(response), 32):
            await asyncio.sleep(len(response[start : start + 32]) * self.character_s)
            writer.write(response[start : start + 32])


def is_data_request(frame):
    return len(frame) == 5 and frame[1] & ~frames.FCB == frames.REQ_UD2
