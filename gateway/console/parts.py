"""Collects the pages, panels, templates and static files of the console and of the features."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Iterator
from importlib import import_module
from pathlib import Path
from typing import Final, get_args

import msgspec
from starlette.routing import compile_path

from gateway.config.plugins.features import InstalledFeature, features
from gateway.config.plugins.packages import PluginError, load_guarded
from gateway.console.page import Page, Panel, Slot, SystemEntry
from gateway.core.role import Role

_log = logging.getLogger("gateway.console")

FOLDERS: Final = ("templates", "static")
"""The folders of a package whose files the console serves. All packages share one namespace in each."""


class Parts(msgspec.Struct, frozen=True, kw_only=True):
    """The pages, panels and asset directories of the console and its features."""

    pages: tuple[Page, ...]  # sorted by `order`
    routed: tuple[Page, ...]  # the same pages, in the order in which their paths are matched
    panels: tuple[tuple[str, Panel], ...]  # each with the name of its feature
    packages: tuple[Path, ...]  # the directories that contain the `FOLDERS`
    errors: tuple[str, ...]  # an error for each feature whose pages were skipped


def collect(own_pages: Iterable[Page]) -> Parts:
    """Add the parts of each feature to the console's pages. A feature whose parts fail to load is skipped."""
    pages, packages, errors = list(own_pages), [Path(__file__).parent], []
    own_count = len(pages)
    panels: list[tuple[str, Panel]] = []
    used_names = set(_names(pages, packages[0]))
    for feature in features().usable:
        if not feature.declared.pages:
            continue
        try:
            parts, directory = _load(feature)
            new_pages = [part for part in parts if isinstance(part, Page)]
            names = set(_names(new_pages, directory))
            if clashes := names & used_names:
                raise PluginError(
                    f"feature {feature.name} defines {min(clashes)}, which already exists in the console"
                )
        except PluginError as error:
            _log.error("cannot load the pages of a feature", extra={"reason": str(error)})
            errors.append(str(error))
            continue
        used_names |= names
        pages += new_pages
        panels += [(feature.name, part) for part in parts if isinstance(part, Panel)]
        packages.append(directory)
    # A feature's `/{name}` must shadow neither the console's pages nor another feature's fixed path.
    added = sorted(pages[own_count:], key=lambda page: ("{" in page.path, page.order))
    return Parts(
        routed=(*pages[:own_count], *added),
        pages=tuple(sorted(pages, key=lambda page: page.order)),
        panels=tuple(panels),
        packages=tuple(packages),
        errors=tuple(errors),
    )


def _load(feature: InstalledFeature) -> tuple[list[object], Path]:
    owner = f"feature {feature.name}"
    parts = load_guarded(
        owner, lambda: [part for name in feature.declared.pages for part in feature.load(name)]
    )
    for part in parts:
        if not isinstance(part, Page | Panel):
            raise PluginError(f"{owner} has {type(part).__name__} among its pages, expected a Page or Panel")
        try:
            _validate(part)
        except ValueError as error:
            description = f"page {part.path!r}" if isinstance(part, Page) else f"panel {part.template!r}"
            raise PluginError(f"{owner} has an invalid {description}: {error}") from error
    return parts, Path(next(iter(import_module(feature.package).__path__)))


def _validate(part: Page | Panel) -> None:
    """Raise `ValueError` for a mistyped declaration. Structs do not check their fields."""
    _check_types(part, template=str)
    if not callable(part.show):
        raise ValueError("show must be callable")
    if isinstance(part, Panel):
        if part.slot not in get_args(Slot):
            raise ValueError(f"slot must be one of {', '.join(get_args(Slot))}")
        return
    _check_types(part, path=str, role=str, menu=str, icon=str, section=str, order=int, scripts=tuple)
    if part.system is not None:
        _check_types(part, system=SystemEntry)
    if part.role.lower() not in (roles := [role.word for role in Role]):
        raise ValueError(f"role must be one of {', '.join(roles)}")
    if not part.path.startswith("/"):
        raise ValueError("path must start with a slash")
    try:
        compile_path(part.path)
    except (AssertionError, KeyError) as error:  # Starlette asserts; with -O its lookup fails
        raise ValueError("path has a parameter of an unknown type") from error


def _check_types(part: Page | Panel, **expected: type) -> None:
    for field, kind in expected.items():
        if not isinstance(value := getattr(part, field), kind):
            raise ValueError(f"{field} must be {kind.__name__}, not {type(value).__name__}")


def _names(pages: Iterable[Page], directory: Path) -> Iterator[str]:
    """Yield the names that must be unique in the console."""
    yield from (f"the page {page.path}" for page in pages)
    for folder in FOLDERS:
        files = (path for path in (directory / folder).rglob("*") if path.is_file())
        yield from (f"the file {path.relative_to(directory)}" for path in files)
