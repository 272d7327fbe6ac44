"""Interpret the options of `gateway simulate modbus` and start the simulation.

`load_map`, `modbus_links`: load the devices to simulate from a configuration, one of its links, or a file
with only a device map.
"""

from __future__ import annotations

import logging
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import click
import msgspec

from drivers.modbus.link import SERIAL, ModbusLink, TransportName
from drivers.modbus.tools.simulation import Simulated, simulate
from drivers.modbus.tools.simulator.faults import MEANINGS, Fault, Kind, parse
from drivers.modbus.tools.simulator.serve import ServeAddress
from gateway.aio.host.loop import run as run_loop
from gateway.aio.tls import TlsFileError, TlsFiles, server_context
from gateway.config.files import MAIN_FILE, main_file
from gateway.config.load import load
from gateway.config.mapfiles.maps import SITE_MAPS_DIRECTORY, Maps, installed_maps
from gateway.config.parsing.bounded_read import read_bounded
from gateway.config.parsing.reader import read
from gateway.config.parsing.scalars import choice
from gateway.config.parsing.tree import Mapping
from gateway.config.site import DeviceSpec, LinkSpec, Site
from gateway.config.values import HostPort
from gateway.core.errors import ConfigError
from gateway.core.serial_line import SerialLine
from gateway.kit.simulate.local_address import local_address
from gateway.pipeline.plan.kinds import kinds

PORT: Final = 5020
_LINE: Final = SerialLine(19_200, 8, "E", 1)

_UNIT_FIRST: Final = 1
_UNITS_MAX: Final = 247


class Options(msgspec.Struct, frozen=True, kw_only=True):
    """The command-line options that determine where links are served."""

    transport: TransportName | None = None
    listen: HostPort | None = None
    serial: str = ""
    line: SerialLine | None = None
    is_pty: bool = False
    tls: TlsFiles = TlsFiles()

    @property
    def is_on_line(self) -> bool:
        """Whether a serial port or a pseudo-terminal was requested."""
        return self.is_pty or bool(self.serial)

    def listen_address(self, link: ModbusLink, number: int) -> ServeAddress:
        """Return where to serve the link with index `number`: as configured, unless the
        options override it.
        """
        transport = self.transport or _adapt_transport(
            link.transport, on_line=self.is_on_line, listens=self.listen is not None
        )
        line = self.line or link.serial or _LINE
        if transport in SERIAL:
            if self.listen is not None:
                raise click.UsageError(
                    f"--listen cannot be used with --transport {transport}: use {transport}_over_tcp"
                )
            return ServeAddress(transport=transport, serial_port=self.serial, line=line)
        if self.is_on_line:
            raise click.UsageError(
                f"--serial or --pty cannot be used with --transport {transport}: use rtu or ascii"
            )
        at = self.listen or local_address(link.host) or HostPort("127.0.0.1", PORT + number)
        port = at.port + number if self.listen is not None and at.port else at.port
        try:
            context = server_context(self.tls) if transport == "tls" else None
        except TlsFileError as error:
            raise click.UsageError(f"--transport tls: {error}") from None
        return ServeAddress(transport=transport, host=at.host, port=port, tls=context)


def _adapt_transport(transport: TransportName, *, on_line: bool, listens: bool) -> TransportName:
    """Return the equivalent of a link's transport on a serial line or on a network."""
    if on_line and transport not in SERIAL:
        return "ascii" if transport == "ascii_over_tcp" else "rtu"
    if listens and transport in SERIAL:
        return "ascii_over_tcp" if transport == "ascii" else "rtu_over_tcp"
    return transport


def links_to_simulate(
    links: Sequence[tuple[LinkSpec, list[DeviceSpec]]], options: Options
) -> list[Simulated]:
    """Return the links to simulate and where each is served. Raises `click.UsageError` or `ConfigError`."""
    result: list[Simulated] = []
    networks = 0
    for spec, devices in links:
        assert isinstance(spec.model, ModbusLink)
        endpoint = options.listen_address(spec.model, networks)
        networks += endpoint.is_network
        result.append(Simulated(name=spec.name, place=endpoint, devices=tuple(devices)))
    if options.serial and len(result) > 1:
        names = ", ".join(link.name for link in result)
        raise ConfigError(
            f"--serial: found links {names}, expected only one link on a port: select it with --link"
        )
    return result


def run_modbus(
    source: Path,
    *,
    link: str | None,
    listen: HostPort | None,
    transport: TransportName | None,
    serial: str | None,
    line: SerialLine | None,
    is_pty: bool,
    cert: Path | None,
    key: Path | None,
    ca: Path | None,
    faults: Sequence[str],
    seed: int,
    fills_holes: bool,
    for_s: float | None,
) -> int:
    """Run the simulator and return the exit code. Raises `ConfigError`, `LinkError` or `click.UsageError`."""
    if sum(map(bool, (listen, serial, is_pty))) > 1:
        raise click.UsageError("--listen, --serial and --pty are mutually exclusive")
    options = Options(
        transport=transport,
        listen=listen,
        serial=serial or "",
        line=line,
        is_pty=is_pty,
        tls=TlsFiles(ca=ca, cert=cert, key_file=key),
    )
    links = links_to_simulate(modbus_links(load_map(source), link), options)
    rules = [read_fault(text) for text in faults]
    logging.getLogger("gateway").addHandler(logging.NullHandler())  # the dashboard shows everything relevant
    return run_loop(simulate(links, faults=rules, seed=seed, fills_holes=fills_holes, for_s=for_s))


def read_fault(text: str) -> Fault:
    """Parse the rule of a --fault option. Raises `click.BadParameter`."""
    try:
        return parse(text)
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--fault") from None


def faults_help() -> str:
    """Return help text that lists every kind of fault and the keys of a rule."""
    width = max(len(kind.value) for kind in Kind)
    lines = [f"  {kind.value:<{width}}  {MEANINGS[kind].replace('`', '')}" for kind in Kind]
    keys = (
        "link=NAME unit=N function=N probability=0.1 count=N for=10s; time, code, bytes, pieces where "
        "mentioned above"
    )
    return "\n".join(
        ["kind=…", *lines, "", f"and {keys}", "for example --fault unit=3,kind=drop,probability=0.1"]
    )


def load_map(source: Path) -> Site:
    """Load a configuration, or build a site with units 1, 2, 3 … from a device map or a file of templates.

    `source` is a file, a directory, or the name of a bundled map. Raises `ConfigError` with all its problems.
    """
    if not source.exists():
        maps = Maps(installed_maps())
        if str(source) in maps.paths:
            return _site_from_templates([str(source)])
        expected = (
            "a configuration, a device map or its name (`gateway maps` lists "
            f"them){maps.suggest(str(source))}"
        )
        raise ConfigError(f"{source}: found no such file, expected {expected}")
    file = main_file(source)
    keys, templates = _outline(file)
    if "template" in keys and "map" in keys:
        return _site_from_templates([file.stem], own_map=file)
    if templates and "devices" not in keys:
        return _site_from_templates(templates[:_UNITS_MAX], include=file)
    return load(source, kinds())


def _outline(file: Path) -> tuple[set[str], list[str]]:
    """Return the top-level keys of a file and the names of its templates.

    Both are empty if it cannot be read.
    """
    try:
        node, _problems = read(read_bounded(file), str(file))
    except OSError:
        return set(), []
    if not isinstance(node, Mapping):
        return set(), []
    templates = node.items.get("templates")
    names = [str(name) for name in templates.items] if isinstance(templates, Mapping) else []
    return {str(key) for key in node.items}, names


def _site_from_templates(
    names: list[str], *, own_map: Path | None = None, include: Path | None = None
) -> Site:
    """Build a site with one device for each template."""
    lines = ["version: 1", "gateway: {name: simulator}"]
    if include is not None:
        lines.append(f"include: [{_quote(str(include.resolve()))}]")
    lines += ["links: {simulated: {driver: modbus, host: 127.0.0.1}}", "devices:"]
    lines += [
        f"  {_quote(name)}: {{link: simulated, unit: {unit}, use: {_quote(name)}}}"
        for unit, name in enumerate(names, _UNIT_FIRST)
    ]
    with tempfile.TemporaryDirectory(prefix="gateway-simulate-") as folder:
        if own_map is not None:
            Path(folder, SITE_MAPS_DIRECTORY).mkdir()
            Path(folder, SITE_MAPS_DIRECTORY, own_map.name).symlink_to(own_map.resolve())
        site_file = Path(folder, MAIN_FILE)
        site_file.write_text("\n".join(lines) + "\n")
        return load(site_file, kinds())


def _quote(text: str) -> str:
    return '"' + text.replace("\\", "\\\\").replace('"', '\\"') + '"'


def modbus_links(site: Site, only: str | None) -> list[tuple[LinkSpec, list[DeviceSpec]]]:
    """Return the Modbus client links with their devices.

    Raises `ConfigError` if there are none or `only` is unknown.
    """
    links = {
        name: spec for name, spec in site.links.items() if spec.driver == "modbus" and not spec.is_server
    }
    if only is not None and only not in links:
        raise ConfigError(f"--link: found {only!r}, expected {choice(only, links)}")
    result: list[tuple[LinkSpec, list[DeviceSpec]]] = []
    for name, spec in links.items():
        devices = site.devices_of(name)
        if devices and only in (None, name):
            result.append((spec, devices))
    if not result:
        raise ConfigError(f"{site.directory}: found no Modbus device, expected at least one to simulate")
    return result
