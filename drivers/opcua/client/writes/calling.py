"""Method calls: a tag can represent a method, and a command to that tag calls it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from asyncua import ua

from drivers.opcua import structures
from drivers.opcua.client.addressing.node_source import UnknownNodeError
from drivers.opcua.client.addressing.nodes import Route
from drivers.opcua.client.connection.session import ServerSession, library_id
from drivers.opcua.client.datatypes.custom_types import StructureField
from drivers.opcua.client.datatypes.encodable import to_variant
from drivers.opcua.client.datatypes.library_values import library_variant
from drivers.opcua.client.datatypes.type_finder import TypeFinder
from drivers.opcua.client.datatypes.values import value_or_error
from drivers.opcua.client.items import Item, Method
from drivers.opcua.client.writes.outcomes import check_status, send
from drivers.opcua.wire.standard_ids import HAS_COMPONENT, HAS_PROPERTY
from drivers.opcua.wire.status_codes import BAD, name_of
from drivers.opcua.wire.values import DataValue, ExtensionObject, NodeId
from gateway.core import quality as q
from gateway.core.formatting import format_count
from gateway.core.point import Value


class MethodMismatchError(UnknownNodeError):
    """The method exists but cannot be called as the tag is configured."""

    quality = q.BAD | q.CONFIG_FAULT


class MethodCaller:
    """Resolves and calls methods in one session."""

    def __init__(self, session: ServerSession, types: TypeFinder) -> None:
        self._session: Final = session
        self._types: Final = types

    async def find(self, item: Item, route: Route) -> Method:
        """Resolve a tag's method.

        Raises UnknownNodeError, also if the configured arguments do not match the server's.
        """
        assert item.call is not None  # only called for method tags
        if route.names:  # a method can belong to several objects; the path selects one
            owner = route.parent
        else:
            owners = await self._session.browse(route.node, reference=HAS_COMPONENT, inverse=True)
            if len(owners) != 1:
                raise MethodMismatchError(
                    f"{len(owners)} objects have this method, expected one: address it by its path"
                )
            owner = owners[0].node_id.node_id
        parameters = await self._arguments(route.node)
        arguments = item.call.given
        if arguments is not None and len(arguments) != len(parameters):
            expected = ", ".join(map(str, parameters)) or "none"
            raise MethodMismatchError(
                f"call has {format_count(len(arguments), 'argument')}, but the method takes {expected}"
            )
        return Method(owner, route.node, parameters)

    async def _arguments(self, method: NodeId) -> tuple[StructureField, ...]:
        """Return a method's input arguments. A method without an InputArguments property has none."""
        for reference in await self._session.browse(method, reference=HAS_PROPERTY):
            if reference.browse_name.name == "InputArguments":
                (data,) = await self._session.read([reference.node_id.node_id])
                listed = data.value.value if data.value is not None and data.value.is_array else []
                described = [
                    structures.decode_extension(element) if isinstance(element, ExtensionObject) else element
                    for element in listed
                ]
                return tuple([await self._argument(*numbered) for numbered in enumerate(described, 1)])
        return ()

    async def _argument(self, position: int, described: Any) -> StructureField:
        if not isinstance(described, structures.Argument):
            raise MethodMismatchError("cannot decode the server's description of the method's arguments")
        try:
            kind = await self._types.resolve_encoding(described.data_type)
        except ValueError as error:
            raise MethodMismatchError(str(error)) from None
        return StructureField(described.name or str(position), kind, described.value_rank)

    def prepare(self, item: Item, value: Value) -> ua.CallMethodRequest:
        """Build the call request for a command's value.

        Raises ValueError if it does not match the method's arguments.
        """
        method, call = item.method, item.call
        assert method is not None
        assert call is not None
        arguments = _ordered_arguments(method, value) if call.given is None else call.with_value(value)
        sent = []
        for parameter, argument in zip(method.takes, arguments, strict=True):
            try:
                variant = to_variant(
                    parameter.kind, argument, is_array=parameter.rank >= 0, rank=parameter.rank
                )
                sent.append(library_variant(variant))
            except ValueError as error:
                raise ValueError(f"{parameter.name}: {error}") from None
        return ua.CallMethodRequest(library_id(method.owner), library_id(method.node), sent)

    async def call(self, item: Item, prepared: ua.CallMethodRequest) -> Value:
        """Call the method and return its output: None, one value or a list.

        Raises the same errors as `Writer.write`.
        """
        request: Any = ua.CallRequest()
        request.Parameters.MethodsToCall = [prepared]
        (result,) = await send(self._session, request)
        assert item.method is not None
        argument_errors = [
            f"{parameter.name}: {name_of(status)}"
            for parameter, status in zip(item.method.takes, result.input_argument_results, strict=False)
            if status & BAD
        ]
        check_status(result.status_code, argument_errors)
        await self._types.learn([DataValue(output) for output in result.output_arguments])
        outputs = [value_or_error(output, self._types.types) for output in result.output_arguments]
        return outputs if len(outputs) > 1 else next(iter(outputs), None)


def _ordered_arguments(method: Method, value: Value) -> Sequence[Value]:
    """Return the arguments in order, from a list or from a dict keyed by name.

    Raises ValueError on a mismatch.
    """
    names = [parameter.name for parameter in method.takes]
    expected = ", ".join(map(str, method.takes)) or "none"
    if isinstance(value, dict):
        if value.keys() != set(names):
            raise ValueError(f"found arguments {', '.join(value) or 'none'}, expected {expected}")
        return [value[name] for name in names]
    if not isinstance(value, list) or len(value) != len(names):
        count = len(value) if isinstance(value, list) else 1
        raise ValueError(f"found {format_count(count, 'argument')}, expected {expected}")
    return value
