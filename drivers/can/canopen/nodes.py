"""The CANopen nodes on an open bus: shares the frames out among them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from drivers.can.canopen.node import Node
from drivers.can.canopen.plan import NodePlan
from drivers.can.canopen.writing import objection, write
from drivers.can.protocol import NEVER_NS, ProtocolHost, Receive
from drivers.can.wire.canopen import network
from drivers.can.wire.frame import Frame
from gateway.core.bounded import Level
from gateway.core.command import Command, CommandResult
from gateway.core.point import Value


class CanopenNodes:
    """Implements `BusProtocol`."""

    def __init__(self, plans: Sequence[NodePlan], host: ProtocolHost) -> None:
        self._host: Final = host
        self._nodes: Final = {plan.device: Node(plan, self._host_of(plan.device)) for plan in plans}
        self._due_ns: Final = dict.fromkeys(self._nodes, NEVER_NS)  # what each node's `deadline_ns` is
        self._tags: Final = {plan.device: {tag.name: tag for tag in plan.objects} for plan in plans}

    def receiver(self, identifier: int) -> Receive | None:
        """As `BusProtocol.receiver`."""
        if identifier == network.NMT:
            return self._commanded
        found = (node.receiver(identifier) for node in self._nodes.values())
        return next((receive for receive in found if receive is not None), None)

    def needs_each(self, identifier: int) -> bool:
        """As `BusProtocol.needs_each`: all but PDOs and heartbeats."""
        kind = identifier & ~network.NODE_MAX
        return kind in {network.NMT, network.SDO_ANSWER, network.SDO_REQUEST, network.EMERGENCY}

    def opened(self, now_ns: int) -> None:
        """As `BusProtocol.opened`."""
        for name, node in self._nodes.items():
            node.opened(now_ns)
            self._look(name)

    def lost(self) -> None:
        """As `BusProtocol.lost`."""
        for name, node in self._nodes.items():
            node.lost()
            self._due_ns[name] = NEVER_NS

    def deadline_ns(self) -> int | None:
        """As `BusProtocol.deadline_ns`."""
        due_ns = min(self._due_ns.values(), default=NEVER_NS)
        return None if due_ns == NEVER_NS else due_ns

    def on_deadline(self, now_ns: int) -> None:
        """As `BusProtocol.on_deadline`."""
        for name in [name for name, due_ns in self._due_ns.items() if due_ns <= now_ns]:
            self._nodes[name].on_deadline(now_ns)
            self._look(name)

    def objection(self, device: str, tag: str, value: Value) -> str:
        """As `BusProtocol.objection`."""
        return objection(self._tags[device].get(tag), value)

    async def write(self, command: Command) -> CommandResult | None:
        """As `BusProtocol.write`."""
        tag = self._tags[command.device].get(command.tag)
        return await write(self._nodes[command.device], tag, command, self._host.sender)

    def read_now(self, device: str, now_ns: int) -> None:
        """As `PollableProtocol.read_now`."""
        if device in self._nodes:
            self._nodes[device].read_now(now_ns)

    def last_message(self, device: str, tag: str) -> bytes | None:
        """As `KeepsRawData.last_message`: the value of the object."""
        found = self._tags[device].get(tag)
        return None if found is None else self._nodes[device].last_data(found)

    def levels(self) -> tuple[Level, ...]:
        """As `BusProtocol.levels`. What grows here is bounded by the configuration."""
        return ()

    def counters(self) -> dict[str, int]:
        """As `BusProtocol.counters`."""
        return {}

    def _commanded(self, frame: Frame) -> None:
        if len(frame[1]) >= 2:
            for node in self._nodes.values():
                node.commanded(frame[1])

    def _host_of(self, device: str) -> ProtocolHost:
        """The node tells us first when its deadline has changed."""

        def changed() -> None:
            self._look(device)
            self._host.deadline_changed()

        return msgspec.structs.replace(self._host, deadline_changed=changed)

    def _look(self, device: str) -> None:
        due_ns = self._nodes[device].deadline_ns()
        self._due_ns[device] = NEVER_NS if due_ns is None else due_ns
