"""Reads a range of addresses that may have holes, in as few requests as the device accepts."""

from __future__ import annotations

import enum
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple, TypeAlias

from drivers.modbus.polling.requests import Reply
from drivers.modbus.wire import pdu
from drivers.modbus.wire.client import ExceptionResponse, Lost, Mismatched, Response, TimedOut
from gateway.core.clock import Clock

EXPLORE_NS: Final = 1_500_000_000  # time that one `read` spends on finding holes; the next call continues
REEXPLORE_NS: Final = 60_000_000_000  # interval at which holes are tried again
PAUSE_FACTOR: Final = 10  # after timeouts, the line is left to the other devices for this many times as long
_OF_ADDRESS: Final = frozenset({2, 3, 4})  # exception codes with which devices reject an address or a size
_OVERLAP: Final = 4  # registers that adjacent blocks share, so that a 64-bit value is within one response


class Cause(enum.Enum):
    """The reason why a read failed."""

    ADDRESS = enum.auto()  # a smaller or another range may work
    TIMEOUT = enum.auto()  # no response; some devices ignore requests for addresses that they do not have
    DEVICE = enum.auto()  # no other range will work either


class Failure(NamedTuple):
    """The result of a failed read."""

    cause: Cause
    reason: str


def read_result(reply: Reply, timeout_ns: int) -> bytes | Failure:
    """Return the data of a reply to a read request, or the reason why it has none."""
    if isinstance(reply, Response):
        return reply.data
    if isinstance(reply, ExceptionResponse):
        cause = Cause.ADDRESS if reply.code in _OF_ADDRESS else Cause.DEVICE
        return Failure(cause, pdu.describe_exception(reply.code))
    if isinstance(reply, Mismatched):
        return Failure(Cause.TIMEOUT, f"found {reply.found}, expected {reply.expected}")
    if reply is None:
        return Failure(Cause.DEVICE, "not sent: the running link is busy")
    if isinstance(reply, Lost):
        return Failure(Cause.TIMEOUT, "the connection was closed without a response")
    assert isinstance(reply, TimedOut)  # a read is never broadcast
    return Failure(Cause.TIMEOUT, reply.describe(f"{timeout_ns / 1e9:g} s"))


class Block(NamedTuple):
    """The data of one response."""

    start: int
    size: int  # in registers or bits
    data: bytes

    @property
    def end(self) -> int:
        """The first address after the block."""
        return self.start + self.size


Read: TypeAlias = Callable[[int, int], Awaitable[bytes | Failure]]
"""Sends one request, `read(start, count)`."""


class RangeReader:
    """Reads the addresses from `start` up to `end`, and remembers which requests work."""

    def __init__(self, read: Read, start: int, end: int, *, size_max: int, clock: Clock) -> None:
        self.failures: Final[dict[int, Failure]] = {}  # by address
        self._read: Final = read
        self._start: Final = start
        self._end: Final = end
        self._size_max: Final = size_max
        self._clock: Final = clock
        self._spans: list[tuple[int, int]] = []  # (start, count) of the requests that work
        self._position = start  # everything below it has been explored
        self._restart_ns: int | None = None

    @property
    def is_exploring(self) -> bool:
        """Whether some addresses have not been tried yet."""
        return self._position < self._end

    async def read(self) -> list[Block]:
        """Return the current data. `failures` explains the addresses that no block contains."""
        if self._restart_ns is not None and self._clock.monotonic_ns() >= self._restart_ns:
            self._spans, self._position, self._restart_ns = [], self._start, None
            self.failures.clear()
        blocks: list[Block] = []
        for start, count in self._spans:
            began_ns = self._clock.monotonic_ns()
            result = await self._read(start, count)
            if isinstance(result, Failure):
                self._spans = self._spans[: len(blocks)]
                self._give_up(start, result, began_ns)
                return blocks
            blocks.append(Block(start, count, result))
        until_ns = self._clock.monotonic_ns() + EXPLORE_NS
        while self.is_exploring and self._clock.monotonic_ns() < until_ns:
            await self._explore(blocks)
        if self.failures and not self.is_exploring and self._restart_ns is None:
            self._restart_ns = self._clock.monotonic_ns() + REEXPLORE_NS
        return blocks

    def _give_up(self, start: int, failure: Failure, began_ns: int) -> None:
        """Leave the rest of the range unread, and start again after a pause."""
        now_ns = self._clock.monotonic_ns()
        self.failures.update(dict.fromkeys(range(start, self._end), failure))
        self._position, self._restart_ns = self._end, now_ns + PAUSE_FACTOR * (now_ns - began_ns)

    async def _explore(self, blocks: list[Block]) -> None:
        """Add the next block, or record the next address as a hole."""
        position, began_ns = self._position, self._clock.monotonic_ns()
        block = await self._longest(position, is_likely=position == self._start)
        if isinstance(block, Failure):
            if block.cause is Cause.ADDRESS:
                self.failures[position] = block
                self._position += 1
            else:
                self._give_up(position, block, began_ns)
            return
        if blocks and blocks[-1].end == position and blocks[-1].size > _OVERLAP:
            # The previous block ended at a size limit, not at a hole. Values may span the boundary.
            overlapping = await self._longest(position - _OVERLAP, is_likely=True)
            if isinstance(overlapping, Block) and overlapping.end > position:
                block = overlapping
        blocks.append(block)
        self._spans.append((block.start, block.size))
        self._position = block.end

    async def _longest(self, start: int, *, is_likely: bool) -> Block | Failure:
        """Return the longest readable block at `start`. With `is_likely`, try the largest request first.

        The search counts in pairs, because many meters reject a request for half of a 32-bit value.
        """
        most = min(self._size_max, self._end - start)
        if is_likely and most > 2:
            result = await self._block(start, most)
            if isinstance(result, Block) or result.cause is Cause.DEVICE:
                return result
        best = await self._block(start, min(2, most))
        if isinstance(best, Failure):
            return best if most == 1 or best.cause is Cause.DEVICE else await self._block(start, 1)
        low, high = 1, most // 2  # `low` pairs are readable, more than `high` are not
        while low < high:
            middle = (low + high + 1) // 2
            result = await self._block(start, 2 * middle)
            if isinstance(result, Block):
                best, low = result, middle
            else:
                high = middle - 1
        if best.size < most and isinstance(odd := await self._block(start, best.size + 1), Block):
            return odd
        return best

    async def _block(self, start: int, count: int) -> Block | Failure:
        result = await self._read(start, count)
        return result if isinstance(result, Failure) else Block(start, count, result)
