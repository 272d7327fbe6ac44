"""Browsing and reading for `gateway probe opcua`, including values of the server's custom structure types."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence
from itertools import chain, repeat
from typing import Any, Final

from drivers.opcua import structures
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.datatypes.type_finder import TypeFinder
from drivers.opcua.client.datatypes.values import NO_TYPES, Types, time_text, value_or_error
from drivers.opcua.describe import ATTRIBUTES
from drivers.opcua.describe import format_value as words
from drivers.opcua.one_shot_client import OneShotClient, ServerStatusError
from drivers.opcua.wire.status_codes import StatusCode, name_of
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId

HIERARCHICAL: Final = NodeId(0, 33)
VALUE: Final = ATTRIBUTES.index("Value")
BATCH: Final = 100  # nodes per request; few servers have a lower limit


async def references(
    client: OneShotClient, node: NodeId, *, reference: NodeId = HIERARCHICAL, inverse: bool = False
) -> list[Any]:
    """Return all references of a node, following continuation points. Raises `ServerStatusError` on a bad
    status.
    """
    description = _references(node, reference, inverse=inverse)
    (result,) = (await client.request(structures.BrowseRequest(nodes_to_browse=[description]))).results
    results = []
    while True:
        if result.status_code >> 30:
            raise ServerStatusError(f"browse {words(node)}", result.status_code)
        results += result.references
        if not result.continuation_point:
            return results
        more = structures.BrowseNextRequest(continuation_points=[result.continuation_point])
        (result,) = (await client.request(more)).results


def _references(node: NodeId, reference: NodeId = HIERARCHICAL, *, inverse: bool = False) -> Any:
    return structures.BrowseDescription(
        node_id=node,
        browse_direction=structures.BrowseDirection(int(inverse)),
        reference_type_id=reference,
        include_subtypes=True,
        result_mask=63,
    )


class ProbedNodes:
    """Implements `NodeSource` and `ManyNodes` on top of a one-shot client."""

    def __init__(self, client: OneShotClient) -> None:
        self._client: Final = client

    async def read(self, nodes: Sequence[NodeId], *, attribute: int = VALUE) -> list[DataValue]:
        """Read one attribute of each node (see `NodeSource.read`)."""
        read_ids = [structures.ReadValueId(node_id=node, attribute_id=attribute) for node in nodes]
        return await self._request_in_batches(
            read_ids, lambda part: structures.ReadRequest(nodes_to_read=part)
        )

    async def browse_many(self, nodes: Sequence[NodeId]) -> list[Any]:
        """Browse the hierarchical references of several nodes (see `ManyNodes.browse_many`)."""
        descriptions = [_references(node) for node in nodes]
        return await self._request_in_batches(
            descriptions, lambda part: structures.BrowseRequest(nodes_to_browse=part)
        )

    async def browse_next(self, point: bytes) -> Any:
        """Continue browsing from a continuation point (see `ManyNodes.browse_next`)."""
        request = structures.BrowseNextRequest(continuation_points=[point])
        (result,) = (await self._client.request(request)).results
        return result

    async def _request_in_batches(
        self, operations: Sequence[Any], request: Callable[[Sequence[Any]], Any]
    ) -> list[Any]:
        """Send the operations in batches and return a result for each.

        The batch size is halved on BadTooManyOperations.
        """
        results: list[Any] = []
        size = BATCH
        while len(results) < len(operations):
            try:
                results += (
                    await self._client.request(request(operations[len(results) : len(results) + size]))
                ).results
            except ServerStatusError as error:
                if error.status != StatusCode.BadTooManyOperations or size == 1:
                    raise
                size //= 2
        return results

    async def browse(self, node: NodeId, *, reference: int, inverse: bool = False) -> list[Any]:
        """Return a node's references of one type (see `NodeSource.browse`)."""
        try:
            return await references(self._client, node, reference=NodeId(0, reference), inverse=inverse)
        except ServerStatusError as error:
            raise UnknownNodeError(name_of(error.status)) from error


async def lookup_structure_types(
    client: OneShotClient, values: Iterable[DataValue], nodes: Iterable[NodeId] = ()
) -> Types:
    """Look up the custom structure types used in `values`.

    `nodes` are the variables that they were read from, if known.
    """
    finder = TypeFinder(ProbedNodes(client), {})
    await finder.learn_variables(zip(chain(nodes, repeat(None)), values, strict=False))
    return finder.types


def format_value(value: DataValue, types: Types = NO_TYPES) -> str:
    """Format a value and its type as one line."""
    variant = value.value
    if variant is None or not variant.type:
        return words(value._replace(value=None))
    is_structure = variant.type in {BuiltInType.EXTENSION_OBJECT, BuiltInType.VARIANT}
    kind = "structure" if is_structure else variant.type.name.lower()
    if not is_structure and not variant.dimensions:
        return f"{words(value)}  {kind}"
    text = json.dumps(value_or_error(variant, types), ensure_ascii=False, default=bytes.hex)
    rest = words(value._replace(value=None)).removeprefix("nothing")
    return f"{text}{rest and ' '}{rest}  {kind}"


def value_record(name: str, value: DataValue, types: Types = NO_TYPES) -> dict[str, object]:
    """Return a value with its type, status and timestamps, for `--json`."""
    variant = value.value if value.value is not None and value.value.type else None
    return {
        "kind": "value",
        "name": name,
        "value": None if variant is None else value_or_error(variant, types),
        "type": None if variant is None else variant.type.name.lower(),
        "status": name_of(value.status),
        "source_time": None if value.source_time_ns is None else time_text(value.source_time_ns),
        "server_time": None if value.server_time_ns is None else time_text(value.server_time_ns),
    }
