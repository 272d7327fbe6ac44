"""Finds the features: those in `gateway.shipped_features`, and those of installed packages."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import cache, partial
from importlib import import_module
from importlib.metadata import EntryPoint
from importlib.util import find_spec
from typing import Any, Final

import msgspec

from gateway.config.plugins.packages import PluginError, entry_points, load_guarded, load_plugin, package_name
from gateway.core.feature import CONTRACT, Feature
from gateway.shipped_features import SHIPPED_FEATURES

ENTRY_POINTS: Final = "edge_gateway.features"
HOST_SINGLE: Final = ("version", "gateway", "include", "http", "journal", "console")
HOST_NAMED: Final = ("links", "scan", "templates", "devices", "uplinks")
HOST_LISTED: Final = ("publish", "commands", "expose", "bridge")
HOST_SECTIONS: Final = (*HOST_SINGLE, *HOST_NAMED, *HOST_LISTED)
"""The top-level keys that belong to no feature: single sections, mappings of names, and lists."""
SHIPPED_NAMES: Final = frozenset(package.rpartition(".")[2] for package in SHIPPED_FEATURES)


class InstalledFeature(msgspec.Struct, frozen=True):
    """A usable feature, and the package that its parts are in."""

    name: str
    package: str
    declared: Feature

    def load(self, reference: str) -> Any:
        """Import the part `"module:NAME"`. A `ModuleNotFoundError` names a library that is not installed."""
        module, _, name = reference.partition(":")
        try:
            return getattr(import_module(f"{self.package}.{module}"), name)
        except SystemExit as error:
            raise ImportError(f"{self.package}.{module} called sys.exit({error.code!r})") from error


class Features(msgspec.Struct, frozen=True):
    """The usable and unusable features of this installation."""

    usable: tuple[InstalledFeature, ...]  # in dependency order
    unusable: Mapping[str, str]  # feature name → reason
    unusable_sections: Mapping[str, str]  # section key → reason


@cache
def features() -> Features:
    """Return the features of this installation. Imports only their `feature` modules."""
    candidates: dict[str, InstalledFeature] = {}
    unusable: dict[str, str] = {}
    keys = {_name_of(package): sections for package, sections in SHIPPED_FEATURES.items()}
    for name, package, load in _sources():
        try:
            feature = load()
            _check_sections(name, feature, keys)
        except PluginError as error:
            unusable[name] = str(error)
            if _owner_of(name, keys) is None:  # its sections are unknown, but most have the feature's name
                keys.setdefault(name, (name,))
            continue
        keys.setdefault(name, tuple(feature.sections))
        candidates[name] = InstalledFeature(name, package, feature)
    usable = _in_order(candidates)
    for name, candidate in candidates.items():
        if name not in usable:
            unusable[name] = f"feature {name} needs {_first_missing(candidate, candidates, usable, unusable)}"
    sections = {key: reason for name, reason in unusable.items() for key in keys.get(name, ())}
    return Features(tuple(usable.values()), unusable, sections)


def _check_sections(name: str, feature: Feature, keys: Mapping[str, tuple[str, ...]]) -> None:
    """Raise `PluginError` if a section is declared incorrectly.

    `keys` maps each feature seen so far to its sections.
    """
    for key, section in feature.sections.items():
        if (owner := _owner_of(key, keys)) not in {None, name}:
            raise PluginError(f"feature {name} declares the section '{key}', which belongs to {owner}")
        if section.list_of and not section.read:
            raise PluginError(f"feature {name} declares the list '{key}' without `read`")
    for service in feature.services:
        if service.section and service.section not in feature.sections:
            raise PluginError(
                f"feature {name} declares the service '{service.name}' for the section '{service.section}', "
                "which is not one of its sections"
            )


def _owner_of(key: str, keys: Mapping[str, tuple[str, ...]]) -> str | None:
    if key in HOST_SECTIONS:
        return "the gateway"
    return next((name for name, sections in keys.items() if key in sections), None)


def _name_of(package: str) -> str:
    return package.rpartition(".")[2]


def _sources() -> Iterator[tuple[str, str, Callable[[], Feature]]]:
    """Yield the name, package and loader of each feature."""
    names = set(SHIPPED_NAMES)
    for package in SHIPPED_FEATURES:
        yield _name_of(package), package, partial(_load_shipped, package)
    for entry in sorted(entry_points(group=ENTRY_POINTS), key=lambda entry: entry.name):
        label = f"feature {entry.name} of {package_name(entry)}"
        if entry.name in names:
            yield label, "", partial(_reject_duplicate, label)
            continue
        names.add(entry.name)
        package = entry.module.rpartition(".")[0]
        yield entry.name, package, partial(_load_installed, label, entry)


def _load_installed(label: str, entry: EntryPoint) -> Feature:
    """Load the feature of another package, and validate the types of its fields."""
    feature = load_plugin(label, entry.load, Feature, CONTRACT)
    try:
        return msgspec.convert(msgspec.to_builtins(feature), Feature)
    except (msgspec.ValidationError, TypeError) as error:
        raise PluginError(f"{label} has an invalid declaration: {error}") from error


def _load_shipped(package: str) -> Feature:
    label, module = f"feature {_name_of(package)}", f"{package}.feature"
    if load_guarded(label, lambda: find_spec(package) and find_spec(module)) is None:
        raise PluginError(f"{label} is not installed: {package.replace('.', '/')} is missing")
    return load_plugin(label, lambda: import_module(module).FEATURE, Feature, CONTRACT)


def _reject_duplicate(label: str) -> Feature:
    raise PluginError(f"{label} has the same name as another feature")


def _in_order(candidates: Mapping[str, InstalledFeature]) -> dict[str, InstalledFeature]:
    """Return the features whose requirements are met, each after its requirements."""
    ordered: dict[str, InstalledFeature] = {}
    while ready := [
        feature
        for name, feature in candidates.items()
        if name not in ordered and all(required in ordered for required in feature.declared.requires)
    ]:
        ordered[ready[0].name] = ready[0]
    return ordered


def _first_missing(
    feature: InstalledFeature,
    candidates: Mapping[str, InstalledFeature],
    usable: Mapping[str, InstalledFeature],
    reasons: Mapping[str, str],
) -> str:
    """Describe the requirement, direct or not, that makes a feature unusable."""
    seen = {feature.name}
    while True:
        name = next(required for required in feature.declared.requires if required not in usable)
        if name not in candidates:
            return f"{name}, but {reasons.get(name, f'feature {name} is not installed')}"
        if name in seen:
            return f"{name}, which requires itself"
        seen.add(name)
        feature = candidates[name]
