"""Alarms as object nodes under their devices, with the child nodes that their type declares.

`s=press-1/temp:high` is the NodeId of an alarm. `s=press-1/temp:high/AckedState/Id` is one of its fields,
named by its browse path.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator
from typing import Final

import msgspec

from drivers.opcua.alarms.actions import ACTIONS
from drivers.opcua.alarms.condition import condition_type, device_of, source_of
from drivers.opcua.alarms.conditions import Conditions
from drivers.opcua.nodes.node import Node, NodeClass, Reference
from drivers.opcua.nodes.point_nodes import NAMESPACE, gateway_node_id
from drivers.opcua.nodes.standard import StandardNodes
from drivers.opcua.wire.standard_ids import HAS_COMPONENT, HAS_PROPERTY, HAS_SUBTYPE, HAS_TYPE_DEFINITION
from drivers.opcua.wire.values import NodeId, QualifiedName
from gateway.core.alarms import AlarmState

HAS_CONDITION: Final = 9006
_CHILDREN: Final = frozenset({HAS_COMPONENT, HAS_PROPERTY})


class ConditionNodes:
    """Creates the nodes of alarms and their fields on demand."""

    def __init__(self, conditions: Conditions, standard: StandardNodes) -> None:
        self._conditions: Final = conditions
        self._standard: Final = standard
        self._declaration: Final = functools.lru_cache(maxsize=512)(self._find_declaration)

    def split(self, identifier: object) -> tuple[AlarmState, str] | None:
        """Return the alarm that a NodeId belongs to and the path below it, which is empty for the alarm
        itself.
        """
        if not isinstance(identifier, str):
            return None
        source, _, rest = identifier.partition(":")
        condition, _, path = rest.partition("/")
        state = self._conditions.find(f"{source}:{condition}")
        return None if state is None else (state, path)

    def find(self, identifier: object) -> Node | None:
        """Return the node of an alarm or of one of its children, or None."""
        alarm_and_path = self.split(identifier)
        if alarm_and_path is None:
            return None
        state, path = alarm_and_path
        node_id = gateway_node_id(f"{state.name}/{path}" if path else state.name)
        if not path:
            return Node(
                node_id=node_id,
                node_class=NodeClass.OBJECT,
                name=QualifiedName(NAMESPACE, _label(state)),
                display_name=_label(state),
                description=state.text,
                type_definition=condition_type(state),
            )
        fields = self._conditions.event(state).fields
        declared = self._declaration(condition_type(state), path)
        if declared is None or not any(
            field_path == path or field_path.startswith(f"{path}/") for field_path in fields
        ):
            return None
        node = self._standard.find(declared.target.identifier)
        assert node is not None  # the condition type references this node
        return msgspec.structs.replace(node, node_id=node_id, value=fields.get(path))

    def references(self, identifier: object) -> Iterator[Reference]:
        """Yield the references of an alarm node or of one of its children."""
        alarm_and_path = self.split(identifier)
        if alarm_and_path is None:
            return
        state, path = alarm_and_path
        kind = condition_type(state)
        if path:
            parent = path.rpartition("/")[0]
            declared = self._declaration(kind, path)
            if declared is None:
                return
            yield Reference(
                declared.type, False, gateway_node_id(f"{state.name}/{parent}" if parent else state.name)
            )
            node = self._standard.find(declared.target.identifier)
            assert node is not None  # the condition type references this node
            kind = node.type_definition
        else:
            yield Reference(HAS_CONDITION, False, source_of(state))
            if device_of(state):
                yield Reference(HAS_COMPONENT, False, gateway_node_id(state.device))
        yield Reference(HAS_TYPE_DEFINITION, True, kind)
        start = f"{path}/" if path else ""
        fields = self._conditions.event(state).fields
        names = [
            field_path.removeprefix(start).partition("/")[0]
            for field_path in fields
            if field_path.startswith(start)
        ]
        for name in dict.fromkeys(names):
            declared = self._declaration(condition_type(state), start + name)
            if declared is not None:
                yield Reference(declared.type, True, gateway_node_id(f"{state.name}/{start}{name}"))
        for number, action in ACTIONS.items():
            if action.part == path:
                yield Reference(HAS_COMPONENT, True, NodeId(0, number))

    def references_of(self, source: str) -> Iterator[Reference]:
        """Yield the HasCondition references from a tag or device to its alarms.

        An empty name means the server.
        """
        for state in self._conditions.of_source(source) if source else self._conditions.of_device(source):
            yield Reference(HAS_CONDITION, True, gateway_node_id(state.name))

    def components_of(self, device: str) -> Iterator[Reference]:
        """Yield the HasComponent references from a device to its own alarms and those of its tags."""
        for state in self._conditions.of_device(device):
            yield Reference(HAS_COMPONENT, True, gateway_node_id(state.name))

    def child(self, device: str, name: QualifiedName) -> Reference | None:
        """Return the reference from a device to the alarm with this browse name, or None."""
        label = name.name or ""
        for identifier in (f"{device}/{label}", f"{device}:{label}"):
            if name.namespace == NAMESPACE and self._conditions.find(identifier) is not None:
                return Reference(HAS_COMPONENT, True, gateway_node_id(identifier))
        return None

    def _find_declaration(self, kind: NodeId, path: str) -> Reference | None:
        """Return the reference with which a type or one of its supertypes declares the child at `path`."""
        current_type: NodeId | None = kind
        while current_type is not None:
            declaration: Reference | None = Reference(0, True, current_type)
            for name in path.split("/"):
                declaration = None if declaration is None else self._find_child(declaration.target, name)
            if declaration is not None:
                return declaration
            references = self._standard.references(current_type.identifier)
            current_type = next(
                (reference.target for reference in references if reference[:2] == (HAS_SUBTYPE, False)), None
            )
        return None

    def _find_child(self, node_id: NodeId, name: str) -> Reference | None:
        for reference in self._standard.references(node_id.identifier):
            if reference.is_forward and reference.type in _CHILDREN:
                node = self._standard.find(reference.target.identifier)
                if node is not None and node.name.name == name:
                    return reference
        return None


def _label(state: AlarmState) -> str:
    """Return an alarm's browse name, such as `temp:high`, or `silent` for an alarm of the device itself."""
    return state.name.removeprefix(state.device)[1:]
