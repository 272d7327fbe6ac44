"""Methods declared in the configuration: each writes tags and returns values computed from its arguments."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

from drivers.opcua.commanding import as_entered, issuer_of, status_of_result
from drivers.opcua.methods.method import Argument, Method, Result
from drivers.opcua.methods.method_model import MethodModel
from drivers.opcua.services import Session
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, Variant
from gateway.core.command import Assignment
from gateway.core.errors import Problem
from gateway.core.matching.layout_index import LayoutIndex
from gateway.core.point import Point, ValueType
from gateway.core.ports import CommandService
from gateway.core.role import Role
from gateway.pipeline.translate.expressions.expression import (
    KIND_OF,
    Expression,
    ExpressionError,
    Kind,
    compile_text,
)

_TYPES: Final[Mapping[str, BuiltInType]] = {
    "bool": BuiltInType.BOOLEAN,
    "float32": BuiltInType.FLOAT,
    "float64": BuiltInType.DOUBLE,
    "string": BuiltInType.STRING,
} | {
    f"{sign}int{bits}": BuiltInType[f"{sign}int{bits}".upper()] for sign in ("", "u") for bits in (16, 32, 64)
}
_KINDS: Final = {"bool": Kind.BOOL, "string": Kind.STRING, "float32": Kind.FLOAT, "float64": Kind.FLOAT}
_RETURNED: Final = {
    Kind.BOOL: BuiltInType.BOOLEAN,
    Kind.INT: BuiltInType.INT64,
    Kind.FLOAT: BuiltInType.DOUBLE,
    Kind.STRING: BuiltInType.STRING,
}
_ROLES: Final = {role.name.lower(): role for role in Role}


class Step(msgspec.Struct, frozen=True):
    """One tag write of a method: the target point and the expression for its value."""

    point: Point
    value: Expression


class DeclaredMethod(msgspec.Struct, frozen=True, kw_only=True):
    """A method from the configuration, with its tags resolved and its expressions compiled."""

    name: str
    description: str
    inputs: tuple[Argument, ...]
    outputs: tuple[Argument, ...]
    steps: tuple[Step, ...]
    returns: tuple[Expression, ...]
    role: Role

    def bind(self, command_service: CommandService, server: str) -> Method:
        """Return a callable `Method` that writes its tags through `command_service`."""

        async def call(session: Session, arguments: Sequence[Any]) -> Result:
            names = dict(zip([argument.name for argument in self.inputs], arguments, strict=True))
            # For arguments that are written unchanged. Expressions calculate with the exact value.
            entered = {
                argument.name: as_entered(argument.type, names[argument.name]) for argument in self.inputs
            }
            try:
                values = [
                    _convert_value(
                        _value(step.value, entered if step.value.source in names else names), step.point.type
                    )
                    for step in self.steps
                ]
                outputs = [
                    Variant(_RETURNED[expression.kind], _value(expression, names))
                    for expression in self.returns
                ]
            except (ArithmeticError, ValueError):  # for example, division by an argument that is 0
                return Result(StatusCode.BadOutOfRange)
            assignments = [
                Assignment(device=step.point.device, tag=step.point.tag, value=value)
                for step, value in zip(self.steps, values, strict=True)
            ]
            if assignments:
                issuer = issuer_of(server, session)
                result = await command_service.command_all(assignments, issuer=issuer, role=session.role)
                if status := status_of_result(result):
                    return Result(status)
            return Result(outputs=outputs)

        return Method(
            name=self.name,
            owner=self.name.partition("/")[0],
            description=self.description,
            inputs=self.inputs,
            outputs=self.outputs,
            role=self.role,
            call=call,
        )


def compile_method(
    name: str, model: MethodModel, index: LayoutIndex, devices: Iterable[str]
) -> DeclaredMethod | Problem:
    """Compile a declared method, or return the problem with it.

    The problem's path is relative to the method's section.
    """
    device, slash, label = name.partition("/")
    if not slash or not label or device not in devices:
        return Problem((), name, "device/method, where the server exposes the device")
    if index.find(device, label) is not None:
        return Problem((), name, "a name that no tag of the device has")
    argument_kinds = {
        argument_name: _KINDS.get(kind, Kind.INT) for argument_name, kind in model.arguments.items()
    }
    steps, returns = [], []
    for target, source in model.writes.items():
        location = index.find(*target.partition("/")[::2])
        point = None if location is None else location[0].points[location[1]]
        if point is None or not point.writable:
            return Problem(("writes", target), target, "device/tag of a writable tag")
        expression = _compile_expression(source, argument_kinds, ("writes", target))
        if isinstance(expression, Problem):
            return expression
        target_kind = KIND_OF.get(point.type)
        if expression.kind is not target_kind and not (
            target_kind is Kind.FLOAT and expression.kind is Kind.INT
        ):
            expected = f"{target_kind.value if target_kind else 'another tag'}, to match the type of {target}"
            return Problem(("writes", target), f"{expression.kind.value} from {source}", expected)
        steps.append(Step(point, expression))
    for output_name, source in model.returns.items():
        expression = _compile_expression(source, argument_kinds, ("returns", output_name))
        if isinstance(expression, Problem):
            return expression
        returns.append(expression)
    return DeclaredMethod(
        name=name,
        description=model.description,
        inputs=tuple(
            [
                Argument(name=argument_name, type=_TYPES[kind])
                for argument_name, kind in model.arguments.items()
            ]
        ),
        outputs=tuple(
            [
                Argument(name=output_name, type=_RETURNED[expression.kind])
                for output_name, expression in zip(model.returns, returns, strict=True)
            ]
        ),
        steps=tuple(steps),
        returns=tuple(returns),
        role=_ROLES[model.role],
    )


def _compile_expression(
    source: str | float, argument_kinds: Mapping[str, Kind], path: tuple[str, ...]
) -> Expression | Problem:
    try:
        return compile_text(str(source), argument_kinds)
    except ExpressionError as error:
        return Problem(
            path,
            error.found,
            error.expected if argument_kinds else "a constant, because the method has no arguments",
        )


def _value(expression: Expression, names: Mapping[str, Any]) -> Any:
    return expression.call(*[names[name] for name in expression.names])


def _convert_value(value: Any, kind: ValueType) -> Any:
    return float(value) if kind is ValueType.FLOAT else value
