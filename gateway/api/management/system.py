"""The `/about` route: versions and licences of the gateway and its installed packages."""

from __future__ import annotations

import platform
from importlib.metadata import distributions
from typing import Any

import msgspec

from gateway.aio.host.software_version import software_version
from gateway.aio.tasks.threads import Worker
from gateway.api.request import Request, Response, json_response
from gateway.api.route import Route
from gateway.core.role import Role


class Component(msgspec.Struct, frozen=True, kw_only=True):
    """A third-party package that is shipped with the gateway."""

    name: str
    version: str
    licence: str


class InstalledFile(msgspec.Struct, frozen=True, kw_only=True):
    """A plug-in file. `errors` says why it or its functions cannot be used."""

    name: str
    sha256: str
    functions: tuple[str, ...]
    errors: tuple[str, ...]


class SystemInfo(msgspec.Struct, frozen=True, kw_only=True):
    """Versions of the gateway, Python, the operating system and the installed packages."""

    version: str
    python: str
    system: str
    machine: str
    components: tuple[Component, ...]
    plugin_files: tuple[InstalledFile, ...] = ()


def about_route(worker: Worker) -> Route:
    """Return the route. `worker` reads the packages' files."""

    async def show(_request: Request) -> Response:
        return json_response(await worker.run(about))

    return Route(
        method="GET",
        path="/about",
        role=Role.VIEWER,
        handle=show,
        summary="Get the versions and licences of the gateway and its components.",
        gives=SystemInfo,
    )


def about() -> SystemInfo:
    """Collect version and licence information from the metadata files of the installed packages."""
    from gateway.config.plugin_files.declarations import plugin_files

    components = []
    for distribution in distributions():
        fields = distribution.metadata
        name = fields["Name"]
        if name and name != "edge-gateway":
            components.append(Component(name=name, version=distribution.version, licence=_licence(fields)))
    return SystemInfo(
        version=software_version(),
        python=platform.python_version(),
        system=_system(),
        machine=platform.machine(),
        components=tuple(sorted(components, key=lambda found: found.name.lower())),
        plugin_files=tuple(
            InstalledFile(
                name=file.path.name,
                sha256=file.digest,
                functions=(*file.functions,),
                errors=(*file.errors(),),
            )
            for file in plugin_files()
        ),
    )


def _licence(fields: Any) -> str:
    """Return a package's licence: its SPDX expression, else its classifiers, else the first line of
    `License`.
    """
    if expression := fields.get("License-Expression"):
        return str(expression)
    classifiers = [
        text.rpartition(" :: ")[2] for text in fields.get_all("Classifier", []) if "License" in text
    ]
    return ", ".join(classifiers) or str(fields.get("License", "")).strip().partition("\n")[0][:60]


def _system() -> str:
    try:
        return platform.freedesktop_os_release()["PRETTY_NAME"]
    except (OSError, KeyError):
        return platform.platform()
