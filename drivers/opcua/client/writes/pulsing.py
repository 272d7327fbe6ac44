"""Timed pulses on Boolean variables. The end of a pulse follows the variable's path."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Final, TypeAlias

import msgspec

from drivers.opcua.client.addressing.address import Location, NodeAddress, parse_address
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.connection.session import SESSION_ERRORS, ServerSession
from drivers.opcua.client.finding.path_watch import PathWatch
from drivers.opcua.client.items import Item
from drivers.opcua.client.writes.outcomes import NOT_CONFIRMED, RejectedError, UnconfirmedError, failure_of
from drivers.opcua.client.writes.writing import Writer
from drivers.opcua.wire.status_codes import SEVERITY_MASK, name_of
from drivers.opcua.wire.values import NodeId
from gateway.core.clock import Clock
from gateway.core.command import Command, CommandResult, Outcome
from gateway.kit.writes.pulses import Effect, HeldEndError, Pulses

_Write: TypeAlias = Callable[[], Awaitable[CommandResult | None]]
_READ_DELAYS_S: Final = (0.0, 0.2, 0.8, 1.0)  # before each read of an end that the server did not confirm


class PulsedNode(msgspec.Struct, frozen=True, omit_defaults=True):
    """A variable's `Location`, as it is stored with the end of a pulse."""

    at: str
    root: str = ""
    discovered_at: str = ""

    @classmethod
    def of(cls, location: Location) -> PulsedNode:
        """Return the stored form of a location."""
        root = location.root if location.has_path else None
        return cls(location.address.text, _text(root), _text(location.discovered_at))

    @property
    def location(self) -> Location:
        """The location that this was made of."""
        root, path = (parse_address(text) if text else None for text in (self.root, self.discovered_at))
        return Location(parse_address(self.at), root, path)

    def __str__(self) -> str:
        return self.root + (self.discovered_at or self.at)

    def overlaps(self, other: PulsedNode) -> bool:
        """Return whether both have the same address. `NodePulses.busy_reason` also compares their nodes."""
        return str(self) == str(other)


class NodePulses:
    """The pulses of one link. Implements `OutputSwitch` for the shared `Pulses`, which times them."""

    def __init__(
        self,
        url: str,
        *,
        timeout_ns: int,
        clock: Clock,
        items: Mapping[tuple[str, str], Item],
        read_tags: Callable[[str, Iterable[str]], None],
        reason_down: Callable[[], str],
        reconnect_now: Callable[[], None],
    ) -> None:
        """`items` are the link's tags, by device and tag."""
        log = logging.getLogger("gateway.link")
        self._items: Final = items
        self.timing: Final = Pulses(
            url,
            PulsedNode,
            self,
            timeout_ns=timeout_ns,
            clock=clock,
            read_tags=read_tags,
            log=log,
            reconnect_now=reconnect_now,
        )
        self._reason_down: Final = reason_down
        self._session: tuple[ServerSession, PathWatch, Writer] | None = None
        self._nodes: Final[dict[PulsedNode, NodeId]] = {}  # where each output was at its last write
        self._beginnings: Final[dict[PulsedNode, _Write]] = {}

    def start_session(self, session: ServerSession, paths: PathWatch, writer: Writer) -> None:
        """Send the overdue ends in a new session. They do not wait for its subscriptions."""
        self._session = session, paths, writer
        self.timing.retry_now()

    def end_session(self) -> None:
        """Hold the ends until the next session."""
        self._session = None

    def busy_reason(self, item: Item) -> str:
        """Return the pulse that occupies a tag's variable, under whichever address, or ""."""
        return self.timing.busy_reason(self._outputs_of(item), (item.station.health.name, item.point.tag))

    async def admit(self, command: Command, item: Item, duration_ns: int) -> CommandResult | None:
        """As `Pulses.admit`, for a tag's variable under whichever address."""
        effect = Effect.of(command, duration_ns)
        return await self.timing.admit(command, effect, self._outputs_of(item), (command.device, command.tag))

    def _outputs_of(self, item: Item) -> list[PulsedNode]:
        aliases = [output for output, node in self._nodes.items() if node == item.node]
        return [PulsedNode.of(item.location), *aliases]

    async def begin(
        self, command: Command, item: Item, duration_ns: int, write: _Write
    ) -> CommandResult | None:
        """Store the end of a pulse, and begin it with `write`. The tag's output must not be busy."""
        output = PulsedNode.of(item.location)
        if self._session is not None and item.route is not None:
            self._nodes[output] = item.route.node
            self._session[1].remember(output.location, item.route)  # so that the end need not browse
        self._beginnings[output] = write
        return await self.timing.begin(command, output, duration_ns)

    # the arguments are those of the protocol
    async def turn_on(self, command: Command, output: PulsedNode, duration_ns: int) -> CommandResult | None:  # noqa: ARG002
        """Make the write that `begin` was given."""
        return await self._beginnings.pop(output)()

    async def turn_off(self, command: Command, output: PulsedNode) -> CommandResult | None:
        """Write false to the node that the output's path leads to now. Hold the end if there is none.

        If the path is gone and the pulsed tag has been given another one, the end goes there.
        """
        if self._session is None:
            return command.result(Outcome.REJECTED, self._reason_down())
        session, paths, writer = self._session
        try:
            (route,) = await paths.resolve([output.location])
            item = self._items.get((command.device, command.tag))
            is_edited = item is not None and item.pulse is not None and PulsedNode.of(item.location) != output
            if isinstance(route, UnknownNodeError) and item is not None and is_edited:
                (route,) = await paths.resolve([item.location])
            if isinstance(route, UnknownNodeError):
                self._nodes.pop(output, None)
                raise HeldEndError(f"its node cannot be found: {route}")
            if route.is_ambiguous:
                raise HeldEndError(f"several nodes have the path {output.location.discovered_at}")
            if self._nodes.get(output) != route.node:
                writer.forget_types()  # the NodeId may have been that of another variable
            self._nodes[output] = route.node
            status = await writer.write(route.node, await writer.prepare(route.node, False))
            if status in NOT_CONFIRMED and not await _turns_off(session, route.node):
                return failure_of(command, UnconfirmedError(name_of(status)))
        except ValueError as error:
            raise HeldEndError(f"its node no longer takes false: {error}") from None
        except (RejectedError, UnconfirmedError, *SESSION_ERRORS) as error:
            return failure_of(command, error)
        return None


async def _turns_off(session: ServerSession, node: NodeId) -> bool:
    for delay_s in _READ_DELAYS_S:
        await asyncio.sleep(delay_s)
        (data,) = await session.read([node])
        if not data.status & SEVERITY_MASK and data.content is False:
            return True
    return False


def _text(address: NodeAddress | None) -> str:
    return "" if address is None else address.text
