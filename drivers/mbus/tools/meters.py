"""Simulated meters on one bus, which respond to the bytes of a master."""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections.abc import Iterable
from datetime import datetime
from functools import cache, reduce
from itertools import zip_longest
from operator import and_
from typing import Final

from drivers.mbus.wire import frames
from drivers.mbus.wire.codes import FUNCTIONS, NAME, QUALIFIERS, QUANTITIES, Kind, kind_and_unit, meaning_of
from drivers.mbus.wire.telegram import CI_VARIABLE, MORE_RECORDS
from gateway.kit import driver as kit

_RECORD_BYTES_MAX: Final = 234
_ANY_ADDRESS: Final = 0xFE
_IDENTITY: Final = "2D4D01"  # fills up a number: the manufacturer SIM and version 1
_NUMBER_BYTES: Final = 6


def _chained(codes: list[int]) -> bytes:
    return bytes([0x80 | code for code in codes[:-1]] + codes[-1:])


@cache
def _header(name: str) -> tuple[bytes, bytes]:
    """Return the DIB without its data field, and the VIB. Raises `ConfigError` for unknown meanings."""
    parts = NAME.fullmatch(name)
    assert parts is not None  # the tag's model has checked it
    quantity = QUANTITIES.get(parts["quantity"])
    if quantity is None or not quantity.factors or parts["vendor"] or parts["text"]:
        raise kit.ConfigError(
            f"found the record {name}, expected one of the standard, which can be simulated"
        )
    codes = [min(quantity.factors, key=lambda code: abs(math.log(quantity.factors[code] * 1000)))]
    words = parts["qualifiers"] + "-"
    while words != "-":
        fitting = [item for item in QUALIFIERS.items() if words.startswith(f"-{item[1]}-")]
        code, word = max(fitting, key=lambda item: len(item[1]))
        codes, words = [*codes, code], words[1 + len(word) :]
    storage, tariff, subunit = (int(parts[key] or 0) for key in ("storage", "tariff", "subunit"))
    dib = [(storage & 1) << 6 | FUNCTIONS.index(parts["function"] or "") << 4]
    storage >>= 1
    while storage or tariff or subunit:
        dib.append((subunit & 1) << 6 | (tariff & 3) << 4 | storage & 0x0F)
        storage, tariff, subunit = storage >> 4, tariff >> 2, subunit >> 1
    vib = [byte & 0x7F for code in codes for byte in code.to_bytes(1 + (code > 0xFF), "big")]
    return _chained(dib), _chained(vib)


def resolution(name: str) -> float:
    """Return the smallest step of a simulated record."""
    meaning = meaning_of(*_header(name), b"", False)
    return meaning.numerator / meaning.denominator


def encode_record(name: str, value: kit.Value) -> bytes:
    """Return a record with this meaning. A value that does not fit gives one without data."""
    (dib, vib), kind = _header(name), kind_and_unit(name)[0]
    try:
        if kind is Kind.TEXT:
            text = str(value).encode("latin-1")[:32]
            field, data = 13, bytes((len(text),)) + text[::-1]
        elif kind is Kind.DATE:
            at = datetime.fromisoformat(str(value))
            day = bytes((at.year % 100 << 5 & 0xFF | at.day, at.year % 100 >> 3 << 4 | at.month))
            field, data = (2, day) if name.startswith("date") else (4, bytes((at.minute, at.hour)) + day)
        else:
            number = round(float(str(value)) / resolution(name))
            field, data = 6, number.to_bytes(_NUMBER_BYTES, "little", signed=True)
    except (ValueError, OverflowError):
        field, data = 0, b""
    return bytes((dib[0] | field,)) + dib[1:] + vib + data


class SimulatedMeter:
    """A meter with encoded `records`. It sends as many telegrams as they need."""

    def __init__(self, number: str, address: int = 0, medium: int = 0x04) -> None:
        self.secondary = frames.secondary_address(number + f"{_IDENTITY}{medium:02X}"[len(number) - 8 :])
        self.address = address
        self.status = 0
        self.records: dict[str, bytes] = {}
        self.readouts = 0
        self._is_selected = False
        self._index = -1  # of the last telegram
        self._fcb: int | None = None

    def respond(self, control: int, address: int, data: bytes) -> bytes:
        """Return the response to a request, which is empty if it is for another meter."""
        if address == frames.SELECTED and data[:1] == bytes((frames.CI_SELECT,)) and len(data) == 9:
            wanted, own = data[1:].hex(), self.secondary.hex()
            self._is_selected = all(digit in {"f", mine} for digit, mine in zip(wanted, own, strict=True))
            self._index, self._fcb = -1, None
            return frames.ACK if self._is_selected else b""
        if not (self._is_selected if address == frames.SELECTED else address in {self.address, _ANY_ADDRESS}):
            return b""
        if control & ~frames.FCB != frames.REQ_UD2:
            self._is_selected &= (control, address) != (frames.SND_NKE, frames.SELECTED)
            self._index, self._fcb = -1, None
            return frames.ACK
        telegrams = self.telegrams()
        if control & frames.FCB != self._fcb:
            self._index, self._fcb = self._index + 1, control & frames.FCB
        index = self._index % len(telegrams)
        self.readouts += index == 0
        header = bytes((CI_VARIABLE, *self.secondary, self.readouts & 0xFF, self.status, 0, 0))
        return frames.long_frame(frames.RSP_UD, self.address, header + telegrams[index])

    def telegrams(self) -> list[bytes]:
        """Return the records of each telegram."""
        telegrams = [b""]
        for record in self.records.values():
            if len(telegrams[-1]) + len(record) >= _RECORD_BYTES_MAX:
                telegrams[-1] += bytes((MORE_RECORDS,))
                telegrams.append(b"")
            telegrams[-1] += record
        return telegrams


class SimulatedBus:
    """Meters behind a transparent level converter."""

    def __init__(self, meters: Iterable[SimulatedMeter] = ()) -> None:
        self.meters: Final = list(meters)
        self.requests = 0
        self.writers: Final[set[asyncio.StreamWriter]] = set()

    def respond(self, frame: bytes) -> bytes:
        """Return what the master receives. When several meters send, a 0 of any of them wins."""
        if len(frame) == 5 and frame == frames.short_frame(frame[1], frame[2]):
            body = frame[1:3]
        elif not (body := frames.frame_body(frame) or b""):
            return b""
        self.requests += 1
        responses = [data for meter in self.meters if (data := meter.respond(body[0], body[1], body[2:]))]
        return bytes(reduce(and_, column) for column in zip_longest(*responses, fillvalue=0xFF))

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one connection."""
        self.writers.add(writer)
        with contextlib.closing(writer), contextlib.suppress(ConnectionError, asyncio.IncompleteReadError):
            while frame := await reader.read(1):
                if frame in b"\x10\x68":
                    frame += await reader.readexactly(4)
                    frame += await reader.readexactly(frame[1] + 1 if frame[0] == 0x68 else 0)
                    await self.send(writer, self.respond(frame))
        self.writers.discard(writer)

    async def send(self, writer: asyncio.StreamWriter, response: bytes) -> None:
        """Send a response, which may be empty."""
        writer.write(response)
