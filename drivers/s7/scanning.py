"""The read requests for one layout, which are split and regrouped when the controller rejects addresses."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from drivers.s7.blocks import Block, group_blocks, plan_blocks
from drivers.s7.client import S7Client
from drivers.s7.errors import Cause, ControllerError
from drivers.s7.variable import Variable
from gateway.core import quality as q
from gateway.core.clock import Clock
from gateway.core.point import Value

_QUALITY: Final = {
    Cause.NO_AREA: q.BAD | q.NO_SUCH_ADDRESS,
    Cause.ADDRESS: q.BAD | q.NO_SUCH_ADDRESS,
    Cause.SETTINGS: q.BAD | q.CONFIG_FAULT,
    Cause.BUSY: q.BAD | q.DEVICE_FAILURE,
    Cause.FAULT: q.BAD | q.DEVICE_FAILURE,
}


class Scan:
    """The blocks of one layout on one connection.

    A block with a rejected address is halved until the rejected variables are isolated. The readable
    variables are regrouped when a rejected one becomes readable again, and `retry_ns` after a split.
    """

    def __init__(self, variables: Sequence[Variable], bytes_max: int, *, clock: Clock, retry_ns: int) -> None:
        """Plan the blocks.

        `retry_ns` is the delay before a missing or forbidden address is requested again.
        """
        self.blocks = plan_blocks(variables, bytes_max)
        self._count: Final = len(variables)
        self._bytes_max: Final = bytes_max
        self._clock: Final = clock
        self._retry_ns: Final = retry_ns
        self._regroup_ns: int | None = None

    async def read(self, client: S7Client) -> list[Value]:
        """Return the values by column, with None for rejected or invalid ones. Raises `LinkError`."""
        if self._regroup_ns is not None and self._clock.monotonic_ns() >= self._regroup_ns:
            self._regroup()
        values: list[Value] = [None] * self._count
        blocks, index = self.blocks, 0
        while index < len(blocks):
            block, now_ns = blocks[index], self._clock.monotonic_ns()
            try:
                if now_ns >= block.retry_at_ns:
                    decoded = block.decode(await client.read(block.first, block.size))
                    if block.rejection_reason:
                        block.rejection_reason, self._regroup_ns = "", now_ns
                    for column, value in zip(block.columns, decoded, strict=True):
                        values[column] = value
            except ControllerError as error:
                if await _is_partly_readable(client, block, error):
                    blocks[index : index + 1] = block.halves()
                    self._regroup_ns = now_ns + self._retry_ns
                    continue
                self._mark_rejected(block, error, now_ns)
            index += 1
        return values

    def _mark_rejected(self, block: Block, error: ControllerError, now_ns: int) -> None:
        has_advice = error.is_address and block.first.db
        advice = "; check that the data block is long enough and not optimized" if has_advice else ""
        block.rejection_reason = f"{block.first}: {error}{advice}"
        block.rejected_quality = _QUALITY[error.cause]
        if error.cause not in {Cause.BUSY, Cause.FAULT}:
            block.retry_at_ns = now_ns + self._retry_ns

    def _regroup(self) -> None:
        readable = [member for block in self.blocks if not block.rejection_reason for member in block.members]
        blocks = [
            *group_blocks(readable, self._bytes_max),
            *[block for block in self.blocks if block.rejection_reason],
        ]
        self.blocks, self._regroup_ns = sorted(blocks, key=lambda block: block.first), None


async def _is_partly_readable(client: S7Client, block: Block, error: ControllerError) -> bool:
    """Return whether halving a rejected block can help. It cannot if the whole data block is missing."""
    if not error.is_address or len(block.members) == 1:
        return False
    if error.cause is Cause.NO_AREA and block.first.db:
        try:
            await client.read(block.first, 1)
        except ControllerError as first:
            return first.cause is not Cause.NO_AREA
    return True
