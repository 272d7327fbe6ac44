"""The `Browser` of an OPC UA server: a tree below the device's `root`, loaded one node at a time.

It shares the running link's session if there is one, because small servers allow only one.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Mapping
from contextlib import AsyncExitStack, suppress
from itertools import islice
from typing import Any, Final, NamedTuple

from asyncua import ua

from drivers.opcua.client.addressing.address import NodeAddress, parse_address
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.addressing.nodes import NodeFinder
from drivers.opcua.client.addressing.variables import (
    NODES_MAX,
    PROPERTY_TYPE,
    TAG_PROPERTIES,
    Variable,
    children,
)
from drivers.opcua.client.connection.connecting import open_session
from drivers.opcua.client.connection.left_session import LeftSession
from drivers.opcua.client.connection.session import ServerSession, describe_error
from drivers.opcua.client.connection.trust import ServerTrust
from drivers.opcua.client.datatypes.type_finder import BROWSE_NAME, TypeFinder
from drivers.opcua.client.datatypes.values import node_text, to_tag_value
from drivers.opcua.client.driver import OpcUaClient
from drivers.opcua.client.finding.folders import Child, Folder
from drivers.opcua.client.finding.numeric_nodes import followed_address
from drivers.opcua.client.finding.variable_keys import (
    address_text,
    name_of_path,
    new_tag_keys,
    read_details,
    with_abstract_types,
    with_descriptions,
)
from drivers.opcua.client.link import OpcUaDevice, OpcUaLink, OpcUaTag
from drivers.opcua.security.certificates import FOLDER
from drivers.opcua.wire.standard_ids import HIERARCHICAL, OBJECTS
from drivers.opcua.wire.status_codes import name_of
from drivers.opcua.wire.values import DataValue, NodeId, QualifiedName
from gateway.core.contracts.browse import BrowsePage, BrowseQuery, BrowseTarget, Candidate, Node
from gateway.core.errors import ConfigError, LinkError
from gateway.core.point import ValueType
from gateway.kit.browsing import select_page

LOAD_WAIT_S: Final = 1.0  # how long a page waits for a folder before it shows what has arrived
FOLDERS_MAX: Final = 200  # cached folders; together they also hold at most `NODES_MAX` children
VARIABLES_MAX: Final = 10_000  # variables whose tag keys are cached
_ANCESTORS_MAX: Final = 100  # nodes that are browsed to find the path of a branch


class _Described(NamedTuple):
    """The tag keys of a variable, and whether it has members."""

    keys: dict[str, Any]
    has_children: bool


class _Tree:
    """The nodes as one session sees them. Namespace indexes may differ in the next session."""

    def __init__(self, session: ServerSession, finder: NodeFinder, root: NodeId) -> None:
        self.session: Final = session
        self.finder: Final = finder
        self.root: Final = root
        self.uris: Final = [uri or "" for uri in finder.namespaces]
        self.types: Final = TypeFinder(session, {})
        self.variables: Final[dict[NodeId, _Described]] = {}
        self.paths: Final[dict[NodeId, tuple[str, ...]]] = {root: ()}  # of the branches shown
        self.ambiguous: Final[set[tuple[str, ...]]] = set()  # paths that several siblings have
        self._folders: Final[dict[NodeId, Folder]] = {}  # the least recently used one first

    async def path_of(self, node: NodeId) -> tuple[str, ...]:
        """Return the path from the root to a branch. It has an empty name if none is found.

        A branch that an earlier session showed is looked up, because its NodeId may have a new meaning.
        """
        if node in self.paths:
            return self.paths[node]
        (data,) = await self.session.read([node], attribute=BROWSE_NAME)
        name = data.content.name if isinstance(data.content, QualifiedName) else ""
        ancestors: list[tuple[NodeId, tuple[str, ...]]] = [(node, (name or "",))]
        with suppress(UnknownNodeError):  # the page reports it
            for child, path in islice(ancestors, _ANCESTORS_MAX):
                for reference in await self.session.browse(child, reference=HIERARCHICAL, inverse=True):
                    parent = reference.node_id.node_id
                    if parent in self.paths:
                        return self.paths.setdefault(node, (*self.paths[parent], *path))
                    ancestors.append((parent, (reference.browse_name.name or "", *path)))
        return ("",)

    async def folder(self, node: NodeId) -> Folder:
        folder = self._folders.pop(node) if node in self._folders else Folder(self.session, node)
        self._folders[node] = folder
        while len(self._folders) > FOLDERS_MAX or (
            sum(len(other.children) for other in self._folders.values() if other is not folder) > NODES_MAX
        ):
            await self._folders.pop(next(iter(self._folders))).close()
        await asyncio.wait([folder.loading], timeout=LOAD_WAIT_S)
        if folder.loading.done():
            folder.loading.result()
        return folder

    async def describe(self, paths: Mapping[NodeId, tuple[str, ...]]) -> None:
        """Look up the tag keys and members of the variables that are not cached."""
        if len(self.variables) > VARIABLES_MAX:
            self.variables.clear()
        new = [node for node in paths if node not in self.variables]
        if not new:
            return
        variables, have_members = [], []
        for node, references in zip(new, await children(self.session, new), strict=True):
            properties = {
                reference.browse_name.name: reference.node_id.node_id
                for reference in references
                if reference.browse_name.name in TAG_PROPERTIES
            }
            path = paths[node]
            is_ambiguous = any(path[: depth + 1] in self.ambiguous for depth in range(len(path)))
            variables.append(Variable(node, path, properties, is_ambiguous))
            have_members.append(any(ref.type_definition.node_id != PROPERTY_TYPE for ref in references))
        details = await with_abstract_types(self.session, await read_details(self.session, variables))
        details = await with_descriptions(self.session, details, variables)
        for variable, has_members in zip(variables, have_members, strict=True):
            keys = new_tag_keys(variable, details)
            keys.setdefault("type", "float")
            self.variables[variable.node] = _Described(keys, has_members)

    async def close(self) -> None:
        await asyncio.gather(*[folder.close() for folder in self._folders.values()])


class OpcUaBrowser:
    """Shows the objects and variables of a server. A node's ID is its address, with the namespace URI."""

    parameters: Final = ()
    can_filter: Final = True

    def __init__(self, target: BrowseTarget) -> None:
        link, device = target.link.model, target.device.model
        assert isinstance(link, OpcUaLink)
        assert isinstance(device, OpcUaDevice)
        self._link: Final = link
        self._root: Final = device.root
        self._live: Final = target.live if isinstance(target.live, OpcUaClient) else None
        # The link's own certificate, so that the server has to trust only one.
        self._trust: Final = ServerTrust(target.state / FOLDER / target.link.name, target.clock, pins=False)
        self._configured: Final = {
            _identity(followed_address(spec.model)): name
            for name, spec in target.device.tags.items()
            if isinstance(spec.model, OpcUaTag) and spec.model.call is None and not spec.model.events
        }
        self._own_session: Final = AsyncExitStack()
        self._tree: _Tree | None = None

    async def page(self, query: BrowseQuery) -> BrowsePage:
        """Return the children of a node with their current values; see `Browser.page`."""
        try:
            return await self._page(await self._open(), query)
        except UnknownNodeError as error:
            raise ConfigError(f"{query.parent or f'root {self._root}'}: {error}") from error
        except (OSError, LinkError, ua.UaError) as error:
            await self.close()
            timeout = f"no response within {self._link.timeout_ns / 1e9:g} s"
            raise LinkError(timeout if isinstance(error, TimeoutError) else describe_error(error)) from error

    async def close(self) -> None:
        """Stop loading, and close the session unless it is the running link's."""
        tree, self._tree = self._tree, None
        try:
            if tree is not None:
                await tree.close()
        finally:
            await self._own_session.aclose()

    async def _open(self) -> _Tree:
        live_session = None if self._live is None else self._live.session
        if self._live is not None and live_session is None:
            raise LinkError(f"the link is down: {self._live.offline_reason('')}")
        if self._tree is not None and live_session in {None, self._tree.session}:
            return self._tree
        await self.close()
        if live_session is None:
            opening = open_session(self._link, self._trust, LeftSession())
            session = await self._own_session.enter_async_context(opening)
        else:
            session = live_session
        finder = await NodeFinder.open(session)
        self._tree = _Tree(session, finder, OBJECTS if self._root is None else await finder.find(self._root))
        return self._tree

    async def _page(self, tree: _Tree, query: BrowseQuery) -> BrowsePage:
        try:
            parent = await tree.finder.find(parse_address(query.parent)) if query.parent else tree.root
        except ValueError as error:
            raise UnknownNodeError(str(error)) from error
        folder = await tree.folder(parent)
        is_loading = not folder.loading.done()

        path = await tree.path_of(parent)
        ancestors, is_small = " ".join(path), len(folder.children) <= query.limit

        def text_of(child: Child) -> str:  # a few branches are all kept, because they may lead to a match
            is_kept = is_small and not child.is_variable
            return query.text if is_kept else f"{ancestors} {child.label} {child.name}"

        shown, total = await select_page(folder.children, query, text_of)
        counts = Counter(child.name for child in folder.children)
        tree.ambiguous.update((*path, child.name) for child in shown if counts[child.name] > 1)
        variables = [child.node for child in shown if child.is_variable]
        await tree.describe({child.node: (*path, child.name) for child in shown if child.is_variable})
        values = dict(zip(variables, await tree.session.read(variables), strict=True))
        await tree.types.learn_variables(values.items())
        nodes = [self._node(tree, child, (*path, child.name), values.get(child.node)) for child in shown]
        return BrowsePage(nodes=nodes, total=total, is_loading=is_loading, notice=folder.problem)

    def _node(self, tree: _Tree, child: Child, path: tuple[str, ...], data: DataValue | None) -> Node:
        at = address_text(child.node, tree.uris)
        has_children = data is None or tree.variables[child.node].has_children
        if has_children and len(tree.paths) < NODES_MAX:
            tree.paths.setdefault(child.node, path)
        if data is None:
            return Node(id=at, label=child.label, has_children=True)
        keys = tree.variables[child.node].keys
        value, quality, reason = to_tag_value(ValueType(keys["type"]), data, tree.types.types)
        namespace, identifier = child.node
        identities = (path, (namespace, identifier), _identity(parse_address(at)))
        candidate = Candidate(
            name=name_of_path(path[-2:]),
            keys=dict(keys),
            value=value,
            quality=quality,
            reason=reason or (name_of(data.status) if quality and data.status else ""),
            unit=keys.get("unit", ""),
            configured=next(filter(None, map(self._configured.get, identities)), ""),
        )
        return Node(
            id=at,
            label=child.label,
            detail=node_text(child.node),
            has_children=has_children,
            candidates=(candidate,),
        )


def _identity(address: NodeAddress) -> tuple[object, ...]:
    """Return a key that does not depend on how the address is spelt."""
    if address.path:
        return address.path
    return (
        (address.namespace, address.identifier)
        if address.uri is None
        else (0, address.uri, address.identifier)
    )
