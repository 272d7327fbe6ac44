"""Expressions over a value: `value / 60`, `"high" if value > 80 else "normal"`.

Compiled once, with bounded cost.

The source is parsed as a Python expression and every node is checked against an allowlist: numbers, strings,
booleans, known names, arithmetic, comparisons, `and or not`, `if else`, and calls of the functions below.
Anything else is rejected with its position. The length of the source bounds the size of integers, because
`**` works on floats.
"""

from __future__ import annotations

import ast
import copy
import enum
import functools
import math
import warnings
from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import pairwise
from types import CodeType, FunctionType
from typing import Any, Final, NoReturn, TypeAlias

import msgspec

from gateway.core.aggregates.time_spans import NUMERIC_FUNCTIONS
from gateway.core.expression_tokens import NAMES
from gateway.core.formatting import format_count, truncate
from gateway.core.point import ValueType
from gateway.core.values.raw_conversion import ValueForm
from gateway.pipeline.translate.errors import did_you_mean
from gateway.pipeline.translate.expressions.decimal_sums import add, total
from gateway.pipeline.translate.expressions.expression_aggregates import ReducedExpression, reduce_aggregates
from gateway.pipeline.translate.expressions.expression_elements import (
    ELEMENT_FUNCTION,
    ElementCalls,
    element,
    split_subscript,
)
from gateway.pipeline.translate.expressions.expression_quality import (
    EVALUATION,
    QUALITY_FUNCTIONS,
    EvaluationCalls,
    QualityRule,
    WithoutReplacements,
    argument_list,
)

# Limit (Configuration): Characters in an expression.
# Beyond: The configuration is rejected.
SOURCE_CHARACTERS_MAX: Final = 1000
# Limit (Configuration): Operators and operands in an expression.
# Beyond: The configuration is rejected.
NODES_MAX: Final = 300
# Limit (Configuration): Levels of nesting in an expression.
# Beyond: The configuration is rejected.
DEPTH_MAX: Final = 40
TEXT_CHARACTERS_MAX: Final = 128
INTEGER_LITERAL_MAX: Final = 2**64  # largest integer literal
SHIFT_MAX: Final = 63
DIGITS_MAX: Final = 15  # largest `digits` in round(x, digits)
ARGUMENTS_MAX: Final = 1000  # for variadic functions
DETECTED_MAX: Final = 64  # tags that one detector analyses together; it stores their covariances
Function: TypeAlias = Callable[..., Any]


class Kind(enum.Enum):
    """The type of a subexpression."""

    __hash__ = object.__hash__  # members are singletons, and part of the cache key of every expression

    BOOL = "a boolean"
    INT = "an integer"
    FLOAT = "a number"
    STRING = "a string"

    @property
    def is_number(self) -> bool:
        """Whether the type is numeric."""
        return self in {Kind.INT, Kind.FLOAT}


KIND_OF: Final = {
    ValueType.BOOL: Kind.BOOL,
    ValueType.INT: Kind.INT,
    ValueType.FLOAT: Kind.FLOAT,
    ValueType.STRING: Kind.STRING,
}


class ExpressionError(ValueError):
    """An invalid expression, described by `found` and `expected`. `position` counts characters from 1."""

    def __init__(self, found: str, expected: str, *, position: int, unknown_name: str = "") -> None:
        self.unknown_name = unknown_name  # set if the error is a name that cannot be resolved
        self.found = f"{found} at character {position}"
        self.expected = expected
        self.position = position
        super().__init__(f"{self.found}, expected {expected}")


class Expression(msgspec.Struct, frozen=True):
    """A compiled expression. `call` takes the values of `names` in order.

    It may raise ArithmeticError or ValueError (division by zero, root of a negative number). It raises
    nothing else if each value has the type for which it was compiled.
    """

    source: str
    kind: Kind  # type of the result
    names: tuple[str, ...]  # names that the expression uses, in the order of NAMES
    call: Function
    tree: ast.expr  # validated syntax tree, for `expression_inverse`
    quality_rule: QualityRule | None = None  # set if it calls one of QUALITY_FUNCTIONS
    reduced: ReducedExpression | None = None  # set if it aggregates many tags


def _clamp(value: float, low: float, high: float) -> float:
    return low if value < low else min(value, high)


def _bit(value: int, number: int) -> bool:
    return bool(value >> number & 1)


def _mean(*values: float) -> float:
    return total(*values) / len(values)


def _any(*values: bool) -> bool:
    return any(values)


def _all(*values: bool) -> bool:
    return all(values)


def _count(*values: bool) -> int:
    return sum(values)


def median(*values: float) -> float:
    """Return the median."""
    ordered, middle = sorted(values), len(values) // 2
    return ordered[middle] if len(values) % 2 else add(ordered[middle - 1], ordered[middle]) / 2


def _vote(*values: bool) -> bool:
    return 2 * sum(values) > len(values)


def _detector_inputs(*values: float) -> tuple[float, ...]:
    return values


# name → (function, minimum and maximum argument count, result type or None for the arguments' type)
FUNCTIONS: Final[dict[str, tuple[Function, int, int, Kind | None]]] = {
    "abs": (abs, 1, 1, None),
    "min": (min, 2, ARGUMENTS_MAX, None),
    "max": (max, 2, ARGUMENTS_MAX, None),
    "sum": (total, 1, ARGUMENTS_MAX, None),
    "mean": (_mean, 1, ARGUMENTS_MAX, Kind.FLOAT),
    "any": (_any, 1, ARGUMENTS_MAX, Kind.BOOL),
    "all": (_all, 1, ARGUMENTS_MAX, Kind.BOOL),
    "count": (_count, 1, ARGUMENTS_MAX, Kind.INT),
    "median": (median, 2, ARGUMENTS_MAX, Kind.FLOAT),
    "vote": (_vote, 2, ARGUMENTS_MAX, Kind.BOOL),
    "outlier": (_detector_inputs, 1, 1, Kind.FLOAT),
    "season": (_detector_inputs, 1, 1, Kind.FLOAT),
    "unusual": (_detector_inputs, 2, DETECTED_MAX, Kind.FLOAT),
    "despike": (_detector_inputs, 1, 1, Kind.FLOAT),
    "clamp": (_clamp, 3, 3, None),
    "round": (round, 1, 2, None),
    "floor": (math.floor, 1, 1, Kind.INT),
    "ceil": (math.ceil, 1, 1, Kind.INT),
    "trunc": (math.trunc, 1, 1, Kind.INT),
    "int": (int, 1, 1, Kind.INT),
    "float": (float, 1, 1, Kind.FLOAT),
    "bool": (bool, 1, 1, Kind.BOOL),
    "bit": (_bit, 2, 2, Kind.BOOL),
    **{
        name: (getattr(math, name), count, count, Kind.FLOAT)
        for name, count in {
            "sqrt": 1, "exp": 1, "log": 1, "log10": 1, "log2": 1, "sin": 1, "cos": 1, "tan": 1, "asin": 1,
            "acos": 1, "atan": 1, "degrees": 1, "radians": 1, "pow": 2, "atan2": 2, "hypot": 2,
        }.items()
    },
}  # fmt: skip
DETECTORS: Final = ("outlier", "season", "unusual", "despike")
"""Stateful functions. The expression returns their inputs, for `flow.calculated.detectors`."""
_ACCEPT_BOOL: Final = ("int", "float", "bool")  # functions that also accept a boolean
_INTEGER_ONLY: Final = ("bit",)
_BOOL_ONLY: Final = ("any", "all", "count", "vote")  # functions that accept only booleans
_ARITHMETIC: Final = (ast.Add, ast.Sub, ast.Mult, ast.FloorDiv, ast.Mod)
_BITWISE: Final = (ast.BitAnd, ast.BitOr, ast.BitXor)
_DIVIDES: Final = (ast.Div, ast.FloorDiv, ast.Mod)
_EQUALITY: Final = (ast.Eq, ast.NotEq)
_ORDER: Final = (ast.Lt, ast.LtE, ast.Gt, ast.GtE)
_ADD_FUNCTION: Final = "_add"
_START: Final[Mapping[str, Any]] = {"lineno": 1, "col_offset": 0}  # the position of generated nodes


def compile_expression(
    source: str, *, value: Kind, names: tuple[str, ...] = NAMES, more: Mapping[str, Kind] | None = None
) -> Expression:
    """Compile an expression for a `value` of the given type.

    `prev` has the same type; `dt` and `now` are seconds.

    `names` is the allowed subset of NAMES, and `more` adds further names. Raises `ExpressionError`.
    """
    kinds = {"value": value, "prev": value, "dt": Kind.FLOAT, "now": Kind.FLOAT}
    name_kinds = {name: kinds[name] for name in names} | dict(more or {})
    if len(source) > SOURCE_CHARACTERS_MAX:
        expected = f"at most {SOURCE_CHARACTERS_MAX}"
        raise ExpressionError(f"{len(source)} characters, ending", expected, position=len(source))
    return compile_text(source, name_kinds)


def compile_text(
    source: str,
    name_kinds: Mapping[str, Kind | ValueForm],
    *,
    nodes_max: int = NODES_MAX,
    detects: bool = False,
) -> Expression:
    """Compile an expression over the given names, without a limit on its length. Raises `ExpressionError`.

    If `detects` is true, the outermost node may be a call of one of DETECTORS, and QUALITY_FUNCTIONS are
    allowed. A `ValueForm` is an array.
    """
    text = " ".join(source.split("\n")).strip()
    with warnings.catch_warnings():
        # anything that Python warns about is either rejected later or harmless
        warnings.simplefilter("ignore")
        tree = _parse(text)
    checker = _Checker(text, name_kinds, nodes_max, tree if detects else None)
    kind = checker.check(tree, 0)
    checker.check_constants(tree)
    if checker.arrays:
        tree = ElementCalls(checker.arrays).visit(tree)
    used = tuple(name for name in name_kinds if name in checker.used)
    rule = _quality_rule(tree, used) if checker.uses_quality else None
    reduced = reduce_aggregates(tree, used, rule, _quality_rule)
    if rule is not None:
        return Expression(source, kind, used, rule.call, WithoutReplacements().visit(tree), rule, reduced)
    return Expression(source, kind, used, _function(tree, used), tree, reduced=reduced)


def _quality_rule(tree: ast.expr, names: Sequence[str]) -> QualityRule:
    calls = EvaluationCalls(names)
    deferred = ast.fix_missing_locations(calls.visit(copy.deepcopy(tree)))
    return QualityRule(_function(deferred, (EVALUATION,)), frozenset(calls.operands))


def _parse(source: str) -> ast.expr:
    if "\0" in source:
        raise ExpressionError("a NUL", "an expression", position=source.index("\0") + 1)
    try:
        return ast.parse(source, mode="eval").body
    except SyntaxError as error:
        position = error.offset or len(source) + 1
        raise ExpressionError(
            f"{error.msg}", "an expression such as 'value / 60'", position=position
        ) from None
    except (RecursionError, MemoryError, ValueError):
        raise ExpressionError("nesting too deep", f"at most {DEPTH_MAX} levels", position=1) from None


class _Checker:
    """Validates a syntax tree in one pass and infers the type of each node."""

    def __init__(
        self,
        source: str,
        name_kinds: Mapping[str, Kind | ValueForm],
        nodes_max: int,
        detector: ast.expr | None,
    ) -> None:
        self._detector = detector
        self._nodes_max = nodes_max
        self._source = source
        self._name_kinds = name_kinds
        self._nodes = 0
        self.used: set[str] = set()
        self.uses_quality = False
        self.arrays: dict[str, ValueForm] = {}

    def check(self, node: ast.expr, depth: int) -> Kind:
        self._nodes += 1
        if self._nodes > self._nodes_max:
            self._reject(node, "too many operators and operands", f"at most {NODES_MAX}")
        if depth > DEPTH_MAX:
            self._reject(node, "nesting too deep", f"at most {DEPTH_MAX} levels")
        deeper = depth + 1
        match node:
            case ast.Constant():
                return self._constant(node)
            case ast.Name() | ast.Subscript():
                return self._name(node)
            case ast.UnaryOp():
                return self._unary(node, deeper)
            case ast.BinOp():
                return self._binary(node, deeper)
            case ast.BoolOp():
                for part in node.values:
                    self._require_kind(part, self.check(part, deeper), Kind.BOOL)
                return Kind.BOOL
            case ast.Compare():
                return self._compare(node, deeper)
            case ast.IfExp():
                self._require_kind(node.test, self.check(node.test, deeper), Kind.BOOL)
                return self._common(node, [self.check(node.body, deeper), self.check(node.orelse, deeper)])
            case ast.Call():
                return self._call(node, deeper)
            case _:
                return self._reject(node, self._quote_source(node), "numbers, names, operators and functions")

    def check_constants(self, node: ast.expr) -> None:
        """Reject constant subexpressions that cannot be evaluated, such as 10**10**10. Call after `check`."""
        if not any(isinstance(part, ast.Name) and part.id in self._name_kinds for part in ast.walk(node)):
            try:
                result = _function(node, ())()
            except (ArithmeticError, ValueError) as error:
                self._reject(
                    node,
                    f"{self._quote_source(node)}, which cannot be evaluated ({error})",
                    "constants that can be evaluated",
                )
            if isinstance(result, float) and not math.isfinite(result):
                self._reject(node, f"{self._quote_source(node)}, which is {result}", "a finite number")
            return
        if isinstance(node, ast.BinOp) and isinstance(node.op, _DIVIDES) and _is_zero(node.right):
            self._reject(node, f"{self._quote_source(node)}, a division by 0", "a non-zero divisor")
        for part in ast.iter_child_nodes(node):
            if isinstance(part, ast.expr) and not (isinstance(node, ast.Call) and part is node.func):
                self.check_constants(part)

    def _constant(self, node: ast.Constant) -> Kind:
        literal = node.value
        if isinstance(literal, bool):
            return Kind.BOOL
        if isinstance(literal, int) and abs(literal) <= INTEGER_LITERAL_MAX:
            return Kind.INT
        if isinstance(literal, float) and math.isfinite(literal):
            return Kind.FLOAT
        if isinstance(literal, str):
            if len(literal) > TEXT_CHARACTERS_MAX:
                self._reject(node, f"a string of {len(literal)} characters", f"at most {TEXT_CHARACTERS_MAX}")
            if any("\ud800" <= character <= "\udfff" for character in literal):
                self._reject(node, "a lone surrogate", "valid Unicode text")
            return Kind.STRING
        return self._reject(node, self._quote_source(node), "a 64-bit number, a string, True or False")

    def _name(self, node: ast.Name | ast.Subscript) -> Kind:
        name, indexes = split_subscript(node)
        kind = self._name_kinds.get(name.id) if isinstance(name, ast.Name) else None
        if not isinstance(name, ast.Name) or (name is not node and not isinstance(kind, ValueForm)):
            self._reject(node, self._quote_source(node), "numbers, names, operators and functions")
        if kind is None:
            near = did_you_mean(name.id, self._name_kinds)
            self._reject(
                node,
                f"the name {name.id[:40]!r}",
                f"one of {', '.join(self._name_kinds)}{near}",
                unknown_name=name.id,
            )
        self.used.add(name.id)
        if isinstance(kind, Kind):
            return kind
        if len(indexes) != len(kind.shape):
            example = name.id + "[0]" * len(kind.shape)
            self._reject(node, self._quote_source(node), f"one element of the array, such as {example}")
        for index, length in zip(indexes, kind.shape, strict=True):
            self._require_literal(index, (length or 2**31) - 1)
        self.arrays[name.id] = kind
        return KIND_OF[kind.type]

    def _unary(self, node: ast.UnaryOp, depth: int) -> Kind:
        kind = self.check(node.operand, depth)
        if isinstance(node.op, ast.Not):
            return self._require_kind(node.operand, kind, Kind.BOOL)
        if isinstance(node.op, ast.Invert):
            return self._require_kind(node.operand, kind, Kind.INT)
        return self._require_number(node.operand, kind)

    def _binary(self, node: ast.BinOp, depth: int) -> Kind:
        left, right = self.check(node.left, depth), self.check(node.right, depth)
        if isinstance(node.op, ast.LShift | ast.RShift):
            self._require_kind(node.left, left, Kind.INT)
            self._require_literal(node.right, SHIFT_MAX)
            return Kind.INT
        if isinstance(node.op, _BITWISE):
            if left is right is Kind.BOOL:
                return Kind.BOOL
            self._require_kind(node.left, left, Kind.INT)
            return self._require_kind(node.right, right, Kind.INT)
        self._require_number(node.left, left)
        self._require_number(node.right, right)
        if isinstance(node.op, ast.Div | ast.Pow):
            return Kind.FLOAT
        if isinstance(node.op, _ARITHMETIC):
            return self._common(node, [left, right])
        return self._reject(node, self._quote_source(node), "one of + - * / // % ** & | ^ << >>")

    def _compare(self, node: ast.Compare, depth: int) -> Kind:
        parts = [node.left, *node.comparators]
        kinds = [self.check(part, depth) for part in parts]
        for operator, (first, second) in zip(node.ops, pairwise(kinds), strict=True):
            both_numbers = first.is_number and second.is_number
            if isinstance(operator, _EQUALITY):
                if not both_numbers and first is not second:
                    self._reject(
                        node, f"{first.value} compared with {second.value}", "two values of the same type"
                    )
            elif not isinstance(operator, _ORDER):
                self._reject(node, self._quote_source(node), "one of == != < <= > >=")
            elif not both_numbers:
                self._reject(node, f"an ordering comparison of {first.value} and {second.value}", "numbers")
        return Kind.BOOL

    def _call(self, node: ast.Call, depth: int) -> Kind:
        if not isinstance(node.func, ast.Name) or node.keywords:
            self._reject(
                node, self._quote_source(node), "a call of a named function with positional arguments"
            )
        if node.func.id in QUALITY_FUNCTIONS:
            return self._quality_call(node, node.func.id, depth)
        signature = FUNCTIONS.get(node.func.id)
        if signature is None:
            near = did_you_mean(node.func.id, FUNCTIONS)
            self._reject(node, f"the function {node.func.id[:40]!r}", f"one of {', '.join(FUNCTIONS)}{near}")
        name = node.func.id
        if name in DETECTORS and node is not self._detector:
            self._reject(
                node,
                f"{name} inside an expression",
                f"{name}(…) as the whole expression of a tag without an address",
            )
        _, fewest, most, kind = signature
        inner, arguments = argument_list(node) or ("", node.args)
        if not inner and not fewest <= len(node.args) <= most:
            expected = str(fewest) if fewest == most else f"{fewest} to {most}"
            if name in NUMERIC_FUNCTIONS:
                expected += "; to aggregate one tag over time, add every: 15m or over: 1h next to expr"
            count = len(node.args)
            self._reject(node, f"{name} with {format_count(count, 'argument')}", expected)
        kinds = [self._tested(part, inner, depth) if inner else self.check(part, depth) for part in arguments]
        for part, argument_kind in zip(arguments, kinds, strict=True):
            if name in _INTEGER_ONLY:
                self._require_kind(part, argument_kind, Kind.INT)
            elif name in _BOOL_ONLY:
                self._require_kind(part, argument_kind, Kind.BOOL)
            elif not (argument_kind is Kind.BOOL and name in _ACCEPT_BOOL):
                self._require_number(part, argument_kind)
        if name == "round":
            return self._round(node, kinds[0])
        if name == "bit":
            self._require_literal(node.args[1], SHIFT_MAX)
        return self._common(node, kinds) if kind is None else kind

    def _quality_call(self, node: ast.Call, name: str, depth: int) -> Kind:
        if name == "usable":
            expected = "usable(…) of tags as the only argument of an aggregate: sum(usable(pump-*/power))"
            self._reject(node, self._quote_source(node), expected)
        count, example = (1, "good(pump/speed)") if name == "good" else (2, "fallback(pump/speed, 0)")
        if len(node.args) != count:
            self._reject(
                node, f"{name} with {format_count(len(node.args), 'argument')}", f"{count}: {example}"
            )
        first = self._tested(node.args[0], name, depth)
        return self._common(node, [first, *(self.check(part, depth) for part in node.args[1:])])

    def _tested(self, node: ast.expr, function: str, depth: int) -> Kind:
        """Check an argument whose quality `function` examines, and return the type that it gives."""
        if self._detector is None:
            self._reject(node, f"{function}(…)", f"{function}(…) only in a tag without an address")
        kind, self.uses_quality = self.check(node, depth), True
        if not any(isinstance(part, ast.Name) and part.id in self._name_kinds for part in ast.walk(node)):
            self._reject(node, f"{function} of the constant {self._quote_source(node)}", "a tag")
        return Kind.BOOL if function == "good" else kind

    def _round(self, node: ast.Call, kind: Kind) -> Kind:
        if len(node.args) == 1:
            return Kind.INT
        self._require_literal(node.args[1], DIGITS_MAX)
        return kind

    def _require_literal(self, node: ast.expr, most: int) -> None:
        literal = node.value if isinstance(node, ast.Constant) else None
        if not isinstance(literal, int) or isinstance(literal, bool) or not 0 <= literal <= most:
            self._reject(node, self._quote_source(node), f"an integer literal from 0 to {most}")

    def _common(self, node: ast.expr, kinds: list[Kind]) -> Kind:
        if all(kind is kinds[0] for kind in kinds):
            return kinds[0]
        if all(kind.is_number for kind in kinds):
            return Kind.FLOAT
        first, second = dict.fromkeys(kinds)
        return self._reject(node, f"{first.value} and {second.value}", "the same type for both")

    def _require_kind(self, node: ast.expr, kind: Kind, expected: Kind) -> Kind:
        if kind is not expected:
            self._reject(node, f"{kind.value} ({self._quote_source(node)})", expected.value)
        return kind

    def _require_number(self, node: ast.expr, kind: Kind) -> Kind:
        if not kind.is_number:
            self._reject(node, f"{kind.value} ({self._quote_source(node)})", "a number")
        return kind

    def _quote_source(self, node: ast.expr) -> str:
        text = ast.get_source_segment(self._source, node) or type(node).__name__
        return repr(truncate(text, 40))

    def _reject(self, node: ast.expr, actual: str, expected: str, *, unknown_name: str = "") -> NoReturn:
        before = self._source.encode()[: node.col_offset].decode(errors="replace")
        raise ExpressionError(actual, expected, position=len(before) + 1, unknown_name=unknown_name)


def _is_zero(node: ast.expr) -> bool:
    return isinstance(node, ast.Constant) and node.value == 0


def _rewrite(node: Any, indices: Mapping[str, bytes]) -> Any:
    """Return a copy of a tree that is ready for `compile`, with each name in `indices` as `values[index]`.

    `a ** b` becomes float `pow(a, b)`, which avoids huge integers and complex roots of negative numbers.
    `a + b` and `a - b` become calls of `add`.
    """
    if isinstance(node, list):
        return [_rewrite(item, indices) for item in node]
    if not isinstance(node, ast.expr) or isinstance(node, ast.Constant):
        return node
    if isinstance(node, ast.Name):
        if node.id not in indices:
            return node
        values, index = ast.Name("values", ast.Load(), **_START), ast.Constant(indices[node.id], **_START)
        return ast.Subscript(values, index, ast.Load(), **_START)
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Pow):
        arguments = _rewrite([node.left, node.right], indices)
        return ast.Call(ast.Name("pow", ast.Load(), **_START), arguments, [], **_START)
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Add | ast.Sub):
        right = node.right if isinstance(node.op, ast.Add) else ast.UnaryOp(ast.USub(), node.right)
        arguments = _rewrite([node.left, right], indices)
        return ast.Call(ast.Name(_ADD_FUNCTION, ast.Load(), **_START), arguments, [], **_START)
    return type(node)(*[_rewrite(getattr(node, name), indices) for name in node._fields], **_START)


def compile_block(parts: Iterable[tuple[Mapping[str, int], Expression]]) -> Function:
    """Compile many expressions into one function that takes a sequence of values and returns a tuple of
    results.

    Each expression comes with a mapping from its names to indices in that sequence. An exception in any
    expression propagates. Blocks that differ only in their indices are compiled once.
    """
    numbers: dict[int, int] = {}  # index → its number, in order of appearance
    shape = [
        (
            tuple([(name, numbers.setdefault(at, len(numbers))) for name, at in indices.items()]),
            expression.tree,
        )
        for indices, expression in parts
    ]
    function, indices = _block_function(tuple(shape)), list(numbers)
    # Expressions cannot contain bytes, so every such constant is a placeholder.
    constants = [indices[int(item)] if type(item) is bytes else item for item in function.__code__.co_consts]
    return FunctionType(function.__code__.replace(co_consts=tuple(constants)), function.__globals__)


@functools.lru_cache(maxsize=256)
def _block_function(parts: tuple[tuple[tuple[tuple[str, int], ...], ast.expr], ...]) -> Function:
    """Compile a block with placeholders such as b"0" for its indices.

    Trees are compared by identity, which works because callers cache expressions.
    """
    results = [_rewrite(tree, {name: b"%d" % number for name, number in names}) for names, tree in parts]
    return _lambda(ast.Tuple(results, ast.Load(), **_START), ("values",))


@functools.lru_cache(maxsize=256)
def compile_part(node: ast.expr, names: tuple[str, ...]) -> Function | None:
    """Compile a node of an expression's tree. Return None if it calls one of QUALITY_FUNCTIONS."""
    for part in ast.walk(node):
        if isinstance(part, ast.Name) and part.id not in {*names, *FUNCTIONS, ELEMENT_FUNCTION}:
            return None
    return _function(node, names)


def _function(tree: ast.expr, names: tuple[str, ...]) -> Function:
    return _lambda(_rewrite(tree, {}), names)


def _lambda(body: ast.expr, names: tuple[str, ...]) -> Function:
    parameters = [ast.arg(name, **_START) for name in names]
    arguments = ast.arguments(posonlyargs=[], args=parameters, kwonlyargs=[], kw_defaults=[], defaults=[])
    lambda_tree = ast.Expression(ast.Lambda(arguments, body, **_START))
    code: CodeType = compile(lambda_tree, "<expression>", "eval")
    space: dict[str, Any] = {name: signature[0] for name, signature in FUNCTIONS.items()}
    space["__builtins__"], space[ELEMENT_FUNCTION], space[_ADD_FUNCTION] = {}, element, add
    function: Function = eval(code, space)  # noqa: S307  # all nodes are validated: see the module docstring
    return function
