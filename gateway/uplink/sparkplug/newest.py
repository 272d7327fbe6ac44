"""Which records are old news to a host: `is_historical` says that they do not change what is true now."""

from __future__ import annotations

from gateway.pipeline.flow.outbox import Entry, Outbox, Position

_NEVER: Position = (0, 0)


class NewestPublished:
    """Remembers how new is what was said: by births, which say everything, and by live records that overtook.

    That a record comes from the journal alone does not make it old: it may be the last change there was.
    """

    def __init__(self) -> None:
        self._births: dict[str, Position] = {}  # by device
        self._overtaking: dict[Outbox, Position] = {}
        self.owes_births = False  # something was called old that may not have been: births say what is true

    def clear(self) -> None:
        """All births are said anew."""
        self._births.clear()
        self._overtaking.clear()
        self.owes_births = False

    def born(self, device: str, position: Position) -> None:
        """A birth of the device says all there is up to `position`."""
        self._births[device] = position

    def is_historical(self, entry: Entry) -> bool:
        """Whether something newer of its points was said before it."""
        if entry.position <= self._births.get(entry.batch.layout.device, _NEVER):
            return True
        if not entry.is_historical:
            if entry.outbox.is_behind:
                self._overtaking[entry.outbox] = entry.position
            return False
        if entry.position < self._overtaking.get(entry.outbox, _NEVER):
            self.owes_births = True  # what overtook it need not have had all of its points
            return True
        return False
