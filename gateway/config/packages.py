"""What packages of others bring: loaded with care, and named where it cannot be used."""

from __future__ import annotations

from collections.abc import Callable
from importlib.metadata import EntryPoint
from typing import Protocol, TypeVar

from gateway.core.errors import GatewayError

T = TypeVar("T")


class PluginFault(GatewayError):
    """A driver or uplink cannot be used. Says of which package it is, and why."""


class Plugin(Protocol):
    """A `DriverPlugin` or an `UplinkPlugin`, or a `Feature`."""

    @property
    def contract(self) -> int: ...


PluginT = TypeVar("PluginT", bound=Plugin)


def package_name(package: EntryPoint) -> str:
    """With its version, for people."""
    found = package.dist
    return f"package {found.name} {found.version}" if found is not None else f"package of {package.value}"


def loaded(where: str, load: Callable[[], T]) -> T:
    """`load()`. Raises `PluginFault` where it fails, whatever the reason. `where`: whose it is."""
    try:
        return load()
    except (Exception, SystemExit) as error:
        raise PluginFault(f"{where} does not load: {type(error).__name__}: {error}") from error


def loaded_plugin(where: str, load: Callable[[], object], expected: type[PluginT], contract: int) -> PluginT:
    """The same of a plugin, which must be for this version of its contract."""
    plugin, name = loaded(where, load), expected.__name__
    if not isinstance(plugin, expected):
        article = "an" if name[0] in "AEIOU" else "a"
        raise PluginFault(f"{where} has {type(plugin).__name__} as its plugin, expected {article} {name}")
    if plugin.contract != contract:
        kind = name.removesuffix("Plugin").lower()
        raise PluginFault(
            f"{where} is for version {plugin.contract} of the {kind} contract, expected {contract}: "
            "install the version of it that fits this gateway"
        )
    return plugin
