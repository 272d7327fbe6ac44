"""Select the link that a tool uses: one from a configuration, or one built from command-line options."""

from __future__ import annotations

import ssl
from typing import Any

import msgspec

from drivers.modbus.link import SERIAL, ModbusLink
from drivers.modbus.one_shot_client import OneShotClient
from gateway.aio.clock import SystemClock
from gateway.core.errors import LinkError, PortInUseError
from gateway.kit.link_keys import open_tls
from gateway.kit.probe.links import link_of_config, link_of_options


class ToolLink(msgspec.Struct, frozen=True):
    """The link that a tool uses. `name` is its name in the configuration, or "device"."""

    name: str
    model: ModbusLink
    tls: ssl.SSLContext | None = None

    def client(self) -> OneShotClient:
        """Return a client with a dedicated connection to this link."""
        return OneShotClient(self.model, clock=SystemClock(), tls=self.tls)

    @property
    def is_serial(self) -> bool:
        """Whether the link uses a serial port, which only one process can open."""
        return self.model.transport in SERIAL


def link_from_config(directory: str, name: str) -> ToolLink:
    """Load a Modbus link from the configuration in a directory. Raises `ConfigError`."""
    return ToolLink(name, *link_of_config(directory, name, ModbusLink, open_tls, what="Modbus link"))


def link_from_options(options: dict[str, Any]) -> ToolLink:
    """Build a link from options named like its YAML keys; None means unset. Raises `click.UsageError`."""
    if options.get("transport") is None and options.get("port") is not None:
        options = {**options, "transport": "rtu"}
    return ToolLink("device", *link_of_options("modbus", options, ModbusLink, open_tls))


def with_port_advice(error: LinkError, wire: ToolLink) -> LinkError:
    """Return `error`, with advice added if the serial port is in use, possibly by a running gateway."""
    if isinstance(error.__cause__, PortInUseError):
        return LinkError(
            f"{error}\nOnly one process can open a serial port. If a running gateway has it, stop the "
            f"gateway first (systemctl stop edge-gateway), or view its traffic: gateway frames {wire.name}"
        )
    return error
