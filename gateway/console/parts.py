"""Collects the pages, panels, templates and static files of the console and of the features."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator
from importlib import import_module
from pathlib import Path
from typing import Final

import msgspec

from gateway.config.features import InstalledFeature, features
from gateway.config.packages import PluginFault, loaded
from gateway.console.page import Page, Panel

_log = logging.getLogger("gateway.console")

FOLDERS: Final = ("templates", "static")
"""The folders of a package whose files the console serves. All packages share one namespace in each."""


class Parts(msgspec.Struct, frozen=True, kw_only=True):
    """Everything that the console shows."""

    pages: tuple[Page, ...]  # by `order`
    panels: tuple[tuple[str, Panel], ...]  # each with the name of its feature
    packages: tuple[Path, ...]  # the directories that have the `FOLDERS`
    errors: tuple[str, ...]  # why the pages of a feature are left out


def collect(own_pages: Iterable[Page]) -> Parts:
    """Add the parts of each feature to the console's pages. A feature whose parts fail is left out."""
    pages, packages, errors = list(own_pages), [Path(__file__).parent], []
    panels: list[tuple[str, Panel]] = []
    taken = set(_names(pages, packages[0]))
    for feature in features().usable:
        if not feature.declared.pages:
            continue
        try:
            parts, directory = _load(feature)
            new_pages = [part for part in parts if isinstance(part, Page)]
            names = set(_names(new_pages, directory))
            if clashes := names & taken:
                raise PluginFault(f"feature {feature.name} has {min(clashes)}, which the console already has")
        except PluginFault as error:
            _log.error("the pages of a feature are left out", extra={"reason": str(error)})
            errors.append(str(error))
            continue
        taken |= names
        pages += new_pages
        panels += [(feature.name, part) for part in parts if isinstance(part, Panel)]
        packages.append(directory)
    return Parts(
        pages=tuple(sorted(pages, key=lambda page: page.order)),
        panels=tuple(panels),
        packages=tuple(packages),
        errors=tuple(errors),
    )


def _load(feature: InstalledFeature) -> tuple[list[object], Path]:
    where = f"feature {feature.name}"
    parts = loaded(where, lambda: [part for name in feature.declared.pages for part in feature.load(name)])
    for part in parts:
        if not isinstance(part, Page | Panel):
            raise PluginFault(f"{where} has {type(part).__name__} among its pages, expected a Page or Panel")
    return parts, Path(next(iter(import_module(feature.package).__path__)))


def _names(pages: Iterable[Page], directory: Path) -> Iterator[str]:
    """Yield the names that must be unique in the console."""
    yield from (f"the page {page.path}" for page in pages)
    for folder in FOLDERS:
        files = (path for path in (directory / folder).rglob("*") if path.is_file())
        yield from (f"the file {path.relative_to(directory)}" for path in files)
