"""An asyncua server on a free loopback port that models a machine with custom structures,
methods and events.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from tests.support.peers import require


class Machine:
    """A test's handle on the running server."""

    def __init__(self, server: Any, space: int) -> None:
        self.server = server
        self.space = space  # namespace index of `urn:acme`
        self.called: list[tuple[Any, ...]] = []  # arguments of each method call
        self.events: Any = None

    async def alarm(self, text: str, severity: int = 500) -> None:
        """Trigger an event of the press's custom event type."""
        from asyncua import ua

        self.events.event.Message = ua.LocalizedText(text)
        self.events.event.Severity = severity
        self.events.event.Batch = f"b{severity}"
        await self.events.trigger()

    @property
    def url(self) -> str:
        """The URL of the unsecured endpoint."""
        return f"opc.tcp://127.0.0.1:{self.server.bserver.port}"

    def node(self, name: str) -> Any:
        """Return the variable or object node with this name."""
        from asyncua import ua

        return self.server.get_node(ua.NodeId(name, self.space))


@asynccontextmanager
async def machine() -> AsyncIterator[Machine]:
    """Run the server for the duration of the block."""
    require("asyncua")
    from asyncua import Server, ua

    logging.getLogger("asyncua").setLevel(logging.CRITICAL)
    server = Server()
    await server.init()
    server.set_security_policy([ua.SecurityPolicyType.NoSecurity])
    server.set_endpoint("opc.tcp://127.0.0.1:0/")
    instance = Machine(server, await server.register_namespace("urn:acme"))
    await _add_nodes(instance)
    async with server:
        yield instance


async def _add_nodes(machine: Machine) -> None:
    from asyncua import ua
    from asyncua.common.structures104 import new_enum, new_struct, new_struct_field

    server, space = machine.server, machine.space
    mode = await new_enum(server, space, "Mode", ["off", "automatic"])
    limits, _ = await new_struct(
        server,
        space,
        "Limits",
        [new_struct_field("Low", ua.NodeIds.Float), new_struct_field("High", ua.NodeIds.Float)],
    )
    pump_type, _ = await new_struct(
        server,
        space,
        "Pump",
        [
            new_struct_field("Speed", ua.NodeIds.Double),
            new_struct_field("Name", ua.NodeIds.String, optional=True),
            new_struct_field("Mode", mode.nodeid),
            new_struct_field("Limits", limits.nodeid, array=True),
            new_struct_field("Counts", ua.NodeIds.Int16, array=True),
            new_struct_field("Since", ua.NodeIds.DateTime),
        ],
    )
    await server.load_data_type_definitions()
    custom_types: Any = ua  # asyncua adds the generated classes to this module
    press = await server.nodes.objects.add_object_with_id(
        ua.NodeId("Press", space), ua.QualifiedName("Press")
    )

    async def add(name: str, value: Any, kind: Any = None) -> Any:
        node = await press.add_variable_with_id(
            ua.NodeId(name, space), ua.QualifiedName(name), ua.Variant.from_python(value, kind)
        )
        await node.set_writable()
        return node

    pump = custom_types.Pump(Speed=1.5, Mode=1, Limits=[custom_types.Limits(0.1, 2.0)], Counts=[1, 2])
    pump.Since = ua.uatypes.datetime(2027, 1, 15, 8)
    await add("Pump", pump)
    await add("Pumps", [pump, pump])
    await add("Levels", [0.1, 0.2], ua.VariantType.Float)
    await add("Names", ["a", "b"], ua.VariantType.String)
    await add("Range", ua.Range(Low=0, High=10))
    await add("Setpoint", 5.0)
    await add("Born", ua.uatypes.datetime(2027, 1, 15, 8))

    def start(_parent: Any, *inputs: Any) -> Any:
        machine.called.append(tuple(variant.Value for variant in inputs))
        if inputs[0].Value > 100:
            return ua.StatusCode(ua.StatusCodes.BadOutOfRange)
        return [ua.Variant(inputs[0].Value * 2, ua.VariantType.Double), ua.Variant.string("running")]

    arguments = [
        ua.Argument(Name="speed", DataType=ua.NodeId(ua.ObjectIds.Double), ValueRank=-1),
        ua.Argument(Name="stage", DataType=ua.NodeId(ua.ObjectIds.Int16), ValueRank=-1),
    ]
    outputs = [ua.Argument.scalar(ua.NodeIds.Double), ua.Argument.scalar(ua.NodeIds.String)]
    await press.add_method_with_id(
        ua.NodeId("Start", space), ua.QualifiedName("Start"), start, arguments, outputs
    )

    def copy(_parent: Any, value: Any) -> Any:
        return [value]

    one_pump = [ua.Argument.scalar(pump_type.nodeid)]
    await press.add_method_with_id(
        ua.NodeId("Copy", space), ua.QualifiedName("Copy"), copy, one_pump, one_pump
    )

    def reset(_parent: Any) -> Any:
        machine.called.append(())
        return []

    await press.add_method_with_id(ua.NodeId("Reset", space), ua.QualifiedName("Reset"), reset, [], [])

    kind = await server.create_custom_event_type(
        space, "PressEvent", ua.NodeIds.BaseEventType, [("Batch", ua.VariantType.String)]
    )
    machine.events = await server.get_event_generator(kind.nodeid, ua.NodeIds.Server)
    machine.events.event.SourceNode, machine.events.event.SourceName = press.nodeid, "Press"
    await server.historize_node_event(server.nodes.server)  # the only node with an event history
