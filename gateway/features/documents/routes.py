"""Which documents go where: by where they come from, their type, and text at places of them."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

import msgspec

from gateway.core.document_places import DocumentFilter
from gateway.core.errors import ConfigError
from gateway.core.pattern import Where
from gateway.features.documents.translation import AS_IT_IS, Translation


class Route(msgspec.Struct, frozen=True, kw_only=True):
    """`*` is any text and `!` in front excludes, as in publish rules."""

    to: tuple[str, ...]  # destinations
    types: tuple[str, ...] = ()  # of documents; none for all
    sources: tuple[str, ...] = ()  # none for all
    where: Mapping[str, tuple[str, ...]] = {}  # place → patterns; all named places must match
    map: str = AS_IT_IS  # what it writes of the document is sent


class Routes:
    """Every route that matches adds its destinations; each gets a document once."""

    def __init__(self, routes: Iterable[Route], *, destinations: Iterable[str]) -> None:
        """Raises `ConfigError` where a route leads to none of the destinations."""
        known = set(destinations)
        self._routes = []
        for number, route in enumerate(routes, 1):
            for name in route.to:
                if name not in known:
                    there = ", ".join(sorted(known)) or "none is configured"
                    raise ConfigError(f"route {number}: found destination {name!r}, expected one of: {there}")
            kept = {"type": route.types, "source": route.sources}
            about = Where([(name, patterns) for name, patterns in kept.items() if patterns])
            self._routes.append((about, DocumentFilter(route.where), route))

    def takes_whole(self, name: str) -> bool:
        """Whether a destination gets documents as they are, and not only what maps write."""
        maps = [route.map for _about, _where, route in self._routes if name in route.to]
        return not maps or AS_IT_IS in maps

    def destinations(
        self, type_: str, fields: Mapping[str, str], *, source: str = "", unfit: Collection[str] = ()
    ) -> dict[str, Translation]:
        """Of a document of this type with these fields, by name; empty where no route matches.

        `unfit`: maps that are for other documents.
        """
        found: dict[str, dict[str, None]] = {}
        for about, where, route in self._routes:
            is_meant = about.takes({"type": type_, "source": source}) and where.matches(fields)
            if is_meant and route.map not in unfit:
                for name in route.to:
                    found.setdefault(name, {})[route.map] = None
        return {name: Translation(maps=tuple(found[name])) for name in sorted(found)}
