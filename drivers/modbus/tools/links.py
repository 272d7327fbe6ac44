"""Which wire a tool works on: a link of a configuration, or one made of options."""

from __future__ import annotations

import ssl
from typing import Any

import msgspec

from drivers.modbus.link import SERIAL, ModbusLink
from drivers.modbus.one_shot_client import OneShotClient
from gateway.aio.clock import SystemClock
from gateway.client.link_keys import open_tls
from gateway.client.probe.links import link_of_config, link_of_options
from gateway.core.errors import LinkError


class Wire(msgspec.Struct, frozen=True):
    """One link, as its model has it. `name`: the configuration's, or "device"."""

    name: str
    model: ModbusLink
    tls: ssl.SSLContext | None = None

    def client(self) -> OneShotClient:
        """A connection of its own."""
        return OneShotClient(self.model, clock=SystemClock(), tls=self.tls)

    @property
    def is_serial(self) -> bool:
        """A port that only one process can have."""
        return self.model.transport in SERIAL


def wire_of_config(directory: str, name: str) -> Wire:
    """A Modbus link of the configuration in a directory. Raises `ConfigError`."""
    return Wire(name, *link_of_config(directory, name, ModbusLink, open_tls, what="Modbus link"))


def wire_of_options(options: dict[str, Any]) -> Wire:
    """A link made of what would stand in YAML; None is not there. Raises `click.UsageError`."""
    if options.get("transport") is None and options.get("port") is not None:
        options = {**options, "transport": "rtu"}
    return Wire("device", *link_of_options("modbus", options, ModbusLink, open_tls))


def explained(error: LinkError, wire: Wire) -> LinkError:
    """The same, with what to do about a port that a gateway holds."""
    if wire.is_serial and "in use" in str(error):
        return LinkError(
            f"{error}\nA serial port has one owner. If that is a running gateway, stop it first "
            f"(systemctl stop edge-gateway), or look at what it says and hears: gateway frames {wire.name}"
        )
    return error
