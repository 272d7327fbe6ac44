"""Methods that users declare: each writes some tags with what it is given, and returns what it works out."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

from drivers.opcua.commanding import issuer_of, status_of_result
from drivers.opcua.methods.method import Argument, Method, Result
from drivers.opcua.methods.method_model import MethodModel
from drivers.opcua.services import Session
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import BuiltInType, Variant
from gateway.core.errors import Problem
from gateway.core.layout_index import LayoutIndex
from gateway.core.point import Point, ValueType
from gateway.core.ports import CommandService
from gateway.core.role import Role
from gateway.pipeline.translate.expression import KIND_OF, Expression, ExpressionError, Kind, compile_text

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
    """One tag that is written."""

    point: Point
    value: Expression


class DeclaredMethod(msgspec.Struct, frozen=True, kw_only=True):
    """A method, worked out as far as possible before anything runs."""

    name: str
    description: str
    inputs: tuple[Argument, ...]
    outputs: tuple[Argument, ...]
    steps: tuple[Step, ...]
    returns: tuple[Expression, ...]
    role: Role

    def bound(self, command_service: CommandService, server: str) -> Method:
        """The method, with what carries it out."""

        async def call(session: Session, given: Sequence[Any]) -> Result:
            names = dict(zip([one.name for one in self.inputs], given, strict=True))
            try:
                values = [_converted(_value(step.value, names), step.point.type) for step in self.steps]
                outputs = [Variant(_RETURNED[one.kind], _value(one, names)) for one in self.returns]
            except (ArithmeticError, ValueError):  # such as a division by an argument that is 0
                return Result(StatusCode.BadOutOfRange)
            for step, value in zip(self.steps, values, strict=True):
                result = await command_service.command(
                    step.point.device,
                    step.point.tag,
                    value,
                    issuer=issuer_of(server, session),
                    role=session.role,
                )
                status = status_of_result(result)
                if status:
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
    """The method, or what is wrong with it; its path begins in the method's section."""
    device, slash, label = name.partition("/")
    if not slash or not label or device not in devices:
        return Problem((), name, "device/method, with a device that the server shows")
    if index.find(device, label) is not None:
        return Problem((), name, "another name than that of a tag")
    known = {one: _KINDS.get(kind, Kind.INT) for one, kind in model.arguments.items()}
    steps, returns = [], []
    for target, source in model.writes.items():
        place = index.find(*target.partition("/")[::2])
        point = None if place is None else place[0].points[place[1]]
        if point is None or not point.writable:
            return Problem(("writes", target), target, "device/tag of a tag with write")
        found = _compiled(source, known, ("writes", target))
        if isinstance(found, Problem):
            return found
        wanted = KIND_OF.get(point.type)
        if found.kind is not wanted and not (wanted is Kind.FLOAT and found.kind is Kind.INT):
            expected = f"{wanted.value if wanted else 'another tag'}, as {target} is"
            return Problem(("writes", target), f"{found.kind.value} from {source}", expected)
        steps.append(Step(point, found))
    for one, source in model.returns.items():
        found = _compiled(source, known, ("returns", one))
        if isinstance(found, Problem):
            return found
        returns.append(found)
    return DeclaredMethod(
        name=name,
        description=model.description,
        inputs=tuple([Argument(name=one, type=_TYPES[kind]) for one, kind in model.arguments.items()]),
        outputs=tuple(
            [
                Argument(name=one, type=_RETURNED[found.kind])
                for one, found in zip(model.returns, returns, strict=True)
            ]
        ),
        steps=tuple(steps),
        returns=tuple(returns),
        role=_ROLES[model.role],
    )


def _compiled(source: str | float, known: Mapping[str, Kind], path: tuple[str, ...]) -> Expression | Problem:
    try:
        return compile_text(str(source), known)
    except ExpressionError as error:
        return Problem(
            path, error.found, error.expected if known else "a constant, as there are no arguments"
        )


def _value(expression: Expression, names: Mapping[str, Any]) -> Any:
    return expression.call(*[names[name] for name in expression.names])


def _converted(value: Any, kind: ValueType) -> Any:
    return float(value) if kind is ValueType.FLOAT else value
