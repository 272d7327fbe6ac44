"""The routes of `/v1` or of `/api/v1`, by path. A feature's routes are imported on first use."""

from __future__ import annotations

import logging
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from gateway.api.request import ApiError, Listener
from gateway.api.route import Fallback, Route
from gateway.config.plugins.features import InstalledFeature, features
from gateway.core.errors import InvariantError

if TYPE_CHECKING:  # the console has a table too, but no ports
    from gateway.api.ports import Ports

_log = logging.getLogger("gateway.api")

V1: Final = "/v1"
API: Final = "/api/v1"
_LISTENERS: Final = {V1: Listener.V1, API: Listener.API | Listener.APPLICATION}
_PREFIX: Final = re.compile(r"(?:/api)?/v1/[^/{}]+")
_VARIABLE: Final = re.compile(r"{(\w+)\*?}")


class FeatureRoutes(msgspec.Struct, frozen=True):
    """One route factory from `Feature.routes`, not yet imported."""

    feature: str
    prefixes: tuple[str, ...]
    build: Callable[[], Iterable[Route | Fallback]]


def feature_routes(ports: Ports) -> Iterator[FeatureRoutes]:
    """Yield the routes of all usable features."""

    def build(feature: InstalledFeature, reference: str) -> Iterable[Route | Fallback]:
        return tuple(feature.load(reference)(ports))

    for feature in features().usable:
        declared = feature.declared.routes
        for reference in dict.fromkeys(declared.values()):
            prefixes = tuple(prefix for prefix in declared if declared[prefix] == reference)
            yield FeatureRoutes(feature.name, prefixes, partial(build, feature, reference))


def full_path(route: Route, root: str) -> str | None:
    """Return the route's path under `V1` or `API`, or None if it is not served there."""
    if not route.served & _LISTENERS[root]:
        return None
    return route.v1_path if root == V1 and route.v1_path else root + route.path


class _Branch(msgspec.Struct):
    """A node of the route tree: the routes at one path segment, and the branches below it."""

    fixed: dict[str, _Branch] = {}
    variable: _Branch | None = None
    routes: dict[str, Route] = {}  # by method
    rest_routes: dict[str, Route] = {}


class RouteTable:
    """Looks up routes by path.

    Each prefix, such as `/v1/alarms`, belongs to the gateway or to one feature.
    """

    def __init__(
        self,
        root: str,
        routes: Iterable[Route | Fallback],
        of_features: Iterable[FeatureRoutes] = (),
        *,
        reserved: Iterable[str] = (),
    ) -> None:
        """`root` is `V1` or `API`. No feature may have one of the `reserved` prefixes."""
        self.errors: Final[list[str]] = []  # reasons why feature routes are not served
        self._root: Final = root
        self._tree: Final = _Branch()
        self._routes: Final[dict[str, Route]] = {}  # by method and path
        self._fallbacks: Final[dict[str, Fallback]] = {}
        self._owners: Final[dict[str, FeatureRoutes]] = {}  # by prefix
        self._unloaded: Final[set[str]] = set()
        self._failed: Final[set[str]] = set()
        builtin = tuple(routes)
        self._add(builtin)
        builtin_prefixes = {*reserved, *(_prefix_of(declared, root) for declared in builtin)}
        for source in of_features:
            for prefix in source.prefixes:
                self._claim(source, prefix, builtin_prefixes)

    def routes(self) -> tuple[Route, ...]:
        """Return all routes. Imports those of every feature."""
        for prefix in self._owners:
            self._load(prefix)
        return tuple(self._routes.values())

    def feature_of(self, path: str) -> str:
        """Return the name of the feature that owns a full path, or "" for the gateway itself."""
        source = self._owners.get(_prefix(path))
        return "" if source is None else source.feature

    def fallback(self, path: str) -> Fallback | None:
        """Return the fallback for a full path. `matches` must have been called for that path."""
        return self._fallbacks.get(_prefix(path))

    def exact(self, method: str, path: str) -> Route | None:
        """Return the route that is declared with this full path, if it is loaded and has no variables."""
        return None if "{" in path else self._routes.get(f"{method} {path}")

    def matches(self, segments: Sequence[str]) -> list[tuple[Mapping[str, Route], list[str]]]:
        """Return the routes by method that match a full path, with the values of their variables.

        The best match is first. Raises `ApiError` if the routes of the path's feature cannot be loaded.
        """
        prefix = "/" + "/".join(segments[: self._root.count("/") + 1])
        self._load(prefix)
        if prefix in self._failed:
            name = self._owners[prefix].feature
            raise ApiError(500, f"feature {name} cannot serve {prefix}; see the gateway log for details")
        matches: list[tuple[Mapping[str, Route], list[str]]] = []
        values: list[str] = []
        branch = self._tree
        for number, segment in enumerate(segments):
            if branch.rest_routes:
                matches.insert(0, (branch.rest_routes, [*values, "/".join(segments[number:])]))
            if segment in branch.fixed:
                branch = branch.fixed[segment]
            elif branch.variable is not None:
                branch = branch.variable
                values.append(segment)
            else:
                return matches
        return [(branch.routes, values), *matches] if branch.routes else matches

    def variables(self, route: Route, values: Iterable[str]) -> dict[str, str]:
        """Return the values of a match by name."""
        return dict(zip(_VARIABLE.findall(full_path(route, self._root) or ""), values, strict=True))

    def _claim(self, source: FeatureRoutes, prefix: str, builtin_prefixes: set[str]) -> None:
        if not _PREFIX.fullmatch(prefix):
            if self._root == V1:  # report it once, not in both tables
                self._report(source, f"found the prefix {prefix!r}, expected /api/v1/NAME or /v1/NAME")
        elif prefix in builtin_prefixes:
            self._report(source, f"{prefix} belongs to the gateway")
        elif prefix in self._owners:
            self._report(source, f"{prefix} belongs to feature {self._owners[prefix].feature}")
        elif prefix.startswith(self._root):
            self._owners[prefix] = source
            self._unloaded.add(prefix)

    def _load(self, prefix: str) -> None:
        if prefix not in self._unloaded:
            return
        source = self._owners[prefix]
        owned = {prefix for prefix, owner in self._owners.items() if owner is source}
        self._unloaded.difference_update(owned)
        try:
            built = _build_and_validate(source)
        except (Exception, SystemExit) as error:  # noqa: BLE001 - the other routes keep working; it is logged
            self._failed.update(owned)
            reason = f"{type(error).__name__}: {error}"
            self.errors.append(f"the routes of feature {source.feature} cannot be loaded: {reason}")
            _log.error("cannot load routes", extra={"feature": source.feature}, exc_info=error)
        else:
            self._add(declared for declared in built if _prefix_of(declared, self._root) in owned)

    def _report(self, source: FeatureRoutes, reason: str) -> None:
        self.errors.append(f"routes of feature {source.feature} are not served: {reason}")
        _log.error("routes are not served", extra={"feature": source.feature, "reason": reason})

    def _add(self, declarations: Iterable[Route | Fallback]) -> None:
        for declared in declarations:
            if isinstance(declared, Fallback):
                self._fallbacks[declared.prefix] = declared
            elif (path := full_path(declared, self._root)) is not None:
                if self._routes.setdefault(f"{declared.method} {path}", declared) is not declared:
                    raise InvariantError(f"{declared} is declared twice")
                self._methods_at(path)[declared.method] = declared

    def _methods_at(self, path: str) -> dict[str, Route]:
        branch = self._tree
        for segment in path.split("/")[1:]:
            if segment.endswith("*}"):
                return branch.rest_routes
            if segment.startswith("{"):
                branch.variable = branch.variable or _Branch()
                branch = branch.variable
            else:
                branch = branch.fixed.setdefault(segment, _Branch())
        return branch.routes


def _build_and_validate(source: FeatureRoutes) -> tuple[Route | Fallback, ...]:
    """Build a feature's routes. Raises `ValueError` for a duplicate, or for one outside its prefixes."""
    built = tuple(source.build())
    seen = set()
    for declared in built:
        for root in _LISTENERS:
            if prefix := _prefix_of(declared, root):
                if prefix not in source.prefixes:
                    raise ValueError(f"found a route at {prefix}, expected {' or '.join(source.prefixes)}")
                if isinstance(declared, Route):
                    key = declared.method, _VARIABLE.sub("{}", full_path(declared, root) or "")
                    if key in seen:
                        raise ValueError(f"{declared} is declared twice")
                    seen.add(key)
    return built


def _prefix_of(declared: Route | Fallback, root: str) -> str:
    """Return the prefix under `root`, or "" if it is not served there."""
    if isinstance(declared, Fallback):
        return declared.prefix if root == V1 else ""
    return _prefix(full_path(declared, root) or "")


def _prefix(path: str) -> str:
    match = _PREFIX.match(path)
    return path if match is None else match[0]
