"""The entries of meters as a shared table of a redundant pair."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final

import msgspec

from gateway.api.ports import Ports
from gateway.core.meter_entries import MeterEntry
from gateway.core.pair.shared_state import Absence, Entries, Replacement, SharedTable
from gateway.pipeline.status.entry_book import EntryBook
from gateway.pipeline.status.history import HistoryService

_decode: Final = msgspec.json.Decoder(MeterEntry | None).decode


class SharedEntries:
    """A `TableOwner`. A withdrawn entry is `null`, so a gateway that has lost its file withdraws none."""

    def __init__(self, history: HistoryService) -> None:
        self._history: Final = history

    async def shared_entries(self) -> Entries:
        """Return the entries by id."""
        return Entries(await self._history.with_entries(_encoded), Absence.MISSING)

    async def merge_entries(self, changes: Mapping[str, Replacement]) -> Collection[str]:
        """Store the partner's changes to entries that have not changed here."""

        def merge(book: EntryBook) -> list[str]:
            current = _encoded(book)
            accepted = {key: new for key, (old, new) in changes.items() if current.get(key) == old}
            book.change({key: _decode(new or b"null") for key, new in accepted.items()})
            return list(accepted)

        return await self._history.with_entries(merge)

    async def describe_conflict(self, _key: str, _value: bytes | None) -> str:
        """As `SharedTable.on_conflict`. No copy is kept, because both would apply."""
        return "check the entries on the Consumption page"


def _encoded(book: EntryBook) -> dict[str, bytes]:
    return {key: msgspec.json.encode(entry) for key, entry in book.stored().items()}


def tables(ports: Ports) -> Iterator[SharedTable]:
    """As `Feature.shared_tables`."""
    entries = SharedEntries(ports.host(HistoryService))
    yield SharedTable("meter entries", entries, on_conflict=entries.describe_conflict)
