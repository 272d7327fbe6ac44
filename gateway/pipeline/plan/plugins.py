"""Finds drivers: folders in `drivers`, and installed packages. Each is loaded when it is needed."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cache
from importlib import import_module
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeVar

import drivers
from drivers.kinds import SHIPPED_DRIVERS
from gateway.config.kinds import DocumentModels
from gateway.config.packages import PluginFault, loaded, loaded_plugin, package_name
from gateway.core.document_transport import MakeDestination, MakeSource
from gateway.core.driver import CompiledLink, CompileLink, CompileServer
from gateway.core.plugin import CONTRACT, DriverPlugin

if TYPE_CHECKING:  # models are slow to import, and commands need none
    from gateway.config.site import DeviceSpec, LinkSpec, ScanClass

T = TypeVar("T")

GROUP: Final = "edge_gateway.drivers"
"""The group of entry points where a package names its driver: `hwmon = "hwmon.plugin:PLUGIN"`."""


@cache
def driver_names() -> tuple[str, ...]:
    """Every kind there is a folder or a package for, those of the gateway first. Loads none."""
    shipped = [kind for kind in SHIPPED_DRIVERS if kind in _folders()]
    return tuple(dict.fromkeys([*shipped, *_folders(), *_packaged()]))


@cache
def driver_plugin(kind: str) -> DriverPlugin:
    """What a driver offers. Raises `PluginFault` with what is wrong with it."""
    package = _packaged().get(kind)
    if kind in _folders():
        where = f"folder {_folders()[kind]}"
        return _checked(where, lambda: import_module(f"drivers.{kind}.plugin").PLUGIN)
    if package is None:
        raise PluginFault(f"there is no folder drivers/{kind}, and no package that brings it")
    return _checked(package_name(package), package.load)


@cache
def driver_fault(kind: str) -> str:
    """Why no link can have this driver; empty where one can. Loads what a link needs."""
    try:
        plugin = driver_plugin(kind)
        where = _where(kind)
        for part in (plugin.models, plugin.client):
            if loaded(where, part) is None:
                return f"{where} has no {part.__name__}()"
    except PluginFault as error:
        return str(error)
    return ""


@cache
def has_only_documents(kind: str) -> bool:
    """Whether it is about documents alone: no link can have it, and is not meant to."""
    try:
        plugin = driver_plugin(kind)
    except PluginFault:
        return False
    has_documents = plugin.document_types or type(plugin).document_models is not DriverPlugin.document_models
    return bool(has_documents) and type(plugin).models is DriverPlugin.models


@cache
def document_types() -> Mapping[str, str]:
    """Type of documents → the driver that knows it. One that does not load is named by `plugin_faults`."""
    found: dict[str, str] = {}
    for kind in driver_names():
        try:
            plugin = driver_plugin(kind)
        except PluginFault:
            continue
        found = {**dict.fromkeys(plugin.document_types, kind), **found}
    return found


@cache
def document_models(kind: str) -> DocumentModels | None:
    """What users write of a driver's sources and destinations of documents; None where it has none."""
    try:
        found = loaded(_where(kind), driver_plugin(kind).document_models)
    except PluginFault:  # named by `plugin_faults`
        return None
    return found if isinstance(found, DocumentModels) else None


def source_of(kind: str) -> MakeSource:
    """Makes sources of documents. Raises `PluginFault`."""
    found = driver_plugin(kind).document_source()
    if found is None:
        raise PluginFault(f"{_where(kind)} has no document_source()")
    return found


def destination_of(kind: str) -> MakeDestination:
    """Makes destinations of documents. Raises `PluginFault`."""
    found = driver_plugin(kind).document_destination()
    if found is None:
        raise PluginFault(f"{_where(kind)} has no document_destination()")
    return found


def client_of(kind: str) -> CompileLink:
    """`compile_link` of a driver. Raises `PluginFault`, also where that of a package fails."""
    found = driver_plugin(kind).client()
    if found is None:
        raise PluginFault(f"{_where(kind)} has no client()")
    return found if kind in SHIPPED_DRIVERS else _guarded(found, _where(kind))


def _guarded(compile_link: CompileLink, where: str) -> CompileLink:
    def compiled(
        link: LinkSpec, devices: Sequence[DeviceSpec], scans: Mapping[str, ScanClass]
    ) -> CompiledLink:
        try:
            parts = compile_link(link, devices, scans)
        except Exception as error:
            raise PluginFault(f"{where} fails: {type(error).__name__}: {error}") from error
        if not isinstance(parts, CompiledLink):
            raise PluginFault(f"{where} gives {type(parts).__name__}, which lacks a part of CompiledLink")
        return parts

    return compiled


def server_of(kind: str) -> CompileServer:
    """`compile_server` of a driver. Raises `PluginFault`."""
    found = driver_plugin(kind).server()
    if found is None:
        raise PluginFault(f"{_where(kind)} has no server()")
    return found


def drivers_with(part: str) -> list[str]:
    """The kinds that have this part, by its name in `DriverPlugin`. Loads none of the parts."""
    return [kind for kind in driver_names() if has_part(kind, part)]


def has_part(kind: str, part: str) -> bool:
    """Whether a driver has a part; not where nothing of it loads."""
    try:
        plugin = driver_plugin(kind)
    except PluginFault:
        return False
    return getattr(type(plugin), part) is not getattr(DriverPlugin, part)


def part_of(kind: str, part: Callable[[DriverPlugin], T]) -> T:
    """A part of a driver, for somebody who asked for that. Raises `PluginFault` where it does not load."""
    try:
        plugin = driver_plugin(kind)
        return loaded(_where(kind), lambda: part(plugin))
    except PluginFault as fault:
        raise PluginFault(f"driver {kind} cannot be used: {fault}") from fault


def missing_drivers() -> list[str]:
    """The drivers that come with the gateway and are not there. Loads none."""
    return [kind for kind in SHIPPED_DRIVERS if kind not in driver_names()]


def plugin_faults() -> Iterator[str]:
    """A line for each driver that is missing, or was added to the gateway and cannot be used."""
    yield from (f"driver {kind} is missing: {driver_fault(kind)}" for kind in missing_drivers())
    for kind in _folders():
        if kind not in SHIPPED_DRIVERS and not has_only_documents(kind) and (why := driver_fault(kind)):
            yield f"driver {kind} cannot be used: {why}"
    for kind, package in _packaged().items():
        if kind in _folders():
            where = package_name(package)
            yield f"driver {kind} of {where} is not used: the gateway has its own driver {kind}"
        elif why := driver_fault(kind):
            yield f"driver {kind} cannot be used: {why}"


def _checked(where: str, load: Callable[[], object]) -> DriverPlugin:
    return loaded_plugin(where, load, DriverPlugin, CONTRACT)


def _where(kind: str) -> str:
    return f"folder {_folders()[kind]}" if kind in _folders() else package_name(_packaged()[kind])


@cache
def _folders() -> dict[str, Path]:
    places = (Path(place) for place in drivers.__path__)
    return {file.parent.name: file.parent for place in places for file in sorted(place.glob("*/plugin.py"))}


@cache
def _packaged() -> dict[str, EntryPoint]:
    return {one.name: one for one in sorted(entry_points(group=GROUP), key=lambda one: one.name)}
