"""Where the fleet server keeps its registry, its roll-outs and its audit."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Protocol

RECORDS_A_WRITE: Final = 100
BYTES_A_WRITE: Final = 1_000_000  # a cluster takes no more in one transaction


class RecordStore(Protocol):
    """The fleet's part of the store of the gateway or cluster. Keys are relative to that part."""

    async def load(self, prefix: str) -> Mapping[str, bytes]:
        """All records whose keys begin so. Raises `GatewayError`."""
        ...

    async def write(self, records: Mapping[str, bytes | None]) -> None:
        """One `next_write`: all or none, durable when it returns. None removes one. Raises `GatewayError`."""
        ...


class HeldRecords(RecordStore, Protocol):
    """Records that one server at a time works with."""

    @property
    def is_held(self) -> bool:
        """Whether it is certain that no other server has taken over."""
        ...


def next_write(waiting: Mapping[str, bytes | None]) -> dict[str, bytes | None]:
    """The first of these records, as many as one write takes."""
    records: dict[str, bytes | None] = {}
    size_bytes = 0
    for key, data in waiting.items():
        size_bytes += len(data or b"")
        if len(records) == RECORDS_A_WRITE or (records and size_bytes > BYTES_A_WRITE):
            break
        records[key] = data
    return records
