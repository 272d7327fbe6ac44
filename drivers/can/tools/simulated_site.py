"""The J1939 devices of a simulated site, served as an slcan serial adapter over TCP."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from functools import partial
from typing import NamedTuple
from urllib.parse import urlsplit

from drivers.can.database.model import Message, Signal
from drivers.can.j1939.address import ParameterAddress
from drivers.can.j1939.parameters import common_parameters
from drivers.can.models import CanDevice, CanLink, CanTag
from drivers.can.signals.encoding import compose
from drivers.can.wire.frame import EXTENDED_MASK
from drivers.can.wire.j1939.identifier import join
from gateway.config.site import DeviceSpec
from gateway.kit.simulate.simulated_values import ValueGenerator, ValueLimits, generator_for
from gateway.kit.simulate.site import SimulatedSite


class _Parameter(NamedTuple):
    tag: str
    signal: Signal
    motion: ValueGenerator


async def simulate_site(plant: SimulatedSite) -> None:
    """Simulate the `at: "spn:…"` tags of links with `channel: socket://…`. Implements `SiteSimulator`."""
    async with asyncio.TaskGroup() as group:
        for link, model in plant.links(CanLink):
            group.create_task(_serve(plant, urlsplit(model.channel).netloc, plant.site.devices_of(link.name)))


async def _serve(plant: SimulatedSite, address: str, devices: list[DeviceSpec]) -> None:
    """Serve one link, sending each message once per simulation step."""
    messages = [(device, *entry) for device in devices for entry in _messages(device).items()]
    listeners: set[asyncio.StreamWriter] = set()
    host, _, port = address.rpartition(":")
    server = await asyncio.start_server(partial(_adapter, listeners), host, int(port))
    try:
        while True:
            lines = b"".join([_line(plant, *entry) for entry in messages])
            for listener in listeners:
                listener.write(lines)
            await asyncio.sleep(plant.step_ns / 1e9)
    finally:
        server.close()
        for listener in listeners:
            listener.transport.abort()


async def _adapter(
    listeners: set[asyncio.StreamWriter], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Handle one client connection, ignoring slcan commands such as setting the bit rate."""
    listeners.add(writer)
    try:
        with contextlib.suppress(ConnectionError):
            while await reader.read(4096):
                pass
    finally:
        listeners.discard(writer)
        writer.close()


def _messages(device: DeviceSpec) -> dict[Message, list[_Parameter]]:
    parameters: defaultdict[Message, list[_Parameter]] = defaultdict(list)
    for tag in device.tags.values():
        if isinstance(tag.model, CanTag) and isinstance(address := tag.model.at.place, ParameterAddress):
            message, signal = common_parameters().by_spn[address.spn]
            motion = generator_for(tag.point, ValueLimits(), seed=0, start_ns=0)
            parameters[message].append(_Parameter(tag.point.name, signal, motion))
    return parameters


def _line(plant: SimulatedSite, device: DeviceSpec, message: Message, parameters: list[_Parameter]) -> bytes:
    """Return the message with its current values as an slcan line for a 29-bit frame."""
    assert isinstance(device.model, CanDevice)
    values = {parameter.signal.name: parameter.motion(plant.second()) for parameter in parameters}
    for parameter in parameters:
        plant.witness.shows(parameter.tag, values[parameter.signal.name], resolution=parameter.signal.scale)
    identifier = join(message.pgn, source=device.model.source or 0) & EXTENDED_MASK
    data = compose(message, values, None)
    return f"T{identifier:08X}{len(data):X}{data.hex().upper()}\r".encode()
