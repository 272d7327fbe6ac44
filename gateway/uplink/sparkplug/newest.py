"""Decides which records get the `is_historical` flag, so that a host does not take them as current."""

from __future__ import annotations

from gateway.pipeline.flow.outboxes.outbox import DeliveryEntry, Position
from gateway.pipeline.flow.outboxes.outbox_entry import EntrySource

_NEVER: Position = (0, 0)


class NewestPublished:
    """Tracks the newest journal positions published by births and by live records that overtook the backlog.

    A record from the backlog is not necessarily historical: it may hold the latest change.
    """

    def __init__(self) -> None:
        self._births: dict[str, Position] = {}  # by device
        self._overtaking: dict[EntrySource, Position] = {}
        # a current value may have been flagged historical; a rebirth corrects that
        self.needs_rebirth = False

    def clear(self) -> None:
        """Reset the state before all births are republished."""
        self._births.clear()
        self._overtaking.clear()
        self.needs_rebirth = False

    def record_birth(self, device: str, position: Position) -> None:
        """Record that a device's DBIRTH reflects all records up to `position`."""
        self._births[device] = position

    def is_historical(self, entry: DeliveryEntry) -> bool:
        """Return whether newer values of the record's points have already been published."""
        if entry.position <= self._births.get(entry.batch.layout.device, _NEVER):
            return True
        if not entry.is_historical:
            if entry.outbox.has_backlog:
                self._overtaking[entry.outbox] = entry.position
            return False
        if entry.position < self._overtaking.get(entry.outbox, _NEVER):
            self.needs_rebirth = True  # the newer record may not have included all of its points
            return True
        return False
