"""Parses expressions. FHIRPath N1, "Grammar" and "Operator Precedence"."""

from __future__ import annotations

from collections.abc import Callable
from decimal import Decimal
from functools import lru_cache
from typing import Any, Final

import msgspec

from drivers.fhir.fhirpath.errors import ExpressionError
from drivers.fhir.fhirpath.lexer import Token, tokens, unquote
from drivers.fhir.fhirpath.limits import DIGITS_MAX
from drivers.fhir.fhirpath.quantity import CALENDAR_UNITS, Quantity
from drivers.fhir.fhirpath.syntax import (
    Call,
    Chain,
    Child,
    Index,
    Literal,
    Node,
    Operation,
    Sign,
    TypeTest,
    Variable,
)
from drivers.fhir.fhirpath.temporal import Temporal

PARENTHESES_MAX: Final = 50
DEPTH_MAX: Final = 100
_CACHED_LENGTH_MAX: Final = 512  # a Questionnaire in a document can bring any number of long expressions
_LEVELS: Final = (  # operators by precedence, lowest first
    {"implies"},
    {"or", "xor"},
    {"and"},
    {"in", "contains"},
    {"=", "~", "!=", "!~"},
    {"<", ">", "<=", ">="},
    {"|"},
    {"is", "as"},
    {"+", "-", "&"},
    {"*", "/", "div", "mod"},
)
_CHAINS: Final = frozenset({"and", "or", "|"})
_PRECEDENCE: Final = {operator: level for level, operators in enumerate(_LEVELS) for operator in operators}


def parse(expression: str) -> Node:
    """Parse an expression and return its syntax tree. Raises `ExpressionError`."""
    return _parse_cached(expression) if len(expression) <= _CACHED_LENGTH_MAX else _parse(expression)


def _parse(expression: str) -> Node:
    parser = _Parser(expression)
    node = parser.operation(0)
    parser.expect("", "an operator or the end of the expression")
    _check_depth(node)
    return node


_parse_cached: Final = lru_cache(maxsize=1024)(_parse)


def _check_depth(root: Node) -> None:
    """Reject a tree so deep that walking it later could overflow the stack."""
    waiting: list[tuple[Any, int]] = [(root, 0)]
    while waiting:
        node, depth = waiting.pop()
        if depth > DEPTH_MAX:
            raise ExpressionError(f"operators and path steps are nested more than {DEPTH_MAX} deep")
        if isinstance(node, tuple):
            waiting += [(child, depth) for child in node]
        elif isinstance(node, msgspec.Struct) and not isinstance(node, Literal):
            waiting += [(getattr(node, field), depth + 1) for field in node.__struct_fields__]


class _Parser:
    def __init__(self, expression: str) -> None:
        self._tokens: Final = tokens(expression)
        self._next = 0
        self._open = 0

    @property
    def _token(self) -> Token:
        return self._tokens[self._next]

    def expect(self, text: str, expected: str = "") -> None:
        """Consume a token with this text, or raise. An empty text matches the end of the expression."""
        token = self._token
        if token.text != text or token.kind not in {"symbol", "end"}:
            raise self._error(expected or repr(text))
        self._next += bool(text)

    def _error(self, expected: str) -> ExpressionError:
        actual = repr(self._token.text) if self._token.text else "the end"
        return ExpressionError(f"found {actual} at character {self._token.place}, expected {expected}")

    def _has(self, text: str) -> bool:
        return self._token.text == text and self._token.kind == "symbol"

    def operation(self, strength: int) -> Node:
        """Parse an operand and the operators that follow it whose precedence is at least `strength`."""
        left = self._parse_unary()
        while True:
            operator = self._token.text
            level = _PRECEDENCE.get(operator, -1)
            if level < strength or self._token.kind not in {"symbol", "name"}:
                return left
            self._next += 1
            if operator in {"is", "as"}:
                left = TypeTest(operator, left, self._type_name())
            elif operator in _CHAINS:
                operands = left.operands if isinstance(left, Chain) and left.operator == operator else (left,)
                left = Chain(operator, (*operands, self.operation(level + 1)))
            else:
                left = Operation(operator, left, self.operation(level + 1))

    def _parse_nested(self, parse_inner: Callable[[], Node]) -> Node:
        self._open += 1
        if self._open > PARENTHESES_MAX:
            raise ExpressionError(f"parentheses are nested more than {PARENTHESES_MAX} deep")
        node = parse_inner()
        self._open -= 1
        return node

    def _type_name(self) -> str:
        parts = [self._identifier()]
        while self._has("."):
            self._next += 1
            parts.append(self._identifier())
        return ".".join(parts)

    def _identifier(self) -> str:
        token = self._token
        if token.kind not in {"name", "quoted"}:
            raise self._error("a name")
        self._next += 1
        return token.text if token.kind == "name" else unquote(token.text)

    def _parse_unary(self) -> Node:
        if self._has("-") or self._has("+"):
            operator = self._token.text
            self._next += 1
            return Sign(operator, self._parse_nested(self._parse_unary))
        return self._steps()

    def _steps(self) -> Node:
        node = self._term()
        while True:
            if self._has("."):
                self._next += 1
                node = self._invocation(node)
            elif self._has("["):
                self._next += 1
                node = Index(node, self._parse_nested(lambda: self.operation(0)))
                self.expect("]")
            else:
                return node

    def _invocation(self, source: Node | None) -> Node:
        if self._token.kind == "variable" and self._token.text.startswith("$"):
            raise self._error("a name or a function")
        name = self._identifier()
        if not self._has("("):
            return Child(source, name)
        self._next += 1
        arguments: list[Node] = []
        while not self._has(")"):
            if arguments:
                self.expect(",")
            arguments.append(self._parse_nested(lambda: self.operation(0)))
            if name == "sort" and self._token.kind == "name" and self._token.text in {"asc", "desc"}:
                if self._token.text == "desc":
                    arguments[-1] = Sign("-", arguments[-1])
                self._next += 1
        self._next += 1
        return Call(source, name, tuple(arguments))

    def _term(self) -> Node:
        token = self._token
        if token.kind in {"name", "quoted"}:
            if token.text in {"true", "false"}:
                self._next += 1
                return Literal(token.text == "true")
            return self._invocation(None)
        if token.kind == "symbol":
            return self._parse_bracketed()
        if token.kind == "end":
            raise self._error("a name, a function or a value")
        self._next += 1
        if token.kind == "variable":
            name = token.text
            return Variable(f"%{unquote(name[1:])}" if name[1] in "'`" else name)
        if token.kind == "number":
            return Literal(self._number(token))
        return Literal(unquote(token.text) if token.kind == "text" else self._time(token))

    def _parse_bracketed(self) -> Node:
        if self._has("("):
            self._next += 1
            node = self._parse_nested(lambda: self.operation(0))
            self.expect(")")
            return node
        if self._has("{"):
            self._next += 1
            self.expect("}")
            return Literal()
        raise self._error("a name, a function or a value")

    def _number(self, token: Token) -> Any:
        digits = token.text.removesuffix("L")
        if len(digits) > DIGITS_MAX:
            raise ExpressionError(f"the number at character {token.place} has more than {DIGITS_MAX} digits")
        unit = self._token
        if unit.kind == "text":
            self._next += 1
            return Quantity(Decimal(digits), unquote(unit.text))
        if unit.kind == "name" and unit.text in CALENDAR_UNITS:
            self._next += 1
            return Quantity(Decimal(digits), CALENDAR_UNITS[unit.text])
        return Decimal(digits) if "." in digits else int(digits)

    def _time(self, token: Token) -> Temporal:
        parsed = Temporal.read(token.text.removeprefix("@"))
        if parsed is None:
            raise ExpressionError(f"found {token.text!r} at character {token.place}, expected a date or time")
        return parsed
