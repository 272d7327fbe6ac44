"""Loads the children of a node in the background, so that the first ones can be shown early."""

from __future__ import annotations

import asyncio
from typing import Any, Final, NamedTuple

from drivers.opcua import structures
from drivers.opcua.client.addressing.variables import NODES_MAX
from drivers.opcua.client.connection.session import PAGES_MAX, ServerSession
from drivers.opcua.wire.status_codes import BAD, name_of
from drivers.opcua.wire.values import NodeId

REFERENCES_PER_REQUEST: Final = 1000
CLOSE_S: Final = 1.0  # time to release a continuation point
_SHOWN: Final = frozenset({structures.NodeClass.OBJECT, structures.NodeClass.VARIABLE})
_PER_ITERATION: Final = 5000  # some servers ignore the requested number of references


class Child(NamedTuple):
    """An object or variable below a node."""

    node: NodeId
    name: str  # its browse name
    label: str  # its display name
    is_variable: bool


class Folder:
    """The children of one node. `loading` raises the session's errors."""

    def __init__(self, session: ServerSession, node: NodeId) -> None:
        self.children: Final[list[Child]] = []
        self.problem = ""  # why the list is incomplete
        self._session: Final = session
        self._seen: Final[set[NodeId]] = set()
        self._is_closed = False
        self.loading: Final = asyncio.create_task(self._load(node))

    async def close(self) -> None:
        """Stop loading. The server gets time to release the continuation point, of which it has few."""
        self._is_closed = True
        await asyncio.wait([self.loading], timeout=CLOSE_S)
        self.loading.cancel()
        await asyncio.gather(self.loading, return_exceptions=True)  # an error no longer matters to the user

    async def _load(self, node: NodeId) -> None:
        result = await self._session.browse_first(node, REFERENCES_PER_REQUEST)
        for _ in range(PAGES_MAX):
            if result.status_code & BAD:
                self.problem = f"the server did not list all children: {name_of(result.status_code)}"
                return
            await self._add(result.references)
            if not result.continuation_point:
                return
            if self._is_closed or len(self.children) >= NODES_MAX:
                break
            result = await self._session.browse_next(result.continuation_point)
        self.problem = f"only the first {len(self.children):,} children are listed"
        await self._session.release(result.continuation_point)

    async def _add(self, references: list[Any]) -> None:
        for count, reference in enumerate(references, start=1):
            node, name = reference.node_id.node_id, reference.browse_name.name or ""
            if reference.node_class in _SHOWN and node not in self._seen:
                self._seen.add(node)
                is_variable = reference.node_class == structures.NodeClass.VARIABLE
                self.children.append(Child(node, name, reference.display_name.text or name, is_variable))
            if count % _PER_ITERATION == 0:
                await asyncio.sleep(0)
