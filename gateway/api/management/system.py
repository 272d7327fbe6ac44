"""`/about`: the versions and licences of everything that runs here."""

from __future__ import annotations

import platform
from importlib.metadata import distributions
from typing import Any

import msgspec

from gateway.aio.threads import Worker
from gateway.api.request import Answer, Request, answer
from gateway.api.route import Route
from gateway.core.role import Role
from gateway.pipeline.status.own_version import own_version


class Component(msgspec.Struct, frozen=True, kw_only=True):
    """Something that is delivered with the gateway."""

    name: str
    version: str
    licence: str


class SystemInfo(msgspec.Struct, frozen=True, kw_only=True):
    """What runs here."""

    version: str
    python: str
    system: str
    machine: str
    components: tuple[Component, ...]


def about_route(worker: Worker) -> Route:
    """Return the route. `worker` reads the packages' files."""

    async def show(_request: Request) -> Answer:
        return answer(await worker.run(about))

    return Route(
        method="GET",
        path="/about",
        role=Role.VIEWER,
        handle=show,
        summary="Versions and licences of everything that runs here.",
        gives=SystemInfo,
    )


def about() -> SystemInfo:
    """Reads the packages' own files."""
    components = []
    for one in distributions():
        fields = one.metadata
        name = fields["Name"]
        if name and name != "edge-gateway":
            components.append(Component(name=name, version=one.version, licence=_licence(fields)))
    return SystemInfo(
        version=own_version(),
        python=platform.python_version(),
        system=_system(),
        machine=platform.machine(),
        components=tuple(sorted(components, key=lambda found: found.name.lower())),
    )


def _licence(fields: Any) -> str:
    """An SPDX expression where there is one; else the first line, or what the classifiers say."""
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
