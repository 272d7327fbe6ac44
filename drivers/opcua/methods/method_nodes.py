"""Method nodes below each device, such as `press-1/start()`, with the arguments as properties."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from drivers.opcua.methods.method import ARRAY, Argument, Method
from drivers.opcua.nodes.node import Node, NodeClass, Reference
from drivers.opcua.nodes.point_nodes import NAMESPACE, PROPERTY_TYPE, gateway_node_id
from drivers.opcua.wire.standard_ids import HAS_COMPONENT, HAS_PROPERTY, HAS_TYPE_DEFINITION
from drivers.opcua.wire.values import BuiltInType, NodeId, QualifiedName, Variant

METHOD_SUFFIX: Final = "()"  # suffix of method NodeIds; no tag name contains it
ARGUMENT: Final = 296
INPUTS: Final = "InputArguments"
OUTPUTS: Final = "OutputArguments"


class MethodNodes:
    """Looks up the method nodes of devices. Nodes are created on demand."""

    def __init__(self, of_device: Callable[[str], Iterable[Method]]) -> None:
        """Initialise the lookup. `of_device` returns a device's methods, or nothing for an unknown device."""
        self._of_device: Final = of_device

    def method(self, node_id: NodeId) -> Method | None:
        """Return the method with this NodeId, or None if there is none."""
        namespace, identifier = node_id
        if (
            namespace != NAMESPACE
            or not isinstance(identifier, str)
            or not identifier.endswith(METHOD_SUFFIX)
        ):
            return None
        name = identifier.removesuffix(METHOD_SUFFIX)
        return next(
            (method for method in self._of_device(name.partition("/")[0]) if method.name == name), None
        )

    def find(self, identifier: object) -> Node | None:
        """Return the node of a method or of its InputArguments or OutputArguments property, or None."""
        if not isinstance(identifier, str):
            return None
        name, _, arguments = identifier.partition(f"{METHOD_SUFFIX}/")
        method = self.method(gateway_node_id(name + METHOD_SUFFIX if arguments else name))
        if method is None:
            return None
        if arguments:
            argument_list = _arguments(method).get(arguments)
            return None if argument_list is None else _property(identifier, arguments, argument_list)
        return Node(
            node_id=gateway_node_id(identifier),
            node_class=NodeClass.METHOD,
            name=QualifiedName(1, method.label),
            display_name=method.label,
            description=method.description,
            is_executable=True,
        )

    def references(self, identifier: object) -> Iterator[Reference]:
        """Yield the references of a method node or of one of its argument properties."""
        if not isinstance(identifier, str):
            return
        name, _, arguments = identifier.partition(f"{METHOD_SUFFIX}/")
        if arguments:
            yield Reference(HAS_PROPERTY, False, gateway_node_id(name + METHOD_SUFFIX))
            yield Reference(HAS_TYPE_DEFINITION, True, PROPERTY_TYPE)
            return
        method = self.method(gateway_node_id(identifier))
        if method is not None:
            yield Reference(HAS_COMPONENT, False, gateway_node_id(method.owner))
            for label in _arguments(method):
                yield Reference(HAS_PROPERTY, True, gateway_node_id(f"{identifier}/{label}"))

    def references_of_device(self, device: str) -> Iterator[Reference]:
        """Yield the references from a device to its methods."""
        for method in self._of_device(device):
            yield Reference(HAS_COMPONENT, True, gateway_node_id(method.name + METHOD_SUFFIX))


def _arguments(method: Method) -> dict[str, tuple[Argument, ...]]:
    """Return the method's non-empty argument lists, by property name."""
    by_label = {INPUTS: method.inputs, OUTPUTS: method.outputs}
    return {label: argument_list for label, argument_list in by_label.items() if argument_list}


def _property(identifier: str, label: str, arguments: tuple[Argument, ...]) -> Node:
    return Node(
        node_id=gateway_node_id(identifier),
        node_class=NodeClass.VARIABLE,
        name=QualifiedName(0, label),
        display_name=label,
        type_definition=PROPERTY_TYPE,
        data_type=NodeId(0, ARGUMENT),
        value_rank=ARRAY,
        value=Variant(BuiltInType.EXTENSION_OBJECT, [argument.definition for argument in arguments]),
    )
