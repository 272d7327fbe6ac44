"""The read requests for a list of variables, which are split when the controller rejects an address."""

from __future__ import annotations

import math
import struct
from collections.abc import Sequence
from itertools import groupby
from typing import Final, NamedTuple

from drivers.slmp.client import Client
from drivers.slmp.variable import BOOL, CODES, Variable
from drivers.slmp.wire.devices import Series
from drivers.slmp.wire.end_codes import Cause, EndCodeError
from drivers.slmp.wire.frames import WORDS_MAX
from gateway.kit import driver as kit
from gateway.kit.driver import Reading, quality

GAP_WORDS_MAX: Final = 256  # a longer gap costs a slow line more than another request does
RETRY_NS: Final = 10_000_000_000  # before a missing or forbidden address is requested again
_QUALITIES: Final = {Cause.ADDRESS: quality.NO_SUCH_ADDRESS, Cause.SETTINGS: quality.CONFIG_FAULT}


class Member(NamedTuple):
    """A variable in a block."""

    column: int
    variable: Variable
    first_bit: int  # in the device's memory
    words: range


class _Numbers:
    """Numbers of a block that do not overlap, so that one call unpacks them."""

    def __init__(self, first_word: int) -> None:
        self.members: Final[list[Member]] = []
        self._codes: Final[list[str]] = []
        self._end = first_word

    def add(self, member: Member) -> bool:
        if member.words.start < self._end:
            return False
        self._codes.append("xx" * (member.words.start - self._end) + CODES[member.variable.type.name])
        self._end = member.words.stop
        self.members.append(member)
        return True

    def compile(self) -> struct.Struct:
        runs = groupby("".join(self._codes))  # "960h" unpacks faster than 960 times "h"
        return struct.Struct("<" + "".join(f"{len(list(run))}{code}" for code, run in runs))


class Block:
    """The variables of one request, in the order of their addresses."""

    def __init__(self, members: Sequence[Member]) -> None:
        self.members: Final = members
        self.device: Final = members[0].variable.at.device
        self.words: Final = range(members[0].words.start, max(member.words.stop for member in members))
        self.data: bytes | None = None  # of the last response
        self.error: EndCodeError | None = None  # instead of it
        self.retry_at_ns = 0
        integers, reals = _Numbers(self.words.start), _Numbers(self.words.start)
        bits: list[Member] = []
        self._others: Final[list[Member]] = []
        for member in members:
            at, (name, length) = member.variable.at, member.variable.type
            is_number = name in CODES and name != "LREAL" and not length and not at.digits
            if member.variable.type == BOOL:
                bits.append(member)
            elif not (is_number and (reals if name == "REAL" else integers).add(member)):
                self._others.append(member)
        self._integers, self._reals = integers.compile(), reals.compile()
        self._bits: Final = [divmod(member.first_bit - 16 * self.words.start, 8) for member in bits]
        self._decoded: Final = [*integers.members, *reals.members, *bits, *self._others]
        self.columns: Final = [member.column for member in self._decoded]

    def data_of(self, member: Member, data: bytes) -> bytes:
        """Return a variable's part of a response."""
        return member.variable.data_in(data, member.first_bit - 16 * self.words.start)

    def decode(self, data: bytes) -> Reading:
        """Return the values in a response."""
        values: list[kit.Value] = []
        rest, reason = self._decoded, ""
        if math.isfinite(sum(reals := self._reals.unpack_from(data))):
            values += self._integers.unpack_from(data)
            values += kit.shortest_singles(reals) if reals else ()
            values += [data[byte] >> bit & 1 == 1 for byte, bit in self._bits]
            rest = self._others
        for member in rest:
            try:
                values.append(member.variable.decode(self.data_of(member, data)))
            except ValueError as error:
                values.append(None)
                reason = reason or f"{member.variable.at}: {error}"
        if not reason:
            return Reading(columns=self.columns, values=tuple(values))
        qualities = tuple(
            quality.BAD | quality.INVALID if value is None else quality.GOOD for value in values
        )
        return Reading(columns=self.columns, values=tuple(values), quality=qualities, reason=reason)

    def rejection(self, error: EndCodeError) -> Reading:
        """Return the bad values for a rejected request."""
        return Reading(
            columns=self.columns,
            values=(None,) * len(self.columns),
            quality=quality.BAD | _QUALITIES.get(error.cause, quality.DEVICE_FAILURE),
            reason=f"{self.members[0].variable.at}: {error}",
        )


def plan_blocks(variables: Sequence[Variable], series: Series) -> list[Block]:
    """Group neighbouring variables into requests. No variable is split between two."""
    members = [
        Member(column, variable, variable.bits(series).start, variable.words(series))
        for column, variable in enumerate(variables)
    ]
    members.sort(key=lambda member: (member.variable.at.device.name, member.first_bit, member.words.stop))
    groups: list[list[Member]] = []
    end = 0
    for member in members:
        if (
            groups
            and member.variable.at.device == groups[-1][0].variable.at.device
            and member.words.start <= end + GAP_WORDS_MAX
            and member.words.stop <= groups[-1][0].words.start + WORDS_MAX
        ):
            groups[-1].append(member)
            end = max(end, member.words.stop)
        else:
            groups.append([member])
            end = member.words.stop
    return [Block(group) for group in groups]


class Scan:
    """The blocks of some variables on one connection.

    A block with a rejected address is halved until the missing variables are alone. When one of them can be
    read again, the original blocks return.
    """

    def __init__(self, variables: Sequence[Variable], series: Series, clock: kit.Clock) -> None:
        self.blocks = plan_blocks(variables, series)
        self._planned: Final = self.blocks
        self._clock: Final = clock
        self._has_recovered = False

    async def read(self, client: Client, take: kit.OnReading) -> None:
        """Read all variables, and call `take` for each response. Raises `LinkError`."""
        blocks, self._has_recovered = self._planned if self._has_recovered else self.blocks, False
        self.blocks = [part for block in blocks for part in await self._read(client, block, take)]
        for block in self.blocks:
            if block.error is not None:
                take(block.rejection(block.error))

    def last_bytes(self, column: int) -> bytes | None:
        """Return a variable's data in the last response, or None if it was not read."""
        block, member = next((b, m) for b in self.blocks for m in b.members if m.column == column)
        return None if block.data is None else block.data_of(member, block.data)

    async def _read(self, client: Client, block: Block, take: kit.OnReading) -> list[Block]:
        """Read a block, and return it or the parts that replace it."""
        if block.error is not None and self._clock.monotonic_ns() < block.retry_at_ns:
            return [block]
        was_missing = block.error is not None and block.error.cause is Cause.ADDRESS
        try:
            block.data, block.error = await client.read(block.device, block.words), None
        except EndCodeError as error:
            block.data, block.error = None, None
            if error.cause is Cause.ADDRESS and len(block.members) > 1 and await _has_start(client, block):
                middle = len(block.members) // 2
                halves = Block(block.members[:middle]), Block(block.members[middle:])
                self._has_recovered |= was_missing
                return [part for half in halves for part in await self._read(client, half, take)]
            block.error = error
            block.retry_at_ns = self._clock.monotonic_ns() + RETRY_NS if error.cause in _QUALITIES else 0
        else:
            self._has_recovered |= was_missing
            take(block.decode(block.data))
        return [block]


async def _has_start(client: Client, block: Block) -> bool:
    """Return whether the block's first word exists. A device has no holes, so otherwise none does."""
    try:
        await client.read(block.device, block.words[:1])
    except EndCodeError as error:
        return error.cause is not Cause.ADDRESS
    return True
