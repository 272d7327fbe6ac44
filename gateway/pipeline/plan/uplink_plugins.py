"""Finds uplinks: folders in `gateway/uplink`, and installed packages. Each is loaded when it is needed."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import cache
from importlib import import_module
from importlib.metadata import EntryPoint, entry_points
from pathlib import Path
from typing import Final, TypeVar

from gateway.config.models import Uplink as UplinkModel
from gateway.config.packages import PluginFault, loaded, loaded_plugin, package_name
from gateway.config.site import Site, UplinkSpec
from gateway.core.errors import Problem
from gateway.pipeline.flow.uplink import CONTRACT, CompiledUplink, Uplink, UplinkPlugin, UplinkPorts

T = TypeVar("T")

GROUP: Final = "edge_gateway.uplinks"
"""The group of entry points where a package names its uplink: `kafka = "kafka_uplink.plugin:PLUGIN"`."""
FOLDER: Final = Path(__file__).parents[2] / "uplink"


@cache
def uplink_kinds() -> tuple[str, ...]:
    """Every kind there is a folder or a package for, those of the gateway first. Loads none."""
    return tuple(dict.fromkeys([*_folders(), *_packaged()]))


def is_shipped(kind: str) -> bool:
    """Whether it came with the gateway."""
    return kind in _folders()


@cache
def uplink_fault(kind: str) -> str:
    """Why there can be no uplink of this kind; empty where there can. Loads what one needs."""
    try:
        model_of(kind)
        _compiler_of(kind)
    except PluginFault as error:
        return str(error)
    return ""


@cache
def model_of(kind: str) -> type[UplinkModel]:
    """What users write. Raises `PluginFault`."""
    found = loaded(_where(kind), _plugin(kind).model)
    if found is None:
        raise PluginFault(f"{_where(kind)} has no model()")
    return found


def compile_uplink(site: Site, spec: UplinkSpec) -> CompiledUplink:
    """As the plugin of its kind does it; where that fails, the problem says so."""
    compiler = _compiler_of(spec.kind)
    if spec.kind in _folders():
        return compiler(site, spec)
    try:
        found: object = compiler(site, spec)
        if isinstance(found, CompiledUplink):
            return found
        fault = f"gives {type(found).__name__}, which lacks a part of CompiledUplink"
    except Exception as error:  # noqa: BLE001 - a package of somebody else's; the fault is told with its place
        fault = f"fails: {type(error).__name__}: {error}"
    found_fault = f"kind '{spec.kind}': {_where(spec.kind)} {fault}"
    return _Failed(Problem((*spec.path, "kind"), found_fault, "one that can plan this uplink"))


def uplink_faults() -> Iterator[str]:
    """A line for each uplink of a package that cannot be used."""
    for kind, package in _packaged().items():
        if kind in _folders():
            where = package_name(package)
            yield f"uplink {kind} of {where} is not used: the gateway has its own uplink {kind}"
        elif why := uplink_fault(kind):
            yield f"uplink {kind} cannot be used: {why}"


class UplinkModels(Mapping[str, type[UplinkModel]]):
    """The models of every kind that can be used."""

    def __getitem__(self, kind: str) -> type[UplinkModel]:
        if kind not in self:
            raise KeyError(kind)
        return model_of(kind)

    def __contains__(self, kind: object) -> bool:
        return isinstance(kind, str) and kind in uplink_kinds() and not uplink_fault(kind)

    def __iter__(self) -> Iterator[str]:
        return (kind for kind in uplink_kinds() if kind in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)


class UnusableUplinks(Mapping[str, str]):
    """Why an uplink that there should be cannot be used."""

    def __getitem__(self, kind: str) -> str:
        if kind not in self:
            raise KeyError(kind)
        return uplink_fault(kind)

    def __contains__(self, kind: object) -> bool:
        return isinstance(kind, str) and kind in uplink_kinds() and bool(uplink_fault(kind))

    def __iter__(self) -> Iterator[str]:
        return (kind for kind in uplink_kinds() if kind in self)

    def __len__(self) -> int:
        return sum(1 for _ in self)


class _Failed:
    """Stands for an uplink that could not be compiled: its problem stops the configuration."""

    def __init__(self, problem: Problem) -> None:
        self.made_from: Final = ()
        self.problems: Final = (problem,)

    def make_uplink(self, ports: UplinkPorts) -> Uplink:
        raise PluginFault(f"{ports.state}: {self.problems[0].found}")


def _compiler_of(kind: str) -> Callable[[Site, UplinkSpec], CompiledUplink]:
    found = loaded(_where(kind), _plugin(kind).uplink)
    if found is None:
        raise PluginFault(f"{_where(kind)} has no uplink()")
    return found


@cache
def _plugin(kind: str) -> UplinkPlugin:
    package = _packaged().get(kind)
    if kind in _folders():
        return loaded_plugin(
            _where(kind),
            lambda: import_module(f"gateway.uplink.{kind}.plugin").PLUGIN,
            UplinkPlugin,
            CONTRACT,
        )
    if package is None:
        raise PluginFault(f"there is no folder gateway/uplink/{kind}, and no package that brings it")
    return loaded_plugin(_where(kind), package.load, UplinkPlugin, CONTRACT)


def _where(kind: str) -> str:
    return f"folder {FOLDER / kind}" if kind in _folders() else package_name(_packaged()[kind])


@cache
def _folders() -> tuple[str, ...]:
    return tuple(sorted(file.parent.name for file in FOLDER.glob("*/plugin.py")))


@cache
def _packaged() -> dict[str, EntryPoint]:
    return {one.name: one for one in sorted(entry_points(group=GROUP), key=lambda one: one.name)}
