"""Remembers which chart entries a destination writes, and warns about those that the server denies."""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable
from typing import Final

_log: Final = logging.getLogger("gateway.documents")


class ChartAccess:
    """The state that all connections of a destination share."""

    def __init__(self) -> None:
        self.written_types: frozenset[str] = frozenset()
        self.counters: Final[Counter[str]] = Counter()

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
