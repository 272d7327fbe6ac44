"""Write (Part 4, 5.10.4): each value becomes a command, and its result a status code."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, TypeAlias

from drivers.opcua import structures
from drivers.opcua.browsing import check_count
from drivers.opcua.commanding import host_of, is_garbled, issuer_of, status_of_result
from drivers.opcua.nodes.address_space import AddressSpace
from drivers.opcua.nodes.node import AttributeId, NodeClass, attribute
from drivers.opcua.nodes.served_points import ServedPoint
from drivers.opcua.services import Service, ServiceError, ServiceSet, Session
from drivers.opcua.structures import Structure
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.bounded import Bound, Level
from gateway.core.ports import CommandService
from gateway.core.role import Role
from gateway.core.tasks import Launch

# Limit (OPC UA): Nodes in one Write request to the server.
# Beyond: `BadTooManyOperations`.
NODES_MAX: Final = 1_000
"""Values in one request."""

UNDER_WAY_MAX: Final = 2_000
"""Commands of all clients."""

TURN: Final = 50
"""Commands for one device before other tasks run. A command that is refused at once never waits."""

COMMANDS: Final = Bound(
    noun="opcua_server_commands",
    unit="commands",
    what="commands by clients that are in progress",
    beyond="further ones are refused",
    lost="refused",
    labels=("server",),
)

Refused: TypeAlias = Callable[[str, int, str], None]
"""Is told of each refusal: host of the client, status code, what was refused."""


class WriteService(ServiceSet):
    """The service of one server. What a client commanded goes on when its session ends."""

    def __init__(
        self, space: AddressSpace, *, server: str, command_service: CommandService, launch: Launch
    ) -> None:
        """`server`: name of the link, for the audit file."""
        self._space: Final = space
        self._server: Final = server
        self._command_service: Final = command_service
        self._launch: Final = launch
        self._under_way = 0
        self._crowded_out = 0
        self.on_refused: Refused = lambda *_: None

    @property
    def services(self) -> Mapping[type[Structure], Service]:
        """As `ServiceSet.services`."""
        return {structures.WriteRequest: self.write}

    def level(self) -> Level:
        """How many commands are under way."""
        return COMMANDS.at(self._under_way, UNDER_WAY_MAX, self._crowded_out)

    def write(self, session: Session, request: structures.WriteRequest, _now_ns: int) -> None:
        """The answer comes when every command has its result."""
        count = len(request.nodes_to_write)
        check_count(count, NODES_MAX)
        if self._under_way + count > UNDER_WAY_MAX:
            self._crowded_out += count
            raise ServiceError(StatusCode.BadTooManyOperations, f"{self._under_way} commands are in progress")
        self._under_way += count
        self._launch("opcua write", self._write(session, request))

    async def _write(self, session: Session, request: structures.WriteRequest) -> None:
        """Values for one device one after the other, as the client listed them; devices beside each other."""
        count = len(request.nodes_to_write)
        results: list[int] = [StatusCode.BadInternalError] * count
        by_device: dict[str, list[tuple[int, ServedPoint, Any]]] = {}
        try:
            for place, one in enumerate(request.nodes_to_write):
                found = self._check(session, one)
                if isinstance(found, StatusCode):
                    results[place] = found
                    self._tell(session, found, f"a write to {one.node_id.identifier!r:.200}")
                else:
                    value = one.value.value.value if one.value.value is not None else None
                    by_device.setdefault(found.point.device, []).append((place, found, value))
            await asyncio.gather(*[self._command(session, own, results) for own in by_device.values()])
        finally:
            self._under_way -= count
            session.answer(request, structures.WriteResponse(results=results))

    def _check(self, session: Session, one: structures.WriteValue) -> ServedPoint | StatusCode:
        """What can be refused without asking the gateway or the device.

        A source time is left aside: many clients always send one, and the device's answer has its own.
        """
        node = self._space.find(one.node_id)
        if node is None:
            return StatusCode.BadNodeIdUnknown
        if one.attribute_id != AttributeId.VALUE or node.node_class != NodeClass.VARIABLE:
            has_it = attribute(node, one.attribute_id, may_write=False) is not None
            return StatusCode.BadNotWritable if has_it else StatusCode.BadAttributeIdInvalid
        if node.point is None or not node.is_writable:
            return StatusCode.BadNotWritable
        if session.role < Role.OPERATOR:
            return StatusCode.BadUserAccessDenied
        written = one.value
        if one.index_range:
            return StatusCode.BadIndexRangeNoData  # it has no parts
        if written.status or written.server_time_ns is not None:
            return StatusCode.BadWriteNotSupported  # both are ours to say
        variant = written.value
        if variant is None or variant.type is not node.point.type or isinstance(variant.value, list | tuple):
            return StatusCode.BadTypeMismatch
        return StatusCode.BadTypeMismatch if is_garbled(variant.value) else node.point

    async def _command(
        self, session: Session, own: Sequence[tuple[int, ServedPoint, Any]], results: list[int]
    ) -> None:
        issuer = issuer_of(self._server, session)
        for count, (place, found, value) in enumerate(own, 1):
            if not count % TURN:
                await asyncio.sleep(0)
            result = await self._command_service.command(
                found.point.device, found.point.tag, value, issuer=issuer, role=session.role
            )
            results[place] = status_of_result(result)
            if results[place]:
                self._tell(session, results[place], f"a write to {found.name}: {result.reason}")

    def _tell(self, session: Session, status: int, reason: str) -> None:
        self.on_refused(host_of(session), status, reason)
