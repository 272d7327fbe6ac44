"""Finds the SunSpec marker in a device's holding registers, and follows the chain of models after it."""

from __future__ import annotations

import struct
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Final, NamedTuple, TypeAlias

from drivers.modbus.browse.ranges import Cause, Failure
from drivers.modbus.sunspec.definitions import Group
from drivers.modbus.wire.pdu import ADDRESS_COUNT
from gateway.core.errors import ConfigError, LinkError

BASES: Final = (40000, 0, 50000)
MARKER: Final = (0x5375, 0x6E53)  # "SunS"
HEADER: Final = 2  # registers: the model's identifier and length
# Limit (Configuration): Models in the chain of a SunSpec device.
# Beyond: Discovery fails.
MODELS_MAX: Final = 256
_END: Final = 0xFFFF
_VENDOR_IDS: Final = range(64000, _END)
_SEARCH_BEYOND: Final = 500  # registers after the end of the chain in which a skipped model is looked for
_SIZE_MIN: Final = 16  # a shorter read is not rejected for its size

Read: TypeAlias = Callable[[int, int], Awaitable[bytes | Failure]]
"""`await read(start, count)` reads holding registers with one request."""


class ModelHeader(NamedTuple):
    """The position of a model in the chain."""

    id: int
    start: int  # the address of the identifier
    length: int  # without the header

    @property
    def end(self) -> int:
        """The first address after the model."""
        return self.start + HEADER + self.length

    def __str__(self) -> str:
        return f"model {self.id} at hr:{self.start}"


def _is_header(words: Sequence[int], definitions: Mapping[int, Group]) -> bool:
    """Return whether these are the identifier of a known model and a length that it can have."""
    return (
        len(words) == HEADER and words[0] in definitions and definitions[words[0]].can_have(HEADER + words[1])
    )


class ChainReader:
    """Reads one device. Its methods raise `LinkError` if the device stops responding."""

    def __init__(self, read: Read, size_max: int) -> None:
        self._read: Final = read
        self.size_max = size_max  # reduced if the device accepts only shorter requests

    async def find_base(self) -> int:
        """Return the address of the marker. Raises `ConfigError` if the device has none."""
        results = []
        for base in BASES:  # some devices do not respond to an unknown address
            result = await self._read(base, len(MARKER))
            if result == struct.pack(">HH", *MARKER):
                return base
            results.append(result)
        reasons = [result.reason if isinstance(result, Failure) else "other data" for result in results]
        if all(isinstance(result, Failure) and result.cause is not Cause.ADDRESS for result in results):
            raise LinkError(f"{reasons[0]}: check the unit ID")
        tried = "; ".join(f"hr:{base}: {reason}" for base, reason in zip(BASES, reasons, strict=True))
        raise ConfigError(
            f"found no SunSpec marker ({tried}): check the unit ID, and that SunSpec is turned on"
        )

    async def headers(
        self, base: int, definitions: Mapping[int, Group], remark: Callable[[str], None]
    ) -> list[ModelHeader]:
        """Return the models in order. Raises `ConfigError` if the chain is invalid."""
        headers: list[ModelHeader] = []
        start = base + len(MARKER)
        while True:
            words = await self._header_at(start)
            if words is None or words[0] == 0:
                remark(f"the chain stops at hr:{start} without an end marker, so models may be missing")
                return headers
            if words[0] == _END:
                if words[1]:  # 0xFFFF is also the value "not implemented" within a model
                    remark(f"the end marker at hr:{start} has length {words[1]}, so models may be missing")
                return headers
            header = ModelHeader(words[0], start, words[1])
            if header.end > ADDRESS_COUNT:
                reason = f"found {header} with length {header.length}, expected it to end by hr:65535"
                if len(headers) <= 1:  # only the common model precedes it
                    raise ConfigError(reason)
                remark(f"the chain stops without an end marker, so models may be missing: {reason}")
                return headers
            if len(headers) == MODELS_MAX:
                raise ConfigError(f"found more than {MODELS_MAX} models, expected an end marker")
            headers.append(header)
            start = await self._next_start(header, definitions, remark)

    async def _next_start(
        self, header: ModelHeader, definitions: Mapping[int, Group], remark: Callable[[str], None]
    ) -> int:
        """Return the address after a model. If its length is wrong, also try that of its definition."""
        model = definitions.get(header.id)
        if model is None or model.can_have(HEADER + header.length):
            return header.end
        problem = f"{header} has the wrong length {header.length}"
        for start in sorted({header.end, header.end if model.groups else header.start + model.size}):
            words = await self._header_at(start)
            if words and _is_header(words, definitions):
                remark(f"{problem}; the chain continues with model {words[0]} at hr:{start}")
                return start
        remark(f"{problem}, so later models may be missing")
        return header.end

    async def skipped_model(
        self, headers: Sequence[ModelHeader], definitions: Mapping[int, Group]
    ) -> ModelHeader | None:
        """Return the first model that the chain misses because of a length that is wrong but possible.

        Vendor models and repeating ones have no fixed length. Call this last, because it reads beyond the
        chain, to which a device may not respond.
        """
        first = next((h for h in headers if h.id not in definitions or definitions[h.id].groups), None)
        if first is None:
            return None
        stop = headers[-1].end + HEADER
        words = await self._readable(first.start, stop)
        if first.start + len(words) == stop:
            words += await self._readable(stop, stop + _SEARCH_BEYOND)
        starts = {header.start for header in headers}
        for offset in range(len(words) - HEADER):
            header = ModelHeader(words[offset], first.start + offset, words[offset + 1])
            if header.start not in starts and _is_header(words[offset : offset + HEADER], definitions):
                following = words[header.end - first.start :][:HEADER]
                is_vendor_model = bool(following) and following[0] in _VENDOR_IDS
                if following == [_END, 0] or is_vendor_model or _is_header(following, definitions):
                    return header
        return None

    async def _readable(self, start: int, stop: int) -> list[int]:
        """Return the registers from `start`, up to `stop` or to the first one that cannot be read."""
        words: list[int] = []
        size, stop = self.size_max, min(stop, ADDRESS_COUNT)
        while (count := min(size, stop - start - len(words))) > 0:
            result = await self._read(start + len(words), count)
            if not isinstance(result, Failure):
                words += struct.unpack(f">{count}H", result)
            elif result.cause is Cause.ADDRESS:
                size = count // 2
            else:
                break
        return words

    async def _header_at(self, start: int) -> tuple[int, ...] | None:
        return await self._request(start, HEADER) if start + HEADER <= ADDRESS_COUNT else None

    async def registers(self, header: ModelHeader) -> list[int] | None:
        """Return a model's registers, including its header, or None if the device rejects some of them."""
        words, size = [header.id, header.length], self.size_max
        while remaining := HEADER + header.length - len(words):
            start, count = header.start + len(words), min(size, remaining)
            part = await self._request(start, count)
            if part is None and 1 < count < remaining:  # the request may have ended within a 32-bit value
                part = await self._request(start, count - 1)
            if part is not None:
                words += part
            elif count > _SIZE_MIN:
                size = max(count // 2, _SIZE_MIN)
            else:
                return None
        self.size_max = size
        return words

    async def _request(self, start: int, count: int) -> tuple[int, ...] | None:
        result = await self._read(start, count)
        if isinstance(result, Failure) and result.cause is not Cause.ADDRESS:
            result = await self._read(start, count)
        if not isinstance(result, Failure):
            return struct.unpack(f">{count}H", result)
        if result.cause is Cause.ADDRESS:
            return None
        raise LinkError(f"hr:{start}: {result.reason}")
