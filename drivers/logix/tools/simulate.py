"""Simulated controllers with the tags that a configuration reads."""

from __future__ import annotations

import asyncio
import contextlib
import struct
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from pathlib import Path
from typing import Final, cast

import msgspec

from drivers.logix.models import LogixLink, LogixTag
from drivers.logix.tools.controller import Controller
from drivers.logix.tools.project import PREDEFINED, CipError
from drivers.logix.tools.server import serve
from drivers.logix.variable import STRUCTURES, Variable
from drivers.logix.wire.types import BY_NAME
from gateway.aio.host.process import run_until_stopped
from gateway.config.load import load
from gateway.config.site import Site
from gateway.config.tags.tag_spec import point_of
from gateway.core.errors import ConfigError, LinkError
from gateway.core.point import Value, ValueType
from gateway.kit.simulate.screen import print_line
from gateway.kit.simulate.simulated_values import ValueLimits, ValueShape, generator_for, integer_limits
from gateway.kit.simulate.site import SimulatedSite
from gateway.kit.simulate.stepping import step_devices, step_site
from gateway.pipeline.plan.kinds import kinds

TICK_S: Final = 0.2


class _Shape(msgspec.Struct):
    """The shape of a tag or a member, inferred from the configured names."""

    name: str
    type: str = ""
    bits: int = 0  # the highest addressed bit, plus one
    dimensions: tuple[int, ...] = ()
    members: dict[str, _Shape] = {}


def controller_for(variables: Iterable[Variable]) -> Controller:
    """Return a controller with the smallest arrays and structures that contain all the variables."""
    top = _Shape("")
    for variable in variables:
        shape, path = top, variable.path
        parts = path.parts[1:] if path.program else path.parts
        for depth, part in enumerate(parts):
            name = f"{path.program}.{part.name}" if path.program and not depth else part.name
            shape = shape.members.setdefault(name.lower(), _Shape(name))
            sizes = [index + 1 for index in part.indexes]
            if depth == len(parts) - 1 and variable.type.dimensions:
                sizes = [*sizes[:-1], sizes[-1] - 1 + variable.type.elements] if sizes else []
                sizes = sizes or list(variable.type.dimensions)
            if len(sizes) > len(shape.dimensions):
                shape.dimensions = tuple(sizes)
            elif len(sizes) == len(shape.dimensions):
                shape.dimensions = tuple(map(max, sizes, shape.dimensions))
        if path.bit is None:
            shape.type = shape.type or variable.type.name
        else:
            shape.bits = max(shape.bits, path.bit + 1)
    types: dict[str, dict[str, str]] = {}
    return Controller(_declarations(top, types), types)


def _declarations(parent: _Shape, types: dict[str, dict[str, str]]) -> dict[str, str]:
    declared = {}
    for shape in parent.members.values():
        name = shape.type or ("LINT" if shape.bits > 32 else "DINT")
        if name == "STRUCT" or (shape.members and name not in {*PREDEFINED, "STRING"}):
            members = _declarations(shape, types) or {"Value": "REAL", "Valid": "BOOL"}
            name = f"UDT{len(types) + 1}"
            types[name] = members
        declared[shape.name] = name + (
            f"[{','.join(map(str, shape.dimensions))}]" if shape.dimensions else ""
        )
    return declared


class SimulatedLink:
    """The controller of one link. Read-only numbers, switches and arrays change; structures do not."""

    def __init__(self, site: Site, name: str) -> None:
        self.name: Final = name
        self.link: Final = cast("LogixLink", site.links[name].model)
        tags = [
            (point_of(device.name, tag_name, tag.model), cast("LogixTag", tag.model).variable())
            for device in site.devices_of(name)
            for tag_name, tag in device.as_read().tags.items()
        ]
        self.controller: Final = controller_for(variable for _, variable in tags)
        self.controller.route = self.link.route()
        self._moving: Final[list[tuple[str, Variable, Callable[[float], Value]]]] = []
        for point, variable in tags:
            if variable.type.name in STRUCTURES:
                continue
            motion = generator_for(point, _limits(variable), seed=0, start_ns=0)
            try:
                self._set(variable, motion(0))
            except (CipError, struct.error, AttributeError, TypeError):
                raise ConfigError(
                    f"{point.name}: found {variable.type} at {variable}, expected the type and dimensions "
                    "that the other tags of this link give it"
                ) from None
            if not point.writable:
                self._moving.append((point.name, variable, motion))

    def move(self, second: float) -> dict[str, Value]:
        """Set the read-only tags to their values at `second`, and return the scalars by `device/tag`."""
        shown = {}
        for name, variable, motion in self._moving:
            value = motion(second)
            self._set(variable, value)
            if not variable.type.dimensions:
                shown[name] = value
        return shown

    def _set(self, variable: Variable, value: Value) -> None:
        if not variable.type.dimensions:
            self.controller.set(str(variable), value)
        elif variable.type.name == "BOOL" and not variable.path.parts[-1].indexes:
            self.controller.set(f"{variable}[0]", [value] * variable.type.elements)
        else:
            self.controller.set(str(variable), [value] * variable.type.elements)


def _limits(variable: Variable) -> ValueLimits:
    scalar = variable.type._replace(dimensions=())
    if scalar.value_type is ValueType.STRING:
        return ValueLimits(shape=ValueShape.TEXT, characters=82)
    if scalar.value_type is ValueType.INT:
        atomic = BY_NAME[scalar.name]
        return integer_limits(8 * atomic.size, is_signed=atomic.format.islower())
    return ValueLimits(shape=ValueShape.SWITCH if scalar.name == "BOOL" else ValueShape.NUMBER)


@contextlib.asynccontextmanager
async def _listening(site: Site) -> AsyncIterator[Sequence[SimulatedLink]]:
    links = [
        SimulatedLink(site, name) for name, spec in site.links.items() if isinstance(spec.model, LogixLink)
    ]
    async with contextlib.AsyncExitStack() as stack:
        for link in links:
            host = link.link.host
            try:
                await stack.enter_async_context(serve(link.controller, host.host, host.port))
            except OSError as error:
                raise LinkError(
                    f"{link.name}: cannot listen on {host}: {error.strerror or error}; give this link a "
                    "`host` with 127.0.0.1 and a free port"
                ) from error
        yield links


async def simulate_site(plant: SimulatedSite) -> None:
    """Simulate a site's Logix controllers (a `SiteSimulator`), and report their values to the witness."""
    async with _listening(plant.site) as links:
        await step_site(links, plant)


def run_controllers(directory: Path, *, for_s: float | None) -> None:
    """Run the controllers until Ctrl-C or for `for_s` seconds. Raises `ConfigError` or `LinkError`."""
    site = load(directory, kinds())

    async def main() -> None:
        async with _listening(site) as links:
            if not links:
                raise ConfigError(f"{site.directory}: found no link with `driver: logix`, expected one")
            for link in links:
                print_line(f"{link.name}: listening on {link.link.host}")
            await step_devices(links, TICK_S, for_s)

    asyncio.run(run_until_stopped(main(), for_s=None))
