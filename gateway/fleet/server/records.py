"""Where the fleet server keeps its registry, its roll-outs and its audit."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol


class RecordStore(Protocol):
    """The fleet's part of the store of the gateway or cluster. Keys are relative to that part."""

    async def load(self, prefix: str) -> Mapping[str, bytes]:
        """All records whose keys begin so. Raises `GatewayError`."""
        ...

    async def write(self, records: Mapping[str, bytes | None]) -> None:
        """At most 100, all or none, durable when it returns. None removes one. Raises `GatewayError`."""
        ...


class HeldRecords(RecordStore, Protocol):
    """Records that one server at a time works with."""

    @property
    def is_held(self) -> bool:
        """Whether it is certain that no other server has taken over."""
        ...
