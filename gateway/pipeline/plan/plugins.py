"""Discovers drivers in the `drivers` folder and in installed packages, and loads them on demand."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from importlib import import_module
from importlib.metadata import EntryPoint
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

import drivers
from drivers.kinds import SHIPPED_DRIVERS
from gateway.config.kinds import DocumentModels
from gateway.config.plugins.packages import (
    PluginError,
    describe_missing,
    entry_points,
    load_guarded,
    load_plugin,
    package_name,
)
from gateway.core.driver import CompiledLink, CompileLink, CompileServer
from gateway.core.plugin import CONTRACT, DriverPlugin

if TYPE_CHECKING:
    from gateway.core.contracts.document_transport import MakeDestination, MakeSource

if TYPE_CHECKING:  # models are slow to import, and commands need none
    from gateway.config.site import DeviceSpec, LinkSpec, ScanClass

T = TypeVar("T")

GROUP: Final = "edge_gateway.drivers"
"""The entry point group in which a package registers its driver: `hwmon = "hwmon.plugin:PLUGIN"`."""


@cache
def driver_names() -> tuple[str, ...]:
    """Return the names of all installed drivers, built-in ones first, without loading them."""
    shipped = [kind for kind in SHIPPED_DRIVERS if kind in _folders()]
    return tuple(dict.fromkeys([*shipped, *_folders(), *_installed_entry_points()]))


@cache
def driver_plugin(kind: str) -> DriverPlugin:
    """Load a driver's plug-in. Raises `PluginError` with the reason on failure."""
    package = _installed_entry_points().get(kind)
    if kind in _folders():
        origin = f"directory {_folders()[kind]}"
        return _load_checked(origin, lambda: import_module(f"drivers.{kind}.plugin").PLUGIN)
    if package is None:
        raise PluginError(f"there is no directory drivers/{kind}, and no installed package provides it")
    return _load_checked(package_name(package), package.load)


@cache
def driver_error(kind: str) -> str:
    """Return why links cannot use a driver, or an empty string if they can.

    Loads the parts that a link needs.
    """
    try:
        plugin = driver_plugin(kind)
        origin = _origin(kind)
        for part in (plugin.models, plugin.client):
            if load_guarded(origin, part) is None:
                return f"{origin} has no {part.__name__}()"
        if (models := plugin.models()) is not None and not models.tag.has_value_type():
            return f"{origin} has no value_type() in its tag model {models.tag.__name__}"
    except PluginError as error:
        return str(error)
    return ""


@cache
def has_only_documents(kind: str) -> bool:
    """Return whether a driver handles only documents and is not meant for links."""
    try:
        plugin = driver_plugin(kind)
    except PluginError:
        return False
    has_documents = plugin.document_types or type(plugin).document_models is not DriverPlugin.document_models
    return bool(has_documents) and type(plugin).models is DriverPlugin.models


@cache
def document_types() -> Mapping[str, str]:
    """Map each document type to its driver. Drivers that fail to load are reported by `plugin_errors`."""
    drivers_by_type: dict[str, str] = {}
    for kind in driver_names():
        try:
            plugin = driver_plugin(kind)
        except PluginError:
            continue
        drivers_by_type = {**dict.fromkeys(plugin.document_types, kind), **drivers_by_type}
    return drivers_by_type


@cache
def document_models(kind: str) -> DocumentModels | None:
    """Return the configuration models of a driver's document sources and destinations, or None."""
    try:
        models = load_guarded(_origin(kind), driver_plugin(kind).document_models)
    except PluginError:  # reported by `plugin_errors`
        return None
    return models if isinstance(models, DocumentModels) else None


def load_source_factory(kind: str) -> MakeSource:
    """Return a driver's factory for document sources. Raises `PluginError`."""
    factory = driver_plugin(kind).document_source()
    if factory is None:
        raise PluginError(f"{_origin(kind)} has no document_source()")
    return factory


def load_destination_factory(kind: str) -> MakeDestination:
    """Return a driver's factory for document destinations. Raises `PluginError`."""
    factory = driver_plugin(kind).document_destination()
    if factory is None:
        raise PluginError(f"{_origin(kind)} has no document_destination()")
    return factory


def load_link_compiler(kind: str) -> CompileLink:
    """Return a driver's `compile_link`.

    Raises `PluginError`, as does the result if a third-party driver fails.
    """
    compiler = driver_plugin(kind).client()
    if compiler is None:
        raise PluginError(f"{_origin(kind)} has no client()")
    return compiler if kind in SHIPPED_DRIVERS else _guard_compiler(compiler, _origin(kind))


def _guard_compiler(compile_link: CompileLink, origin: str) -> CompileLink:
    def compiled(
        link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]
    ) -> CompiledLink:
        try:
            parts = compile_link(link, devices, scans)
        except Exception as error:
            raise PluginError(f"{origin} failed: {type(error).__name__}: {error}") from error
        if not isinstance(parts, CompiledLink):
            raise PluginError(
                f"{origin} returned {type(parts).__name__}, which {describe_missing(parts, CompiledLink)}"
            )
        return parts

    return compiled


def load_server_compiler(kind: str) -> CompileServer:
    """Return a driver's `compile_server`. Raises `PluginError`."""
    compiler = driver_plugin(kind).server()
    if compiler is None:
        raise PluginError(f"{_origin(kind)} has no server()")
    return compiler


def drivers_with(part: str) -> list[str]:
    """Return the drivers that implement the `DriverPlugin` method named `part`, without loading that part."""
    return [kind for kind in driver_names() if has_part(kind, part)]


def has_part(kind: str, part: str) -> bool:
    """Return whether a driver implements a part. False if the driver fails to load."""
    try:
        plugin = driver_plugin(kind)
    except PluginError:
        return False
    return getattr(type(plugin), part) is not getattr(DriverPlugin, part)


def load_driver_part(kind: str, part: Callable[[DriverPlugin], T]) -> T:
    """Load an explicitly requested part of a driver. Raises `PluginError` on failure."""
    try:
        plugin = driver_plugin(kind)
        return load_guarded(_origin(kind), lambda: part(plugin))
    except PluginError as error:
        raise PluginError(f"driver {kind} cannot be used: {error}") from error


def missing_drivers() -> list[str]:
    """Return the built-in drivers that are not installed, without loading any."""
    return [kind for kind in SHIPPED_DRIVERS if kind not in driver_names()]


def plugin_errors() -> Iterator[str]:
    """Yield a message for each missing built-in driver and each unusable third-party driver."""
    yield from (f"driver {kind} is missing: {driver_error(kind)}" for kind in missing_drivers())
    for kind in _folders():
        if kind not in SHIPPED_DRIVERS and not has_only_documents(kind) and (reason := driver_error(kind)):
            yield f"driver {kind} cannot be used: {reason}"
    for kind, package in _installed_entry_points().items():
        if kind in _folders():
            origin = package_name(package)
            yield f"driver {kind} from {origin} is ignored: the gateway has a built-in driver {kind}"
        elif reason := driver_error(kind):
            yield f"driver {kind} cannot be used: {reason}"


def _load_checked(origin: str, load: Callable[[], object]) -> DriverPlugin:
    return load_plugin(origin, load, DriverPlugin, CONTRACT)


def _origin(kind: str) -> str:
    return (
        f"directory {_folders()[kind]}"
        if kind in _folders()
        else package_name(_installed_entry_points()[kind])
    )


@cache
def _folders() -> dict[str, Path]:
    directories = (Path(directory) for directory in drivers.__path__)
    return {
        file.parent.name: file.parent
        for directory in directories
        for file in sorted(directory.glob("*/plugin.py"))
    }


@cache
def _installed_entry_points() -> dict[str, EntryPoint]:
    return dict(sorted({entry.name: entry for entry in entry_points(group=GROUP)}.items()))
