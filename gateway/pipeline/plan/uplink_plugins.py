"""Discovers uplinks in `gateway/uplink` and in installed packages, and loads them on demand."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache
from importlib import import_module
from importlib.metadata import EntryPoint
from pathlib import Path
from typing import Final

from gateway.config.models import UplinkModel
from gateway.config.plugins.packages import (
    PluginError,
    describe_missing,
    entry_points,
    load_guarded,
    load_plugin,
    package_name,
)
from gateway.config.site import Site, UplinkSpec
from gateway.core.errors import Problem
from gateway.pipeline.flow.uplink import CONTRACT, CompiledUplink, Uplink, UplinkPlugin, UplinkPorts

GROUP: Final = "edge_gateway.uplinks"
"""The entry point group in which a package registers its uplink: `kafka = "kafka_uplink.plugin:PLUGIN"`."""
FOLDER: Final = Path(__file__).parents[2] / "uplink"


@cache
def uplink_kinds() -> tuple[str, ...]:
    """Return all installed uplink kinds, built-in ones first, without loading them."""
    return tuple(dict.fromkeys([*_folders(), *_installed_entry_points()]))


def is_shipped(kind: str) -> bool:
    """Return whether an uplink kind is built in."""
    return kind in _folders()


@cache
def uplink_error(kind: str) -> str:
    """Return why an uplink kind is unusable, or an empty string if it is usable.

    Loads its model and compiler.
    """
    try:
        load_config_model(kind)
        _load_compiler(kind)
    except PluginError as error:
        return str(error)
    return ""


@cache
def load_config_model(kind: str) -> type[UplinkModel]:
    """Return the configuration model of an uplink kind. Raises `PluginError`."""
    model = load_guarded(_origin(kind), _plugin(kind).model)
    if model is None:
        raise PluginError(f"{_origin(kind)} has no model()")
    return model


def compile_uplink(site: Site, spec: UplinkSpec) -> CompiledUplink:
    """Compile an uplink with its plug-in.

    A third-party plug-in's failure is returned as a configuration problem.
    """
    compiler = _load_compiler(spec.kind)
    if spec.kind in _folders():
        return compiler(site, spec)
    try:
        compiled: object = compiler(site, spec)
        if isinstance(compiled, CompiledUplink):
            return compiled
        failure = f"returned {type(compiled).__name__}, which {describe_missing(compiled, CompiledUplink)}"
    except Exception as error:  # noqa: BLE001 - third-party code; the error is reported with its location
        failure = f"failed: {type(error).__name__}: {error}"
    actual = f"kind '{spec.kind}': {_origin(spec.kind)} {failure}"
    return _FailedUplink(Problem((*spec.path, "kind"), actual, "a plug-in that can compile this uplink"))


def load_connection_tester(kind: str) -> object:
    """Return the result of an uplink kind's `connection_tester`. Raises `PluginError`."""
    return load_guarded(_origin(kind), _plugin(kind).connection_tester)


def uplink_errors() -> Iterator[str]:
    """Yield a message for each third-party uplink that cannot be used."""
    for kind, package in _installed_entry_points().items():
        if kind in _folders():
            origin = package_name(package)
            yield f"uplink {kind} from {origin} is ignored: the gateway has a built-in uplink {kind}"
        elif reason := uplink_error(kind):
            yield f"uplink {kind} cannot be used: {reason}"


class _FailedUplink:
    """A placeholder for an uplink that failed to compile. Its problem rejects the configuration."""

    def __init__(self, problem: Problem) -> None:
        self.made_from: Final = ()
        self.problems: Final = (problem,)

    def make_uplink(self, ports: UplinkPorts) -> Uplink:
        raise PluginError(f"{ports.state}: {self.problems[0].found}")


def _load_compiler(kind: str) -> Callable[[Site, UplinkSpec], CompiledUplink]:
    compiler = load_guarded(_origin(kind), _plugin(kind).uplink)
    if compiler is None:
        raise PluginError(f"{_origin(kind)} has no uplink()")
    return compiler


@cache
def _plugin(kind: str) -> UplinkPlugin:
    package = _installed_entry_points().get(kind)
    if kind in _folders():
        return load_plugin(
            _origin(kind),
            lambda: import_module(f"gateway.uplink.{kind}.plugin").PLUGIN,
            UplinkPlugin,
            CONTRACT,
        )
    if package is None:
        raise PluginError(
            f"there is no directory gateway/uplink/{kind}, and no installed package provides it"
        )
    return load_plugin(_origin(kind), package.load, UplinkPlugin, CONTRACT)


def _origin(kind: str) -> str:
    return (
        f"directory {FOLDER / kind}" if kind in _folders() else package_name(_installed_entry_points()[kind])
    )


@cache
def _folders() -> tuple[str, ...]:
    return tuple(sorted(file.parent.name for file in FOLDER.glob("*/plugin.py")))


@cache
def _installed_entry_points() -> dict[str, EntryPoint]:
    return dict(sorted({entry.name: entry for entry in entry_points(group=GROUP)}.items()))
