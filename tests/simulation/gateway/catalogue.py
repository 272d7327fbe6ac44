"""All parts that a site can have. A part may use those before it."""

from __future__ import annotations

from tests.simulation.gateway.changes import engineer, pumps, receivers
from tests.simulation.gateway.parts import (
    actuator,
    bank,
    bridges,
    camera,
    commands,
    dnp3,
    history,
    host,
    iec104,
    meter,
    modbus,
    opcua,
    press,
    senders,
    tank,
    uplinks,
)
from tests.simulation.gateway.parts.device import DEVICES
from tests.simulation.gateway.parts.part import Part
from tests.simulation.gateway.story import Site

PARTS: dict[str, type[Part]] = {
    part.name: part
    for part in (
        host.Process,
        host.Disk,
        host.Clock,
        modbus.Plc,
        iec104.Station,
        dnp3.Rtu,
        camera.Camera,
        uplinks.Cloud,
        uplinks.Scada,
        uplinks.Rest,
        modbus.Panel,
        iec104.Centre,
        dnp3.Master,
        opcua.Mes,
        history.History,
        actuator.Actuator,
        actuator.Operator,
        commands.Commands,
        bridges.Follower,
        bridges.Bay,
        bridges.Lever,
        meter.Meter,
        tank.Tank,
        press.Press,
        senders.Tool,
        senders.Gauge,
        bank.Bank,
        pumps.Pumps,
        receivers.East,
        receivers.West,
        receivers.Host,
        receivers.Hook,
        receivers.Dispatch,
        receivers.Utility,
        receivers.Hmi,
        receivers.Archive,
        engineer.Engineer,
    )
}
ALWAYS = ("gateway", "disk", "clock")  # present even if a story does not list them


def is_complete(site: Site) -> bool:
    """Return whether a site has a device, and everything that its parts need."""
    if "pair" in site:  # it has its own plant
        return True
    return any(name in site for name in (*DEVICES, "pumps")) and all(PARTS[name].fits(site) for name in site)
