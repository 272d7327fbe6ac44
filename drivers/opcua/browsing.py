"""Browse, BrowseNext, TranslateBrowsePathsToNodeIds and RegisterNodes (Part 4, 5.8)."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Generator, Iterator, Mapping
from typing import Final

from drivers.opcua import structures
from drivers.opcua.batched_responses import respond_in_batches
from drivers.opcua.nodes.address_space import AddressSpace
from drivers.opcua.nodes.node import Node, NodeClass, Reference
from drivers.opcua.services import Service, ServiceError, ServiceSet, Session
from drivers.opcua.structures import Structure
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NULL_NODE_ID, ExpandedNodeId, LocalizedText, NodeId, QualifiedName
from gateway.core.tasks import Launch

# Limit (OPC UA): Nodes in one Browse request to the server.
# Beyond: `BadTooManyOperations`.
NODES_MAX: Final = 1_000
"""Maximum number of nodes in one request."""

REFERENCES_MAX: Final = 1_000
"""Maximum references per node in one response. The client requests the rest with a continuation point."""

RESPONSE_REFERENCES_MAX: Final = 10_000
"""Maximum references in one response.

Further nodes get BadNoContinuationPoints, and the client retries them.
"""

REFERENCES_PER_BATCH: Final = 500
"""Number of references to examine before yielding to the event loop."""

PATH_ELEMENTS_PER_BATCH: Final = 50
"""Number of browse path elements to resolve before yielding to the event loop."""

# Limit (OPC UA): Browse continuation points of one session.
# Beyond: The oldest is freed. Within one request: `BadNoContinuationPoints`.
CONTINUATION_POINTS_MAX: Final = 16
"""Maximum number of continuation points per session."""

PATH_SIZE_MAX: Final = 32
TARGETS_MAX: Final = 1_000
"""Maximum number of nodes that one browse path may resolve to."""

FORWARD: Final = structures.BrowseDirection.FORWARD
INVERSE: Final = structures.BrowseDirection.INVERSE
BOTH: Final = structures.BrowseDirection.BOTH


class Browsing(ServiceSet):
    """The View service set of a server: browsing, path translation and node registration."""

    def __init__(self, space: AddressSpace, launch: Launch) -> None:
        self._space: Final = space
        self._launch: Final = launch
        self._continuation_points: Final[dict[Session, dict[bytes, RemainingReferences]]] = {}
        self._numbers: Final = itertools.count(1)

    @property
    def services(self) -> Mapping[type[Structure], Service]:
        """The handler for each request type."""
        return {
            structures.BrowseRequest: self.browse,
            structures.BrowseNextRequest: self.browse_next,
            structures.TranslateBrowsePathsToNodeIdsRequest: self.translate,
            structures.RegisterNodesRequest: self.register,
            structures.UnregisterNodesRequest: self.unregister,
        }

    def session_closed(self, session: Session, *, delete_subscriptions: bool) -> None:  # noqa: ARG002 - hook
        """Discard the continuation points of a closed session."""
        self._continuation_points.pop(session, None)

    # Browse

    def browse(self, session: Session, request: structures.BrowseRequest, _now_ns: int) -> Structure | None:
        """Handle Browse. Return None if there are so many references that the response is sent later."""
        if request.view.view_id != NULL_NODE_ID:
            raise ServiceError(StatusCode.BadViewIdUnknown)
        check_count(len(request.nodes_to_browse))
        response = structures.BrowseResponse(results=[])
        turns = self._browse_each(session, request, response)
        return respond_in_batches(session, request, response, turns, self._launch)

    def _browse_each(
        self, session: Session, request: structures.BrowseRequest, response: structures.BrowseResponse
    ) -> Iterator[None]:
        """Browse each node into `response`, yielding periodically so that other tasks can run."""
        size = min(request.requested_max_references_per_node or REFERENCES_MAX, REFERENCES_MAX)
        results = list[structures.BrowseResult]()
        response.results = results
        issued = set[bytes]()
        reference_count, steps = 0, itertools.count(1)
        for description in request.nodes_to_browse:
            if not next(steps) % REFERENCES_PER_BATCH:
                yield
            error_status = (
                StatusCode.BadNoContinuationPoints
                if reference_count >= RESPONSE_REFERENCES_MAX
                else self._validate(description)
            )
            if error_status is None:
                rest = RemainingReferences(
                    self._matching_references(description), description.result_mask, size
                )
                results.append((yield from self._page(session, rest, steps, issued)))
            else:
                results.append(structures.BrowseResult(status_code=error_status))
            reference_count += 1 + len(results[-1].references)

    def browse_next(
        self, session: Session, request: structures.BrowseNextRequest, _now_ns: int
    ) -> Structure | None:
        """Return the references that did not fit into the last response, or release them."""
        check_count(len(request.continuation_points))
        response = structures.BrowseNextResponse()
        turns = self._continue_each(session, request, response)
        return respond_in_batches(session, request, response, turns, self._launch)

    def _continue_each(
        self, session: Session, request: structures.BrowseNextRequest, response: structures.BrowseNextResponse
    ) -> Iterator[None]:
        """Process each continuation point into `response`, yielding periodically so that other
        tasks can run.
        """
        continuation_points, steps = self._continuation_points.get(session, {}), itertools.count(1)
        results, issued = [], set[bytes]()
        for rest in [continuation_points.pop(name or b"", None) for name in request.continuation_points]:
            if rest is None:
                results.append(structures.BrowseResult(status_code=StatusCode.BadContinuationPointInvalid))
            elif request.release_continuation_points:
                results.append(structures.BrowseResult())
            else:
                results.append((yield from self._page(session, rest, steps, issued)))
        response.results = results

    def _validate(self, description: structures.BrowseDescription) -> StatusCode | None:
        if self._space.find(description.node_id) is None:
            return StatusCode.BadNodeIdUnknown
        if description.browse_direction not in {FORWARD, INVERSE, BOTH}:
            return StatusCode.BadBrowseDirectionInvalid
        if description.reference_type_id != NULL_NODE_ID:
            kind = self._space.find(description.reference_type_id)
            if kind is None or kind.node_class != NodeClass.REFERENCE_TYPE:
                return StatusCode.BadReferenceTypeIdInvalid
        return None

    def _matching_references(
        self, description: structures.BrowseDescription
    ) -> Iterator[tuple[Reference, Node] | None]:
        """Lazily yield each matching reference, and None for each non-matching one so that the caller can
        count the work.
        """
        matches_type = self._filter(description.reference_type_id, has_subtypes=description.include_subtypes)
        direction, mask = description.browse_direction, description.node_class_mask
        for reference in self._space.references(description.node_id):
            has_direction = direction == BOTH or reference.is_forward is (direction == FORWARD)
            node = self._space.find(reference.target) if has_direction and matches_type(reference) else None
            yield (reference, node) if node is not None and (not mask or mask & node.node_class) else None

    def _filter(self, kind: NodeId, *, has_subtypes: bool) -> Callable[[Reference], bool]:
        if kind == NULL_NODE_ID:
            return lambda _: True
        if not has_subtypes:
            return lambda reference: reference.type == kind.identifier
        return lambda reference: self._space.is_subtype(NodeId(0, reference.type), kind)

    def _page(
        self, session: Session, rest: RemainingReferences, steps: Iterator[int], issued: set[bytes]
    ) -> Generator[None, None, structures.BrowseResult]:
        """Return the next page of a node's references.

        `steps` counts the work done for the whole request, and `issued` collects its continuation points.
        """
        references: list[structures.ReferenceDescription] = []
        for more in rest.references:
            if not next(steps) % REFERENCES_PER_BATCH:
                yield
            if more is None:
                continue
            if len(references) == rest.size:
                break
            references.append(_description(*more, rest.mask))
        else:
            return structures.BrowseResult(references=references)
        if not session.is_connected:  # the session may have been closed while this generator was suspended
            return structures.BrowseResult(status_code=StatusCode.BadNoContinuationPoints)
        continuation_points = self._continuation_points.setdefault(session, {})
        if len(continuation_points) >= CONTINUATION_POINTS_MAX:  # Part 4, 7.9: free those of prior requests
            oldest = next((name for name in continuation_points if name not in issued), None)
            if oldest is None:
                return structures.BrowseResult(status_code=StatusCode.BadNoContinuationPoints)
            del continuation_points[oldest]
        name = next(self._numbers).to_bytes(8, "big")
        issued.add(name)
        continuation_points[name] = RemainingReferences(
            itertools.chain((more,), rest.references), rest.mask, rest.size
        )
        return structures.BrowseResult(continuation_point=name, references=references)

    # Paths

    def translate(
        self, session: Session, request: structures.TranslateBrowsePathsToNodeIdsRequest, _now_ns: int
    ) -> Structure | None:
        """Handle TranslateBrowsePathsToNodeIds: return the nodes that the browse paths lead to."""
        check_count(len(request.browse_paths))
        response = structures.TranslateBrowsePathsToNodeIdsResponse()
        turns = self._resolve_paths(request, response)
        return respond_in_batches(session, request, response, turns, self._launch)

    def _resolve_paths(
        self,
        request: structures.TranslateBrowsePathsToNodeIdsRequest,
        response: structures.TranslateBrowsePathsToNodeIdsResponse,
    ) -> Iterator[None]:
        """Resolve each browse path into `response`, yielding periodically so that other tasks can run."""
        results = list[structures.BrowsePathResult]()
        response.results = results
        since = 0
        for path in request.browse_paths:
            if since >= PATH_ELEMENTS_PER_BATCH:
                yield
                since = 0
            results.append(self._resolve_path(path))
            elements = path.relative_path.elements
            is_open = bool(elements) and not elements[-1].target_name.name  # scans all references of a node
            since += PATH_ELEMENTS_PER_BATCH if is_open else 1 + len(elements)

    def _resolve_path(self, path: structures.BrowsePath) -> structures.BrowsePathResult:
        elements = path.relative_path.elements
        if self._space.find(path.starting_node) is None:
            return structures.BrowsePathResult(status_code=StatusCode.BadNodeIdUnknown)
        if not elements:
            return structures.BrowsePathResult(status_code=StatusCode.BadNothingToDo)
        if len(elements) > PATH_SIZE_MAX:
            return structures.BrowsePathResult(status_code=StatusCode.BadTooManyOperations)
        # only the last element may omit the name
        if not all(element.target_name.name for element in elements[:-1]):
            return structures.BrowsePathResult(status_code=StatusCode.BadBrowseNameInvalid)
        node_ids = [path.starting_node]
        for element in elements:
            node_ids = list(
                dict.fromkeys(target for node_id in node_ids for target in self._targets(node_id, element))
            )
            if len(node_ids) > TARGETS_MAX:
                return structures.BrowsePathResult(status_code=StatusCode.BadTooManyMatches)
        if not node_ids:
            return structures.BrowsePathResult(status_code=StatusCode.BadNoMatch)
        fully_resolved = 0xFFFF_FFFF  # the RemainingPathIndex of a path that was resolved completely
        return structures.BrowsePathResult(
            targets=[
                structures.BrowsePathTarget(
                    target_id=ExpandedNodeId(target_id), remaining_path_index=fully_resolved
                )
                for target_id in node_ids
            ]
        )

    def _targets(self, node_id: NodeId, element: structures.RelativePathElement) -> Iterator[NodeId]:
        matches_type = self._filter(element.reference_type_id, has_subtypes=element.include_subtypes)
        name = element.target_name
        references = (
            self._space.references_for_name(node_id, name) if name.name else self._space.references(node_id)
        )
        for reference in references:
            if reference.is_forward is not element.is_inverse and matches_type(reference):
                node = self._space.find(reference.target)
                if node is not None and (not name.name or node.name == name):
                    yield reference.target

    # Registration

    def register(
        self, _session: Session, request: structures.RegisterNodesRequest, _now_ns: int
    ) -> Structure:
        """Handle RegisterNodes by returning the node IDs unchanged, because an alias would not speed up
        lookups.
        """
        check_count(len(request.nodes_to_register))
        return structures.RegisterNodesResponse(registered_node_ids=request.nodes_to_register)

    def unregister(
        self, _session: Session, request: structures.UnregisterNodesRequest, _now_ns: int
    ) -> Structure:
        """Handle UnregisterNodes. There is nothing to release, because registration keeps no state."""
        check_count(len(request.nodes_to_unregister))
        return structures.UnregisterNodesResponse()


class RemainingReferences:
    """The references of a node that have not been returned to the client yet."""

    __slots__ = ("mask", "references", "size")

    def __init__(self, references: Iterator[tuple[Reference, Node] | None], mask: int, size: int) -> None:
        self.references: Final = references
        self.mask: Final = mask
        self.size: Final = size


def check_count(count: int, most: int = NODES_MAX) -> None:
    """Raise ServiceError if a request has no operations or more than `most`."""
    if not count:
        raise ServiceError(StatusCode.BadNothingToDo)
    if count > most:
        raise ServiceError(StatusCode.BadTooManyOperations, f"{count} operations, the limit is {most}")


_NO_NAME: Final = QualifiedName(0, None)
_NO_TEXT: Final = LocalizedText(None)
_NO_NODE: Final = ExpandedNodeId(NULL_NODE_ID)


def _description(reference: Reference, node: Node, mask: int) -> structures.ReferenceDescription:
    """Build a ReferenceDescription with the fields selected by the client's result mask (Part
    4, table 37).
    """
    has_type = mask & 32 and node.node_class in {NodeClass.OBJECT, NodeClass.VARIABLE}
    return structures.ReferenceDescription(
        reference_type_id=NodeId(0, reference.type) if mask & 1 else NULL_NODE_ID,
        is_forward=reference.is_forward if mask & 2 else False,
        node_id=ExpandedNodeId(node.node_id),
        browse_name=node.name if mask & 8 else _NO_NAME,
        display_name=LocalizedText(node.display_name) if mask & 16 else _NO_TEXT,
        node_class=int(node.node_class) if mask & 4 else 0,
        type_definition=ExpandedNodeId(node.type_definition) if has_type else _NO_NODE,
    )
