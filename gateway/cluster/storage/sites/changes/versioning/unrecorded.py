"""Finds the additions to a sum that were overwritten under another origin before they were recorded.

A backup may hold such an addition, and a restore records it under its own origin. So it needs that origin now
too, or it would count twice. Writers save these additions themselves (`Overwritten`), but a direct writer
does not, and the others miss a marker that is stored while their write is in flight.
"""

from __future__ import annotations

from typing import Final

from gateway.cluster.origin_markers import Overwritten
from gateway.cluster.storage.copy import StoreCopy
from gateway.cluster.storage.entries import DETAILS
from gateway.cluster.storage.sites.changes.records import RECORDS, Content
from gateway.cluster.storage.sites.changes.rules import KeyRules
from gateway.cluster.storage.sites.changes.versioning.origins import Origins
from gateway.cluster.wire.watch import Update


class UnrecordedAdditions:
    """The last write of each origin to each sum since its record, as far as the store retains them."""

    def __init__(self, copy: StoreCopy, origins: Origins, rules: KeyRules) -> None:
        self._copy: Final = copy
        self._origins: Final = origins
        self._rules: Final = rules
        self._writes: Final[dict[bytes, list[Overwritten]]] = {}
        self._position = (0, 0)  # the copy's `loads`, and the revision up to which its changes were read

    def overwritten(self, key: bytes) -> list[Overwritten]:
        """Return the writes to a key that one of another origin has replaced, oldest first."""
        copy, (loads, revision) = self._copy, self._position
        if loads != copy.loads or revision + 1 < copy.oldest:
            self._writes.clear()
            revision = copy.oldest - 1
        for update in copy.updates_after(revision) or ():
            self._read(update)
        self._position = copy.loads, copy.revision
        return [write for write in self._writes.get(key, [])[:-1] if write.content.value is not None]

    def _read(self, update: Update) -> None:
        items = {change.key: change.item for change in update.changes}
        for key, item in items.items():
            if key.startswith(RECORDS):
                self._writes.pop(key[len(RECORDS) :], None)
            elif RECORDS + key not in items and self._is_sum(key):
                writes, details = self._writes.setdefault(key, []), items.get(DETAILS + key)
                if writes and self._origins.at(writes[-1].revision) == self._origins.at(update.revision):
                    writes.pop()
                content = Content(item.value, details.value if details else b"") if item else Content()
                writes.append(Overwritten(key, content, update.revision, 0))

    def _is_sum(self, key: bytes) -> bool:
        rule = None if key.startswith(b"\0") else self._rules.replicated_rule(key)
        return rule is not None and rule.both_changed == "sum"
