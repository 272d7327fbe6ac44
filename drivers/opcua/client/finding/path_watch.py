"""Checks that paths still lead to their nodes: a download can renumber them without ending the session."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from itertools import count
from math import ceil
from typing import Final

from asyncua import ua

from drivers.opcua.client.addressing.address import Location
from drivers.opcua.client.addressing.followed_outputs import FollowedOutputs
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.addressing.nodes import NodeFinder, Route
from drivers.opcua.client.connection.session import ServerSession
from drivers.opcua.client.finding.locating import locate
from drivers.opcua.client.items import Item
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NodeId
from gateway.aio.tasks.waiting import wait_at_most

CHECK_INTERVAL_S: Final = 5.0
PATHS_PER_CHECK: Final = 200  # spread evenly over the tags; one moved path makes the client check all
_UNSUPPORTED: Final = frozenset(
    {StatusCode.BadServiceUnsupported, StatusCode.BadNotSupported, StatusCode.BadNotImplemented}
)


class PathWatch:
    """Verifies the paths of one session: on demand, and a share of them every `CHECK_INTERVAL_S`.

    A check is one TranslateBrowsePathsToNodeIds request. Only the paths that fail it are browsed again.
    """

    def __init__(
        self,
        session: ServerSession,
        items: Sequence[Item],
        followed: FollowedOutputs,
        *,
        relocate: Callable[[Sequence[Item]], Awaitable[None]],
    ) -> None:
        """`relocate` looks up the nodes of moved tags again. Only `run` calls it."""
        self._session: Final = session
        self._items: Final = [item for item in items if item.location.has_path]
        self._followed: Final = followed
        self._relocate: Final = relocate
        self._routes: Final[dict[Location, Route]] = {}  # of the paths that were resolved without a tag
        self._can_translate = True
        self._has_moved: Final = asyncio.Event()
        self._relocated = asyncio.Event()  # set when the next check of all paths has ended

    async def run(self) -> None:
        """Check paths until cancelled. Raises the session's connection errors."""
        shares = ceil(len(self._items) / PATHS_PER_CHECK) or 1
        await self._check_followed()
        for number in count():
            await wait_at_most(CHECK_INTERVAL_S, self._has_moved)
            if self._has_moved.is_set() or await self._moved(self._items[number % shares :: shares]):
                self._has_moved.clear()
                relocated, self._relocated = self._relocated, asyncio.Event()
                if moved := await self._moved(self._items):
                    await self._relocate(moved)
                relocated.set()
            await self._check_followed()

    async def verify(self, items: Collection[Item]) -> bool:
        """Make these tags follow their paths. Return False if that has not ended within the timeout.

        A tag whose path is gone has no node afterwards.
        """
        if not await self._moved(items):
            return True
        await self._relocate_all()
        return not await self._moved(items)

    async def verify_output(self, *items: Item) -> bool:
        """Like `verify`, and meanwhile resolve the inhibited paths, which may now lead to the tags' nodes."""
        if not self._followed.locations:
            return await self.verify(items)
        checks = await asyncio.gather(self.verify(items), self._check_followed(), return_exceptions=True)
        for result in checks:
            if isinstance(result, BaseException):
                raise result
        return checks[0] is True

    def remember(self, location: Location, route: Route) -> None:
        """Set where a location has led, so that `resolve` only has to verify it."""
        self._routes[location] = route

    async def resolve(self, locations: Sequence[Location]) -> list[Route | UnknownNodeError]:
        """Return where these locations lead now, whether or not a tag has them."""
        results = await self._current([(location, self._routes.get(location)) for location in locations])
        for location, result in zip(locations, results, strict=True):
            if isinstance(result, Route):
                self._routes[location] = result
            else:
                self._routes.pop(location, None)
        return results

    async def _check_followed(self) -> None:
        locations = self._followed.locations
        before = [self._routes.get(location) for location in locations]
        has_moved = False
        for location, old, new in zip(locations, before, await self.resolve(locations), strict=True):
            has_moved |= old is not None and old != new
            if isinstance(new, Route):
                self._followed.record(location, new)
        if has_moved:
            self._has_moved.set()

    async def _relocate_all(self) -> None:
        """Wait for `run` to do it: a cancelled caller must not interrupt a change of subscriptions."""
        self._has_moved.set()
        await wait_at_most(self._session.timeout_s, self._relocated)

    async def _moved(self, items: Collection[Item]) -> list[Item]:
        """Return the tags whose paths now lead to another node, or to none."""
        checked = [item for item in items if item.route is not None and item.route.names]
        routes = await self._current([(item.location, item.route) for item in checked])
        return [item for item, route in zip(checked, routes, strict=True) if item.route not in (route, None)]

    async def _current(
        self, previous: Sequence[tuple[Location, Route | None]]
    ) -> list[Route | UnknownNodeError]:
        """Return where each location leads now, given where it led before."""
        valid = await self._valid([(location, route) for location, route in previous if route is not None])
        doubtful = [location for location, route in previous if (location, route) not in valid]
        routes = (
            await locate(self._session, await NodeFinder.open(self._session), doubtful) if doubtful else {}
        )
        return [
            route if route is not None and (location, route) in valid else routes[location]
            for location, route in previous
        ]

    async def _valid(self, previous: Sequence[tuple[Location, Route]]) -> set[tuple[Location, Route]]:
        """Return the entries whose routes the server confirms."""
        steps = [(entry, entry[1].names, entry[1].node) for entry in previous if entry[1].names]
        steps += [
            ((location, route), route.names[:-1], route.parent)
            for location, route in previous
            if location.is_method and len(route.names) > 1
        ]
        invalid = {entry for entry, _, _ in steps}
        try:
            if self._can_translate:
                targets = await self._session.translate(
                    [(entry[1].start, names) for entry, names, _ in steps]
                )
                invalid = {
                    entry
                    for (entry, _, node), nodes in zip(steps, targets, strict=True)
                    if not _is_certain(node, nodes)
                }
        except ua.UaStatusCodeError as error:  # browsing decides, and fails too if the session has ended
            self._can_translate = error.code not in _UNSUPPORTED
        return set(previous) - invalid


def _is_certain(node: NodeId, targets: Collection[NodeId]) -> bool:
    """Return whether a path still leads to a node. Among several targets, only a string identifies it."""
    return node in targets and (isinstance(node.identifier, str) or len(set(targets)) == 1)
