"""The time zones of document sources, and the warning about times that have none."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from functools import partial
from typing import Final

from gateway.config.document_models import EndSpec, SourceModel
from gateway.pipeline.translate.document_zone import SourceZone

_log = logging.getLogger("gateway.documents")


class SourceZones:
    """The zones of one configuration. Each warning is logged once per source and kept for the status."""

    def __init__(self, sources: Mapping[str, EndSpec[SourceModel]]) -> None:
        self._names: Final = {name: source.model.time_zone for name, source in sources.items()}
        # The thread of the maps replaces these tuples while the event loop reads them.
        self._warnings: Final[dict[str, tuple[str, ...]]] = {}

    def of(self, source: str) -> SourceZone:
        """Return the zone of a source. A source that was removed from the configuration has none."""
        return SourceZone(self._names.get(source), partial(self._warn, source))

    def warning(self, source: str) -> str:
        """Return why times of a source stayed without a zone; empty if none did."""
        return "; ".join(self._warnings.get(source, ()))

    def _warn(self, source: str, reason: str) -> None:
        known = self._warnings.get(source, ())
        if reason not in known:
            self._warnings[source] = (*known, reason)
            _log.warning(
                "documents: source %s: %s; formats that require a zone get only the date", source, reason
            )
