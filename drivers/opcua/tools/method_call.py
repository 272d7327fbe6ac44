"""`gateway probe opcua URL call`: call a method, converting each argument to the type that the server
declares.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

import click

from drivers.opcua import structures
from drivers.opcua.client.datatypes.custom_types import StructureType
from drivers.opcua.client.datatypes.encodable import to_variant
from drivers.opcua.client.datatypes.type_finder import TypeFinder
from drivers.opcua.describe import format_value
from drivers.opcua.one_shot_client import OneShotClient, ServerStatusError
from drivers.opcua.tools.probed_nodes import VALUE, ProbedNodes, lookup_structure_types, value_record
from drivers.opcua.tools.probed_nodes import format_value as shown
from drivers.opcua.tools.value_parsing import parse_variant
from drivers.opcua.wire.status_codes import StatusCode, name_of
from drivers.opcua.wire.values import BuiltInType, DataValue, NodeId, QualifiedName, Variant
from gateway.core.errors import GatewayError
from gateway.core.formatting import format_count
from gateway.kit.probe.links import confirm_request
from gateway.terminal.json_output import emit

HAS_PROPERTY: Final = NodeId(0, 46)


class Argument(NamedTuple):
    """A method argument as declared by the server."""

    name: str
    kind: BuiltInType | StructureType  # VARIANT: any type
    rank: int

    def __str__(self) -> str:
        if isinstance(self.kind, StructureType):
            return f"{self.name} ({self.kind.name} in JSON)"
        kind = "any type, such as int32:5" if self.kind == BuiltInType.VARIANT else self.kind.name.lower()
        return f"{self.name} ({kind}{', several with commas' if self.is_array else ''})"

    @property
    def is_array(self) -> bool:
        """Whether the argument is a one-dimensional array (Part 3, 5.6.2)."""
        return self.rank in {0, 1}

    def parse(self, text: str) -> Variant:
        """Parse command-line text as a value of this argument.

        Raises `click.UsageError` for invalid text, or `GatewayError` for a type that cannot be entered on the
        command line.
        """
        if self.rank > 1 or self.kind in {BuiltInType.EXTENSION_OBJECT, BuiltInType.DATA_VALUE}:
            raise GatewayError(
                f"{self.name} is a matrix or a structure of unspecified type, which cannot be entered on the "
                "command line"
            )
        try:
            if isinstance(self.kind, StructureType):
                return to_variant(self.kind, json.loads(text), is_array=self.is_array)
            return parse_variant(self.kind, text, is_array=self.is_array)
        except click.UsageError as error:
            raise click.UsageError(f"{self.name}: {error.message}") from None
        except json.JSONDecodeError:
            raise click.UsageError(f"{self.name}: found {text!r}, expected JSON") from None
        except ValueError as error:
            raise click.UsageError(f"{self.name}: {error}") from None


async def call(
    client: OneShotClient,
    owner: NodeId,
    method: NodeId,
    texts: Sequence[str],
    *,
    is_sure: bool,
    echo: Callable[[str], None],
) -> int:
    """Call a method of the object `owner` and print its outputs. Return the exit code, 0 on success."""
    inputs, returned = await _describe(client, method)
    if len(texts) != len(inputs):
        expected = ", ".join(map(str, inputs)) or "none"
        count = format_count(len(texts), "argument")
        raise click.UsageError(f"{format_value(method)}: found {count}, expected {expected}")
    values = [argument.parse(text) for argument, text in zip(inputs, texts, strict=True)]
    summary = ", ".join(f"{argument.name}={text}" for argument, text in zip(inputs, texts, strict=True))
    if not confirm_request(f"call {format_value(method)} with {summary or 'no arguments'}", is_sure=is_sure):
        return 1
    method_request = structures.CallMethodRequest(object_id=owner, method_id=method, input_arguments=values)
    (result,) = (await client.request(structures.CallRequest(methods_to_call=[method_request]))).results
    emit({"kind": "call", "status": name_of(result.status_code)}, name_of(result.status_code), write=echo)
    for argument, status in zip(inputs, result.input_argument_results, strict=False):
        if status >> 30:
            record = {"kind": "argument", "name": argument.name, "status": name_of(status)}
            emit(record, f"  {argument.name}: {name_of(status)}", write=echo)
    names = [argument.name for argument in returned]
    outputs = [DataValue(value) for value in result.output_arguments]
    types = await lookup_structure_types(client, outputs)
    for index, value in enumerate(outputs):
        name = names[index] if index < len(names) else str(index + 1)
        emit(value_record(name, value, types), f"  {name}  {shown(value, types)}", write=echo)
    return int(bool(result.status_code >> 30))


async def _describe(client: OneShotClient, method: NodeId) -> tuple[list[Argument], list[Argument]]:
    """Return a method's input and output arguments. A missing argument property means no arguments."""
    paths = [
        structures.BrowsePath(
            starting_node=method,
            relative_path=structures.RelativePath(
                elements=[
                    structures.RelativePathElement(
                        reference_type_id=HAS_PROPERTY, target_name=QualifiedName(0, name)
                    )
                ]
            ),
        )
        for name in ("InputArguments", "OutputArguments")
    ]
    request = structures.TranslateBrowsePathsToNodeIdsRequest(browse_paths=paths)
    inputs, outputs = (await client.request(request)).results
    if inputs.status_code >> 30 and inputs.status_code != StatusCode.BadNoMatch:
        raise ServerStatusError(format_value(method), inputs.status_code)
    return await _arguments(client, inputs.targets), await _arguments(client, outputs.targets)


async def _arguments(client: OneShotClient, targets: Sequence[Any]) -> list[Argument]:
    if not targets:
        return []
    read_id = structures.ReadValueId(node_id=targets[0].target_id.node_id, attribute_id=VALUE)
    (result,) = (await client.request(structures.ReadRequest(nodes_to_read=[read_id]))).results
    listed = [] if result.value is None else result.value.value or []
    described: list[Any] = [structures.decode_extension(encoded) for encoded in listed]
    finder = TypeFinder(ProbedNodes(client), {})
    try:
        kinds = [await finder.resolve_encoding(argument.data_type) for argument in described]
    except ValueError as error:
        raise GatewayError(str(error)) from None
    return [
        Argument(argument.name or str(index), kind, argument.value_rank)
        for index, (argument, kind) in enumerate(zip(described, kinds, strict=True), 1)
    ]
