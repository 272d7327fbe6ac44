"""Simulated controllers: python-snap7's server, with the memory that a configuration expects."""

from __future__ import annotations

import contextlib
import signal
import socket
import threading
import time
from pathlib import Path
from typing import Any, Final

from snap7.datatypes import S7Area, S7WordLen
from snap7.error import S7Error
from snap7.server import Server
from snap7.type import SrvArea

from drivers.s7.assemble import LinkParts
from drivers.s7.models import S7Link
from drivers.s7.variable import Area, Variable
from gateway.client.simulate.screen import print_line
from gateway.client.simulated_values import ValueLimits, ValueShape, generator_for, integer_limits
from gateway.config.load import load
from gateway.core.errors import ConfigError, LinkError
from gateway.core.point import Value, ValueType
from gateway.pipeline.plan.kinds import kinds

TICK_S: Final = 0.2
_AREAS: Final = {Area.INPUTS: SrvArea.PE, Area.OUTPUTS: SrvArea.PA, Area.FLAGS: SrvArea.MK}


class SimulatedController(Server):
    """A simulated S7 controller.

    It handles bit writes itself, because the library's server would write a whole byte.
    """

    def __init__(self, parts: LinkParts) -> None:
        super().__init__(log=False)
        self._moving = []
        sizes: dict[tuple[Area, int], int] = {}
        for member in (variable for variables in parts.variables.values() for variable in variables):
            sizes[member.area, member.db] = max(
                sizes.get((member.area, member.db), 0), member.byte + member.size
            )
        for (area, db), size in sizes.items():
            self.register_area(_AREAS.get(area, SrvArea.DB), db, bytearray(size))
        for layout, variables in parts.variables.items():
            for point, variable in zip(layout.points, variables, strict=True):
                motion = generator_for(point, _value_limits(variable), seed=0, start_ns=0)
                self._set(variable, motion(0))
                if not point.writable:
                    self._moving.append((point.name, variable, motion))

    def move(self, second: float) -> dict[str, Value]:
        """Update all read-only variables to their values at time `second`, and return these by
        `device/tag`.
        """
        values = {}
        for name, variable, motion in self._moving:
            values[name] = motion(second)
            self._set(variable, values[name])
        return values

    def _set(self, variable: Variable, value: Value) -> None:
        key = S7Area(variable.area), variable.db
        with self.area_locks[key]:
            memory, data = self.memory_areas[key], variable.encode(value)
            if variable.type == "bool":
                data = bytes([memory[variable.byte] & ~(1 << variable.bit) | data[0] << variable.bit])
            memory[variable.byte : variable.byte + len(data)] = data

    def _parse_address_specification(self, addr_spec: bytes) -> dict[str, Any]:
        return {**super()._parse_address_specification(addr_spec), "bit": addr_spec[-1] & 7}

    def _parse_write_address(self, request: dict[str, Any]) -> Any:
        parsed, item = super()._parse_write_address(request), request["parameters"].get("address_spec", {})
        if parsed is None or item.get("word_len") != S7WordLen.BIT:
            return parsed
        area, db, byte, _, data = parsed
        with contextlib.suppress(LookupError):  # out of range: the library rejects the write
            self._set(Variable(Area(area), db, byte, item["bit"], "bool"), bool(data[0]))
        return area, db, byte, 0, bytearray()


def _value_limits(variable: Variable) -> ValueLimits:
    if variable.type == "string":
        return ValueLimits(shape=ValueShape.TEXT, characters=variable.characters)
    if variable.value_type is ValueType.INT:
        return integer_limits(8 * variable.size, is_signed=variable.code.islower())
    return ValueLimits(shape=ValueShape.SWITCH if variable.type == "bool" else ValueShape.NUMBER)


def run_controllers(directory: Path, *, for_s: float | None) -> None:
    """Run the simulated controllers until Ctrl-C or for `for_s` seconds.

    Raises `ConfigError` or `LinkError`.
    """
    site, stop = load(directory, kinds()), threading.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stop.set())
    controllers = []
    with contextlib.ExitStack() as stack:
        for name, spec in site.links.items():
            if isinstance(spec.model, S7Link):
                host = spec.model.host
                controllers.append(SimulatedController(LinkParts(spec, site.devices_of(name), site.scans)))
                try:
                    controllers[-1].start_to(socket.gethostbyname(host.host), host.port)
                except (OSError, S7Error) as error:
                    raise LinkError(f"{name}: {error}; try `host: 127.0.0.1:1102` for this link") from error
                stack.callback(controllers[-1].stop)
                print_line(f"{name}: listening on {host}")
        if not controllers:
            raise ConfigError(f"{site.directory}: found no link with `driver: s7`, expected one")
        started_s = time.monotonic()
        while not stop.wait(TICK_S) and (for_s is None or time.monotonic() < started_s + for_s):
            for controller in controllers:
                controller.move(time.monotonic() - started_s)
