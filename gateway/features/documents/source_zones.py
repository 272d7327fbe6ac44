"""The time zones of document sources, and the warning about timestamps without a zone."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from functools import partial
from typing import Final

from gateway.config.document_models import EndpointSpec, SourceModel
from gateway.pipeline.translate.documents.document_zone import SourceZone

_log = logging.getLogger("gateway.documents")


class SourceZones:
    """The zones of one configuration. Each warning is logged once per source and kept for the status."""

    def __init__(self, sources: Mapping[str, EndpointSpec[SourceModel]]) -> None:
        self._names: Final = {name: source.model.time_zone for name, source in sources.items()}
        # The map thread replaces these tuples while the event loop reads them.
        self._warnings: Final[dict[str, tuple[str, ...]]] = {}

    def for_source(self, source: str) -> SourceZone:
        """Return the zone of a source. A source that was removed from the configuration has none."""
        return SourceZone(self._names.get(source), partial(self._warn, source))

    def warning(self, source: str) -> str:
        """Return why timestamps from a source have no time zone, or an empty string if all had one."""
        return "; ".join(self._warnings.get(source, ()))

    def _warn(self, source: str, reason: str) -> None:
        reasons = self._warnings.get(source, ())
        if reason not in reasons:
            self._warnings[source] = (*reasons, reason)
            _log.warning(
                "documents: source %s: %s; formats that require a zone get only the date", source, reason
            )
