"""Reports problems of the configuration with which a site still runs, such as `Site.stopped_mappings`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from gateway.core.errors import Problem
from gateway.core.service import Service, ServiceHealth

NAMED_MAX: Final = 3


class SiteProblems(Service[Sequence[Problem]]):
    """A service that is degraded, and so raises a system alarm, while the site has such problems."""

    def __init__(self) -> None:
        self._problems: Sequence[Problem] = ()

    async def start(self, section: Sequence[Problem]) -> None:
        """Report the problems of the first configuration."""
        self._problems = section

    async def reload(self, section: Sequence[Problem]) -> bool:
        """Report the problems of a new configuration."""
        self._problems = section
        return True

    async def stop(self) -> None:
        """Stop reporting."""
        self._problems = ()

    def health(self) -> ServiceHealth:
        """Return a warning for each of the first few problems."""
        warnings = [f"found {item.found}, expected {item.expected}" for item in self._problems[:NAMED_MAX]]
        if len(self._problems) > NAMED_MAX:
            warnings.append(f"and {len(self._problems) - NAMED_MAX} more, which `gateway check` lists")
        return ServiceHealth(warnings=tuple(warnings))
