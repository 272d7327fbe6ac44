"""The building blocks of compiled FHIRPath expressions."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, NamedTuple, Self, TypeAlias

from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import EvaluationError, ExpressionError
from drivers.fhir.fhirpath.model import Types, ValueType, system_value
from drivers.fhir.fhirpath.syntax import Child, Literal, Node, contains_variable

Items: TypeAlias = Sequence[Any]
Run: TypeAlias = Callable[[Items, Context], Items]
"""A compiled expression.

It takes `$this` (one item or none) and returns a result that must not be modified.
"""
Truth: TypeAlias = Callable[[Items, Context], bool | None]
"""A compiled expression that returns a single Boolean, or None for the empty collection `{}`."""
Kinds: TypeAlias = frozenset[ValueType] | None
"""The possible types of a result; None means any type."""

EMPTY: Final[Items] = ()
_TRUE: Final[Items] = (True,)
_FALSE: Final[Items] = (False,)


class Compiled(NamedTuple):
    """A compiled expression with its possible result types. `truth` is set if the result is a Boolean."""

    run: Run
    kinds: Kinds = None
    truth: Truth | None = None


def of_truth(truth: Truth) -> Compiled:
    """Wrap a Boolean function as a compiled expression."""

    def run(this: Items, context: Context) -> Items:
        result = truth(this, context)
        return EMPTY if result is None else _TRUE if result else _FALSE

    return Compiled(run, frozenset(), truth)


def as_predicate(compiled: Compiled) -> Truth:
    """Return a function that evaluates the expression as a Boolean ("Singleton Evaluation of
    Collections").
    """
    if compiled.truth is not None:
        return compiled.truth
    run = compiled.run

    def truth(this: Items, context: Context) -> bool | None:
        return boolean(run(this, context))

    return truth


def boolean(items: Items) -> bool | None:
    """Convert a collection to a Boolean.

    A single non-Boolean item is true; several items raise `EvaluationError`.
    """
    if not items:
        return None
    if len(items) > 1:
        raise EvaluationError(f"found {len(items)} items, expected true or false")
    value = system_value(items[0])
    return value if isinstance(value, bool) or value is None else True


def single(items: Items) -> Any:
    """Return the value of the only item, or None if there is none.

    Raises `EvaluationError` for several items.
    """
    if not items:
        return None
    if len(items) > 1:
        raise EvaluationError(f"found {len(items)} items, expected one")
    return system_value(items[0])


class IndexedItem(tuple[Any, ...]):
    """A `$this` that also carries its index in the input collection, for `$index`."""

    place: int

    def __new__(cls, item: Any, index: int) -> Self:
        instance = super().__new__(cls, (item,))
        instance.place = index
        return instance


class Invocation:
    """A function call that is being compiled."""

    def __init__(
        self,
        name: str,
        source: Compiled,
        arguments: Sequence[Node],
        *,
        types: Types,
        compile_node: Callable[[Node, Kinds], Compiled],
        outer: Kinds,
    ) -> None:
        """Create the call. `outer` gives the possible types of `$this` at the call site."""
        self.name: Final = name
        self.source: Final = source
        self.arguments: Final = arguments
        self.types: Final = types
        self._compile: Final = compile_node
        self._outer: Final = outer

    def on_items(self, number: int) -> Compiled:
        """Compile an argument that is evaluated on the function's input, either per item or on all items at
        once.
        """
        return self._compile(self.arguments[number], self.source.kinds)

    def compile_on_items(self, node: Node) -> Compiled:
        """Compile part of an argument like `on_items`."""
        return self._compile(node, self.source.kinds)

    def on_any(self, number: int) -> Compiled:
        """Compile an argument that is evaluated on items of any type, such as its own earlier results."""
        return self._compile(self.arguments[number], None)

    def at_call_site(self, number: int) -> Compiled:
        """Compile an argument that is evaluated once, in the context of the call site."""
        return self._compile(self.arguments[number], self._outer)

    def spread(self) -> Callable[[Items, Context], Iterable[Items]]:
        """Return a function that wraps each item as `$this`, adding `$index` if an argument uses it.

        Each iteration counts towards the time limit.
        """
        has_index = contains_variable(tuple(self.arguments), "$index")

        def each(items: Items, context: Context) -> Iterable[Items]:
            tick = context.timer.tick
            for number, item in enumerate(items):
                tick(1)
                yield IndexedItem(item, number) if has_index else (item,)

        return each

    def type_name(self) -> str:
        """Return the type name that is the first argument, as in `ofType(Quantity)`.

        Raises `ExpressionError`.
        """
        parts: list[str] = []
        node: Node | None = self.arguments[0]
        if isinstance(node, Literal) and isinstance(node.value, str):
            return node.value
        while isinstance(node, Child):
            parts.append(node.name)
            node = node.source
        if node is not None:
            raise ExpressionError(f"expected a type name in {self.name}()")
        return ".".join(reversed(parts))


Build: TypeAlias = Callable[[Invocation], Compiled]


class Function(NamedTuple):
    """A FHIRPath function: how to compile it, and its minimum and maximum number of arguments."""

    build: Build
    least: int = 0
    most: int = 0
    is_iterating: bool = False  # its arguments are evaluated for each item
