"""Records that can never be delivered: set aside and counted, so that they do not block what comes after."""

from __future__ import annotations

import logging
from typing import Final

from gateway.pipeline.flow.outbox import Entry
from gateway.pipeline.flow.uplink import Counters

_log = logging.getLogger("gateway.uplink")

_LOGGED_MAX: Final = 100  # distinct reasons that are logged, each once


class SetAside:
    """Counts every record, and says the first one of each kind."""

    def __init__(self, uplink: str, counters: Counters) -> None:
        self._uplink = uplink
        self._counters = counters
        self._logged: set[tuple[object, str]] = set()

    def refused(self, entry: Entry, reason: str, **where: object) -> None:
        """The far end does not take it. `where`: the rule, say; reasons differ up to their first colon."""
        if self._is_new((tuple(where.values()), reason.split(":", maxsplit=1)[0])):
            _log.error(
                "broker refuses a record for good, it is set aside; the next ones like it are only counted",
                extra={"uplink": self._uplink, **where, **_place(entry), "reason": reason},
            )

    def count(self) -> None:
        """Count a message that goes to the store of refused messages, which logs its topic."""
        self._counters.quarantined += 1

    def unsaid(self, entry: Entry, error: Exception) -> None:
        """A fault of ours: it cannot be written as its rule says."""
        if self._is_new((None, type(error).__name__)):
            _log.error(
                "a record cannot be written as its rule says, it is set aside; the next ones like it are only"
                " counted",
                extra={"uplink": self._uplink, "stream": entry.stream, **_place(entry)},
                exc_info=error,
            )

    def _is_new(self, fact: tuple[object, str]) -> bool:
        self._counters.quarantined += 1
        if fact in self._logged or len(self._logged) >= _LOGGED_MAX:
            return False
        self._logged.add(fact)
        return True


def _place(entry: Entry) -> dict[str, str]:
    epoch, seq = entry.position
    return {"device": entry.batch.layout.device, "position": f"{epoch}/{seq}"}
