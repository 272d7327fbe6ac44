"""Remembers which chart entries a destination writes, and warns about the types that the server denies."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable
from typing import Final

from drivers.fhir.updates.locations import LOCATION

_log: Final = logging.getLogger("gateway.documents")

LOCATION_PAUSE_S: Final = 600
_WITHOUT_LOCATION: Final = "visits without Location, because the server rejects it"


class ChartAccess:
    """The state that all connections of a destination share."""

    def __init__(self) -> None:
        self.written_types: frozenset[str] = frozenset()
        self.counters: Final[Counter[str]] = Counter()
        self._was_location_denied = False
        self._paused_until_s = 0.0

    def skipped_types(self, now_s: float) -> set[str]:
        """Return the types that are not tried at this monotonic time."""
        return {LOCATION} if now_s < self._paused_until_s else set()

    def record_locations(self, *, is_denied: bool, now_s: float) -> None:
        """Record a delivered visit that needed a Location.

        One rejection may be a conflict between two connections, so only the second in a row starts a pause.
        """
        if is_denied:
            if _WITHOUT_LOCATION not in self.counters:
                _log.warning(
                    "visits are delivered without a Location for their ward and bed, because the FHIR server "
                    "rejects it: allow the gateway to search and create Location"
                )
            self.counters[_WITHOUT_LOCATION] += 1
            if self._was_location_denied:
                self._paused_until_s = now_s + LOCATION_PAUSE_S
        self._was_location_denied = is_denied

    def record_denied(self, *, searches: Iterable[str], updates: Iterable[str]) -> None:
        """Count a delivered merge or move that could not take these types along. Each is logged once."""
        for types, denial in ((searches, "denies a search by patient"), (updates, "rejects their update")):
            for type_ in sorted(types):
                text = f"merges or moves without {type_}, because the server {denial}"
                if text not in self.counters:
                    _log.warning(
                        "%s resources from other systems do not follow a merged patient or a moved visit, "
                        "because the FHIR server %s",
                        type_,
                        denial,
                    )
                self.counters[text] += 1

    def record_unfinished_merge(self) -> None:
        """Count and log a delivered merge that has left resources with the retired record."""
        _log.warning(
            "a merged patient has more resources than one message moves, so a search for the survivor misses "
            "some: send the merge again to move more"
        )
        self.counters["merges that have moved only a part of a large record"] += 1
