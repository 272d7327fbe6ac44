"""The decoder of one block: shared by equal blocks, and built only when, and as far as, it is needed."""

from __future__ import annotations

import functools
from collections.abc import Sequence
from typing import Final

from drivers.modbus.decode import Decoder, compile_block
from drivers.modbus.field import DataType
from drivers.modbus.planner import Block
from drivers.modbus.polling.columns import Coded, Fields, moved
from drivers.modbus.polling.lanes import build_lanes
from drivers.modbus.polling.table_decode import build_table
from drivers.modbus.wire.pdu import Table
from gateway.core.point import Value
from gateway.core.quality import GOOD, Quality

TABLE_DECODES: Final = 1000
"""After this many responses, the table has cost about as much extra time as generating code takes."""


class BlockDecoder:
    """Decodes a block from a table at first, and with generated code once that pays off or is required."""

    def __init__(self, codings: Sequence[Coded], offsets: Sequence[int], table: Table, count: int) -> None:
        """`offsets` are the fields' addresses relative to the start of the block."""
        self._codings: Final = codings
        self._offsets: Final = offsets
        self._table: Final = table
        self._count: Final = count
        self._good_values = None if table.has_bits else build_table(codings, offsets, count)
        self._decodes_left = TABLE_DECODES
        self.generated: Decoder | None = None  # once it exists, callers can use it directly
        self.singles: Final = tuple(  # positions of unscaled float32 values
            position
            for position, coded in enumerate(codings)
            if coded.field.type is DataType.FLOAT32 and coded.field.scale is None
        )
        self.lanes: Final = build_lanes([coded.field for coded in codings], starts=offsets)

    def decode(self, data: bytes) -> tuple[tuple[Value, ...], Quality | tuple[Quality, ...]]:
        """Decode a response; see `Decoder`."""
        if self._good_values is not None and self._decodes_left > 0:
            self._decodes_left -= 1
            values = self._good_values(data)
            if values is not None:
                return values, GOOD
        if self.generated is None:
            fields = [moved(coded.field, at) for coded, at in zip(self._codings, self._offsets, strict=True)]
            self.generated = compile_block(fields, table=self._table, start=0, count=self._count)
            self._good_values = None
        return self.generated(data)


_shared_decoder: Final = functools.lru_cache(maxsize=1024)(BlockDecoder)


def block_decoder(fields: Fields, block: Block) -> BlockDecoder:
    """Return the decoder for a block of a scan. Blocks that differ only in their address share one."""
    codings, firsts, start = fields.codings, fields.firsts, block.start
    return _shared_decoder(
        tuple([codings[column] for column in block.columns]),
        tuple([firsts[column] - start for column in block.columns]),
        block.table,
        block.count,
    )
