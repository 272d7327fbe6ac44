"""The sections that features declare, in order. Only `DeclaredSection.model` imports a feature's code."""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from gateway.config.model import Model
from gateway.config.plugins.features import (
    HOST_LISTED,
    HOST_NAMED,
    HOST_SINGLE,
    SHIPPED_NAMES,
    InstalledFeature,
    features,
)
from gateway.config.plugins.packages import PluginError, load_guarded
from gateway.core.feature import Section
from gateway.shipped_features import SECTION_ORDER, SHIPPED_FEATURES


class DeclaredSection(msgspec.Struct, frozen=True):
    """A section of a usable feature."""

    key: str
    feature: InstalledFeature
    declared: Section

    def model(self) -> type[Model]:
        """Import the section's model. Raises `PluginError`."""
        label = f"feature {self.feature.name}"
        model = load_guarded(label, lambda: self.feature.load(self.declared.model))
        if not (isinstance(model, type) and issubclass(model, Model)):
            raise PluginError(f"{label} has {model!r} as the model of '{self.key}', expected a Model")
        return model


def declared_sections() -> dict[str, DeclaredSection]:
    """Return the sections of all usable features by key, each after those of the features it requires."""
    sections = {
        key: DeclaredSection(key, feature, section)
        for feature in features().usable
        for key, section in feature.declared.sections.items()
    }
    return {key: sections[key] for key in in_order(sections)}


class TopLevelKeys(msgspec.Struct, frozen=True, kw_only=True):
    """The top-level keys that a file can have, in addition to those in `HOST_NAMED`."""

    single: tuple[str, ...]  # sections that may appear in only one file
    listed: tuple[str, ...]  # lists that every file may extend
    unusable: tuple[str, ...]  # sections of features that cannot be used
    broken_packages: tuple[str, ...]  # errors of unusable third-party features, whose keys are unknown

    @property
    def all_keys(self) -> tuple[str, ...]:
        """All keys, in the order in which messages list them."""
        return (*self.single, *HOST_NAMED, *self.listed, *self.unusable)


def top_level_keys() -> TopLevelKeys:
    """Return the keys of the host and of all features."""
    sections = declared_sections()
    listed = [key for key, section in sections.items() if section.declared.list_of]
    return TopLevelKeys(
        single=tuple(in_order([*HOST_SINGLE, *(key for key in sections if key not in listed)])),
        listed=(*HOST_LISTED, *listed),
        unusable=tuple(features().unusable_sections),
        broken_packages=tuple(
            reason for name, reason in features().unusable.items() if name not in SHIPPED_NAMES
        ),
    )


def section_models() -> tuple[list[tuple[DeclaredSection, type[Model]]], dict[str, str]]:
    """Import the models of all sections.

    Return them, and a mapping of key → error for the sections whose model cannot be loaded.
    """
    models, unusable = [], dict(features().unusable_sections)
    for key, section in declared_sections().items():
        try:
            models.append((section, section.model()))
        except PluginError as error:
            unusable[key] = str(error)
    return models, unusable


def in_order(keys: Iterable[str]) -> list[str]:
    """Sort keys by `SECTION_ORDER`. Other keys follow in their given order."""
    return sorted(
        keys, key=lambda key: SECTION_ORDER.index(key) if key in SECTION_ORDER else len(SECTION_ORDER)
    )


def is_shipped(feature: InstalledFeature) -> bool:
    """Return whether a feature comes with the gateway. An exception in its code is a bug, and propagates."""
    return feature.package in SHIPPED_FEATURES


def describe_failure(feature: InstalledFeature, error: Exception) -> str:
    """Describe an exception that a feature's code raised."""
    return f"feature {feature.name} failed: {type(error).__name__}: {error}"


def describe_skipped_section(key: str, reason: str) -> tuple[str, str]:
    """Return the (found, expected) texts for a section that is skipped."""
    return (
        f"section '{key}', which cannot be used: {reason}",
        "a working feature: this section is skipped",
    )
