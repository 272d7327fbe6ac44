"""Clients that send one command to a server of the gateway, and return whether it was confirmed."""

from __future__ import annotations

import struct
from asyncio import StreamReader, StreamWriter
from contextlib import suppress

from drivers.dnp3.wire import controls, requests
from drivers.dnp3.wire.events import Event, Failed, ResponseComplete
from drivers.dnp3.wire.master import MasterSession, MasterSettings
from drivers.opcua import structures
from drivers.opcua.client_channel import ClientChannel, Security
from drivers.opcua.one_shot_client import OneShotClient
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId, Variant
from gateway.core.errors import LinkError, RemoteProtocolError
from tests.aio.memory import LoopClock
from tests.conformance import iec104_station as terms
from tests.simulation.gateway.parts.actuator import SET_POINTS, SWITCHES
from tests.simulation.gateway.parts.modbus import frame, read_frame
from tests.simulation.gateway.parts.opcua import NAMESPACE, VALUE_ATTRIBUTE
from tests.simulation.gateway.parts.registers import MASK_WRITE, WRITE, WRITE_COIL, WRITE_MANY
from tests.simulation.gateway.peers.dnp3 import Line
from tests.simulation.gateway.peers.iec104 import Link, encode_float

ADDRESSES = {tag: address for address, tag in enumerate((*SET_POINTS, *SWITCHES, "horn"), 1)}
C_SC_NA_1, ACTIVATION, SHORT_PULSE = 45, 6, 4
DATA_TYPE_ATTRIBUTE = 14


async def write_modbus(reader: StreamReader, writer: StreamWriter, values: dict[str, int]) -> bool:
    """Write adjacent registers, the horn's coil, or one or all of the switches in register 0."""
    first, count = next(iter(values)), len(values)
    if first in SWITCHES:
        word = sum(value << SWITCHES.index(tag) for tag, value in values.items())
        request = struct.pack(">BHH", WRITE, 0, word)
        if count == 1:
            request = struct.pack(">BHHH", MASK_WRITE, 0, 0xFFFF ^ 1 << SWITCHES.index(first), word)
    elif first == "horn":
        request = struct.pack(">BHH", WRITE_COIL, ADDRESSES[first], 0xFF00)
    else:
        request = struct.pack(
            f">BHHB{count}H", WRITE_MANY, ADDRESSES[first], count, 2 * count, *values.values()
        )
    writer.write(frame(1, request))
    return request.startswith((await read_frame(reader))[1])


async def write_iec104(reader: StreamReader, writer: StreamWriter, values: dict[str, int]) -> bool:
    ((tag, value),) = values.items()
    link = Link(writer)
    link.control(terms.STARTDT_ACT)
    await link.read(reader)
    if tag in SET_POINTS:
        link.send(terms.C_SE_NC_1, ACTIVATION, encode_float(ADDRESSES[tag], value))
    else:
        link.send(C_SC_NA_1, ACTIVATION, bytes([ADDRESSES[tag], 0, 0, value | SHORT_PULSE * (tag == "horn")]))
    while True:
        _, asdu = await link.read(reader)
        if asdu and asdu[0] in {C_SC_NA_1, terms.C_SE_NC_1}:
            return asdu[2] == terms.CONFIRMATION


async def write_dnp3(reader: StreamReader, writer: StreamWriter, values: dict[str, int]) -> bool:
    ((tag, value),) = values.items()
    control = controls.analog_output(ADDRESSES[tag], value)
    if tag not in SET_POINTS:
        operation = controls.Operation.LATCH_ON if value else controls.Operation.LATCH_OFF
        control = controls.crob(ADDRESSES[tag], operation)
    events: list[Event] = []
    session = MasterSession(MasterSettings())
    line = Line(session, events.append, local=1, remote=10)
    line.connect(writer)
    session.submit(requests.direct_operate(control), token=control)
    line.flush()
    while not any(isinstance(event, Failed) for event in events) and (data := await reader.read(4096)):
        line.receive(data)
        for event in events:
            if isinstance(event, ResponseComplete):
                return controls.are_all_accepted([control], event.objects)
    raise ConnectionAbortedError


async def write_opcua(reader: StreamReader, writer: StreamWriter, values: dict[str, int]) -> bool:
    ((tag, value),) = values.items()
    node = NodeId(NAMESPACE, f"actuator/{tag}")
    url = "opc.tcp://127.0.0.1"
    channel = ClientChannel(url, Security(), bytes)
    client = OneShotClient(channel, reader, writer, clock=LoopClock(), within_s=30)
    with suppress(LinkError, RemoteProtocolError):  # the second is how a server says that it stops
        await client.exchange(channel.hello())
        await client.exchange(channel.open())
        session = await client.request(structures.CreateSessionRequest(endpoint_url=url))
        channel.token = session.authentication_token
        await client.request(structures.ActivateSessionRequest())
        query = structures.ReadValueId(node_id=node, attribute_id=DATA_TYPE_ATTRIBUTE)
        response = await client.request(structures.ReadRequest(nodes_to_read=[query]))
        variant = Variant(BuiltInType(response.results[0].value.value.identifier), value)
        item = structures.WriteValue(node_id=node, attribute_id=VALUE_ATTRIBUTE, value=DataValue(variant))
        response = await client.request(structures.WriteRequest(nodes_to_write=[item]))
        await client.request(structures.CloseSessionRequest())
        return response.results[0] >> 30 == 0
    raise ConnectionAbortedError


WRITERS = {"modbus": write_modbus, "iec104": write_iec104, "dnp3": write_dnp3, "opcua": write_opcua}
