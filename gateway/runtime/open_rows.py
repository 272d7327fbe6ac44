"""Lists the row of a long scan as lost if the gateway crashes before the scan ends.

The row is assembled in memory. A resume position names each rule that has such a row.
"""

from __future__ import annotations

import asyncio
from typing import Final

from gateway.core.health.accounting import DropReason
from gateway.core.pair.duty import Output, OutputGate
from gateway.pipeline.delivery.ledger import Ledger
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.journal.journal import Journal

_PREFIX: Final = "@row "


class OpenRows:
    """Saves which streams have an unfinished row. Scans that follow each other at once need no write."""

    def __init__(self, journal: Journal, hub: Hub, ledger: Ledger, gate: OutputGate) -> None:
        self._journal: Final = journal
        self._rows: Final = hub.unfinished_rows
        self._ledger: Final = ledger
        self._gate: Final = gate
        positions = journal.positions.items()
        self._saved = {
            key.removeprefix(_PREFIX) for key, data in positions if data and key.startswith(_PREFIX)
        }
        self._lost = set(self._saved)  # they stay saved until the list of losses is
        self._is_listed = self._is_due = False
        self._rows.on_change = self._save_soon

    def each_second(self) -> None:
        """List the rows that the previous run has lost."""
        if not self._is_listed:
            self._is_listed = True
            for stream in sorted(self._lost):
                self._ledger.counts(stream).drop(DropReason.INTERRUPTED, 0)
        elif self._lost and self._ledger.losses.is_saved:
            self._lost.clear()
            self.save()

    def _save_soon(self) -> None:
        if not self._is_due:  # after the row, which is not in the journal yet
            self._is_due = True
            asyncio.get_running_loop().call_soon(self.save)

    def save(self) -> None:
        """Save the changes."""
        streams = self._lost.union(self._rows.streams.values() if self._gate.allows(Output.PUBLISH) else ())
        changes = {_PREFIX + stream: b"1" * (stream in streams) for stream in sorted(streams ^ self._saved)}
        self._saved, self._is_due = streams, False
        if changes:
            self._journal.append_positions(changes)
