"""The storage interface for the fleet server's registry, roll-outs and audit log."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, Protocol

RECORDS_PER_WRITE: Final = 100
BYTES_PER_WRITE: Final = 1_000_000  # the size limit of one cluster transaction


class RecordStore(Protocol):
    """The fleet's part of the gateway's or the cluster's store. Keys are relative to that part."""

    async def load(self, prefix: str) -> Mapping[str, bytes]:
        """Return all records whose key starts with `prefix`. Raises `GatewayError`."""
        ...

    async def write(self, records: Mapping[str, bytes | None]) -> None:
        """Write one batch from `next_batch`, atomically and durably.

        None deletes a record. Raises `GatewayError`.
        """
        ...


class ExclusiveRecordStore(RecordStore, Protocol):
    """A record store that only one server uses at a time."""

    @property
    def is_owner(self) -> bool:
        """Whether it is certain that no other server has taken over."""
        ...


def next_batch(waiting: Mapping[str, bytes | None]) -> dict[str, bytes | None]:
    """Return the first records of `waiting`, as many as fit into one write."""
    records: dict[str, bytes | None] = {}
    size_bytes = 0
    for key, data in waiting.items():
        size_bytes += len(data or b"")
        if len(records) == RECORDS_PER_WRITE or (records and size_bytes > BYTES_PER_WRITE):
            break
        records[key] = data
    return records
