"""Loads plug-ins and their parts, turning failures into errors that name the package."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import lru_cache
from importlib import import_module, metadata
from importlib.metadata import EntryPoint, EntryPoints
from typing import Any, Protocol, TypeVar

from gateway.core.errors import GatewayError

T = TypeVar("T")


class PluginError(GatewayError):
    """A driver or uplink cannot be used. The message gives its package and the reason."""


class Plugin(Protocol):
    """A `DriverPlugin` or an `UplinkPlugin`, or a `Feature`."""

    @property
    def contract(self) -> int: ...


PluginT = TypeVar("PluginT", bound=Plugin)


def entry_points(*, group: str) -> EntryPoints:
    """Return the entry points of a group. All groups share one search of the installed packages."""
    return _search_packages(tuple(sys.path))(group=group)


@lru_cache(maxsize=1)
def _search_packages(_path: tuple[str, ...]) -> Callable[..., EntryPoints]:
    return metadata.entry_points().select


def lazy_part(reference: str) -> Callable[..., Any]:
    """Return a plug-in method that imports and returns `"module:NAME"` or `"module"`, for any arguments."""
    module, _, name = reference.partition(":")

    def import_part(*_args: object, **_keywords: object) -> object:
        imported = import_module(module)
        return getattr(imported, name) if name else imported

    return import_part


def package_name(package: EntryPoint) -> str:
    """Return the name and version of an entry point's package, for messages."""
    distribution = package.dist
    return (
        f"package {distribution.name} {distribution.version}"
        if distribution is not None
        else f"package of {package.value}"
    )


def describe_missing(part: object, protocol: type) -> str:
    """Return the end of a sentence that names the members of `protocol` that `part` lacks."""
    members = sorted({*dir(protocol), *protocol.__annotations__})
    missing = [name for name in members if not name.startswith("_") and not hasattr(part, name)]
    return f"does not fully implement {protocol.__name__}: it lacks {', '.join(missing) or 'a member'}"


def load_guarded(label: str, load: Callable[[], T]) -> T:
    """Call `load()` and convert any failure to `PluginError`. `label` names the plug-in in the message."""
    try:
        return load()
    except (Exception, SystemExit) as error:
        raise PluginError(f"{label} failed to load: {type(error).__name__}: {error}") from error


def load_plugin(label: str, load: Callable[[], object], expected: type[PluginT], contract: int) -> PluginT:
    """Load a plug-in like `load_guarded`, and check its type and contract version."""
    plugin, name = load_guarded(label, load), expected.__name__
    if not isinstance(plugin, expected):
        article = "an" if name[0] in "AEIOU" else "a"
        raise PluginError(f"{label} has {type(plugin).__name__} as its plugin, expected {article} {name}")
    if plugin.contract != contract:
        kind = name.removesuffix("Plugin").lower()
        raise PluginError(
            f"{label} is for version {plugin.contract} of the {kind} contract, expected {contract}: install "
            "a version that is compatible with this gateway"
        )
    return plugin
