"""Third-party devices and clients behind one interface. Numbers are as on the wire.

A device has `set(name, at, raw, quality)` and `take_commands()`. A client has `read(points)` and
`command(name, at, raw)`, which returns whether the command was confirmed. Each ends with its `stack`.
"""

from __future__ import annotations

import json
import struct
import sys
from functools import partial

from tests.drivers.modbus.pymodbus_server import serving
from tests.support.line_peer import LinePeer, line_peer
from tests.system.waiting import LOOPBACK, ROOT, Background

STATUS_CODES = {
    "good": "Good",
    "invalid": "BadSensorFailure",
    "stale": "UncertainNoCommunicationLastUsableValue",
    "substituted": "UncertainSubstituteValue",
    "overflow": "UncertainSensorNotAccurate",
}


class Remote:
    """A device or a client in its own process."""

    def __init__(self, module, role, stack, *arguments):
        command = [sys.executable, "-m", f"tests.conversions.{module}", role]
        self.peer = stack.enter_context(line_peer(LinePeer, command, cwd=ROOT))
        self.peer.send_request(json.dumps(arguments))

    def __getattr__(self, method):
        return lambda *arguments: self.peer.send_request(json.dumps([method, *arguments]))


def from_registers(words):
    return struct.unpack(">f" if len(words) == 2 else ">h", struct.pack(f">{len(words)}H", *words))[0]


class ModbusClient:
    def __init__(self, stack, port, timeout_s, unit=1):
        from pymodbus.client import ModbusTcpClient

        self.client = stack.enter_context(ModbusTcpClient(LOOPBACK, port=port, timeout=timeout_s, retries=0))
        self.unit = unit

    def read(self, points):
        return [self._read(*point) for point in points]

    def _read(self, name, at):
        read = self.client.read_coils if name == "coil" else self.client.read_holding_registers
        response = read(at, count=2 if name == "float32" else 1)
        if response.isError():
            assert response.exception_code in {4, 11}, response
            return None, ["invalid"]
        if name == "coil":
            return response.bits[0], []
        return from_registers(response.registers), []

    def command(self, name, at, raw):
        if name in {"coil", "pulse", "latch"}:
            return not self.client.write_coil(at, bool(raw), device_id=self.unit).isError()
        data = struct.pack(">f" if name == "float32" else ">h", raw)
        words = [word for (word,) in struct.iter_unpack(">H", data)]
        return not self.client.write_registers(at, words, device_id=self.unit).isError()


class ModbusDevice:
    """A server for any unit. The gateway uses unit 1, and the test sets values through unit 2."""

    def __init__(self, stack, port, points):
        from pymodbus.server import ModbusTcpServer
        from pymodbus.simulator import DataType, SimData, SimDevice

        self.commands = []
        tables = [(False, DataType.BITS)] * 2 + [(0, DataType.REGISTERS)] * 2
        device = SimDevice(
            0, tuple([SimData(0, values=[zero] * 1024, datatype=kind)] for zero, kind in tables)
        )
        stack.enter_context(
            serving(lambda: ModbusTcpServer(device, address=(LOOPBACK, port), trace_pdu=self._trace))
        )
        self.panel = ModbusClient(stack, port, 60, unit=2)
        for name, at, raw in points:
            if raw:
                self.set(name, at, raw, "good")

    def _trace(self, is_sending, pdu):
        if not is_sending and pdu.dev_id == 1:
            if pdu.function_code in {5, 15}:
                self.commands.append((pdu.address, "on" if pdu.bits[0] else "off"))
            elif pdu.function_code in {6, 16}:
                self.commands.append((pdu.address, from_registers(pdu.registers)))
        return pdu

    def set(self, name, at, raw, quality):
        assert self.panel.command(name, at, raw)

    def take_commands(self):
        return [self.commands.pop(0) for _ in range(len(self.commands))]


def variant(name, raw):
    from asyncua import ua

    return ua.Variant({"Boolean": bool, "Double": float}.get(name, int)(raw), ua.VariantType[name])


class OpcuaDevice:
    def __init__(self, stack, port, points):
        self.commands, self.background = [], Background()
        stack.callback(self.background.close)
        self.background.call(self._start(port, points))
        stack.callback(lambda: self.background.call(self.server.stop()))

    async def _start(self, port, points):
        from asyncua import Server, ua
        from asyncua.common.callback import CallbackType

        server = self.server = Server()
        await server.init()
        server.set_endpoint(f"opc.tcp://{LOOPBACK}:{port}")
        server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
        self.namespace = await server.register_namespace("urn:plant")
        for name, at, raw in points:
            node = await server.nodes.objects.add_variable_with_id(
                ua.NodeId(at, self.namespace), ua.QualifiedName(f"v{at}"), variant(name, raw)
            )
            await node.set_writable()
        server.subscribe_server_callback(CallbackType.PostWrite, self._on_write)
        await server.start()

    def _on_write(self, event, _dispatcher):
        for write in event.request_params.NodesToWrite:
            if write.NodeId.NamespaceIndex == self.namespace:
                value = write.Value.Value.Value
                effect = ("off", "on")[value] if isinstance(value, bool) else value
                self.commands.append((write.NodeId.Identifier, effect))

    def set(self, name, at, raw, quality):
        from asyncua import ua

        value = ua.DataValue(
            variant(name, raw), ua.StatusCode(getattr(ua.StatusCodes, STATUS_CODES[quality]))
        )
        self.background.call(self.server.write_attribute_value(ua.NodeId(at, self.namespace), value))

    def take_commands(self):
        return [self.commands.pop(0) for _ in range(len(self.commands))]


class OpcuaClient:
    def __init__(self, stack, port, timeout_s):
        from asyncua import Client

        self.background = Background()
        stack.callback(self.background.close)
        self.client = Client(f"opc.tcp://{LOOPBACK}:{port}", timeout=timeout_s, watchdog_intervall=timeout_s)
        self.background.call(self.client.connect())
        stack.callback(lambda: self.background.call(self.client.disconnect()))

    def read(self, points):
        nodes = [self.client.get_node_from_string(f"ns=1;s={at}") for _, at in points]
        names = {code: name for name, code in STATUS_CODES.items()} | {"UncertainLastUsableValue": "stale"}
        readings = []
        for value in self.background.call(self.client.read_attributes(nodes)):
            code = value.StatusCode.name
            flag = "invalid" if code.startswith("Bad") else names.get(code, code)
            readings.append((value.Value.Value, [] if flag == "good" else [flag]))
        return readings

    def command(self, name, at, raw):
        from asyncua import ua

        node, value = self.client.get_node_from_string(f"ns=1;s={at}"), ua.DataValue(variant(name, raw))
        (status,) = self.background.call(self.client.try_write_data_values([node], [value]))
        return status.is_good()


DEVICES = {
    "iec104": partial(Remote, "c104_ends", "Device"),
    "dnp3": partial(Remote, "opendnp3_ends", "Device"),
    "modbus": ModbusDevice,
    "opcua": OpcuaDevice,
}
CLIENTS = {
    "iec104": partial(Remote, "c104_ends", "Client"),
    "dnp3": partial(Remote, "opendnp3_ends", "Client"),
    "modbus": ModbusClient,
    "opcua": OpcuaClient,
}
