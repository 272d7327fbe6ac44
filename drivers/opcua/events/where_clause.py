"""Compile and evaluate the where clause of an event filter (Part 4, 7.7)."""

from __future__ import annotations

from collections.abc import Callable
from operator import and_, ge, gt, le, lt, or_
from typing import Any, Final, TypeAlias

from drivers.opcua import structures
from drivers.opcua.events.conversion import convert_value, to_common_type
from drivers.opcua.events.event import BASE, Event
from drivers.opcua.events.like import like
from drivers.opcua.subscriptions.errors import SubscriptionError
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import NULL_NODE_ID, BuiltInType, NodeId, Variant

ELEMENTS_MAX: Final = 100
OPERANDS_MAX: Final = 1000
LIKE_MAX: Final = 50_000  # maximum product of the text length and the pattern length
NODE_ID: Final = 1
VALUE: Final = 13

Operand: TypeAlias = Callable[[Event], "Variant | None"]
"""A compiled operand: a function that returns its value for an event, or None for null."""

IsSubtype: TypeAlias = Callable[[NodeId, NodeId], bool]
"""A function `(type, other)` that returns whether `type` is `other` or a subtype of it."""

Operator = structures.FilterOperator
ANY: Final = -1  # operand count of InList: a value and any number of candidates


def event_type_of(operand: structures.SimpleAttributeOperand) -> NodeId:
    """Return the type whose field an operand selects. Some clients send null for BaseEventType."""
    return BASE if operand.type_definition_id == NULL_NODE_ID else operand.type_definition_id


def field(operand: structures.SimpleAttributeOperand, is_subtype: IsSubtype) -> Operand:
    """Return an operand that reads a field of an event.

    Its value is null if the event's type lacks the field.

    The NodeId of a condition is selected by an empty path (Part 9, 5.5.2).
    """
    path = "/".join(name.name or "" for name in operand.browse_path)
    kind, is_value = event_type_of(operand), operand.attribute_id == VALUE
    if not path and operand.attribute_id == NODE_ID:
        return lambda event: (
            None if event.condition is None else Variant(BuiltInType.NODE_ID, event.condition)
        )

    def read(event: Event) -> Variant | None:
        if not is_value or not is_subtype(event.type, kind):
            return None
        return event.fields.get(path)

    return read


class WhereClause:
    """A compiled where clause. If it has no elements, every event passes."""

    def __init__(self, clause: structures.ContentFilter, is_subtype: IsSubtype) -> None:
        """Compile a where clause. Raises `SubscriptionError` if it is invalid or unsupported."""
        elements = clause.elements
        if len(elements) > ELEMENTS_MAX or any(
            len(element.filter_operands) > OPERANDS_MAX for element in elements
        ):
            raise SubscriptionError(StatusCode.BadContentFilterInvalid)
        self._is_subtype: Final = is_subtype
        # element results for the current event
        self._results: Final[list[Variant | None]] = [None] * len(elements)
        self._elements: Final = [
            self._element(element, position) for position, element in enumerate(elements)
        ]

    def passes(self, event: Event) -> bool:
        """Return whether the clause is true for an event. Null counts as false."""
        results = self._results
        # Evaluate each element once, last to first, because an element refers only to later ones (7.7.4.2).
        for position in reversed(range(len(results))):
            results[position] = self._elements[position](event)
        return not results or _truth(results[0]) is True

    def _element(self, element: structures.ContentFilterElement, position: int) -> Operand:
        operands = [self._operand(operand, position) for operand in element.filter_operands]
        operator = element.filter_operator
        if operator == Operator.OF_TYPE and len(operands) == 1:
            return self._of_type(operands[0])
        count, make = _OPERATORS.get(operator, (0, None))
        if make is None:
            raise SubscriptionError(StatusCode.BadFilterOperatorUnsupported)
        if len(operands) < 2 if count == ANY else len(operands) != count:
            raise SubscriptionError(StatusCode.BadFilterOperandCountMismatch)
        return make(*operands)

    def _operand(self, operand: Any, position: int) -> Operand:
        if isinstance(operand, structures.LiteralOperand):
            value = None if operand.value.value is None else operand.value
            return lambda _event: value
        if isinstance(operand, structures.ElementOperand):
            index = operand.index
            if not position < index < len(self._results):
                raise SubscriptionError(StatusCode.BadFilterOperandInvalid)
            return lambda _event: self._results[index]
        if isinstance(operand, structures.SimpleAttributeOperand):
            return field(operand, self._is_subtype)
        raise SubscriptionError(StatusCode.BadFilterOperandInvalid)

    def _of_type(self, operand: Operand) -> Operand:
        def check(event: Event) -> Variant | None:
            type_id = operand(event)
            if type_id is None or not isinstance(type_id.value, NodeId):
                return None
            return _bool(self._is_subtype(event.type, type_id.value))

        return check


def _bool(value: bool) -> Variant:  # noqa: FBT001 - a value
    return Variant(BuiltInType.BOOLEAN, value)


def _truth(value: Variant | None) -> bool | None:
    boolean = None if value is None else convert_value(value, BuiltInType.BOOLEAN)
    return None if boolean is None else boolean.value


def _comparison(compare: Callable[[Any, Any], bool]) -> Callable[[Operand, Operand], Operand]:
    """Return a comparison operator, which is false if an operand is null or there is no common type."""

    def make(first: Operand, second: Operand) -> Operand:
        return lambda event: _bool(_compare_variants(compare, first(event), second(event)))

    return make


def _compare_variants(
    compare: Callable[[Any, Any], bool], left: Variant | None, right: Variant | None
) -> bool:
    pair = None if left is None or right is None else to_common_type(left, right)
    if pair is None:
        return False
    try:
        return bool(compare(*pair))
    except TypeError:  # the type has no ordering
        return False


def _equal(left: Any, right: Any) -> bool:
    return bool(left == right)


def _in_list(first: Operand, *others: Operand) -> Operand:
    return lambda event: _bool(any(_compare_variants(_equal, first(event), other(event)) for other in others))


def _between(value: Operand, low: Operand, high: Operand) -> Operand:
    return lambda event: _bool(
        _compare_variants(ge, value(event), low(event)) and _compare_variants(le, value(event), high(event))
    )


def _and(first: Operand, second: Operand) -> Operand:
    """Return the And operator, for which null AND false is false (table 7.7.3)."""

    def conjunction(event: Event) -> Variant | None:
        truths = {_truth(first(event)), _truth(second(event))}
        return _bool(False) if False in truths else None if None in truths else _bool(True)

    return conjunction


def _or(first: Operand, second: Operand) -> Operand:
    """Return the Or operator, for which null OR true is true."""

    def either(event: Event) -> Variant | None:
        truths = {_truth(first(event)), _truth(second(event))}
        return _bool(True) if True in truths else None if None in truths else _bool(False)

    return either


def _not(operand: Operand) -> Operand:
    def inverse(event: Event) -> Variant | None:
        truth = _truth(operand(event))
        return None if truth is None else _bool(not truth)

    return inverse


def _cast(value: Operand, kind: Operand) -> Operand:
    """Return the Cast operator. The second operand is the NodeId of the target data type."""

    def cast(event: Event) -> Variant | None:
        source, target_type = value(event), kind(event)
        if source is None or target_type is None or not isinstance(target_type.value, NodeId):
            return None
        namespace, number = target_type.value
        is_known = not namespace and isinstance(number, int) and 0 < number <= BuiltInType.DIAGNOSTIC_INFO
        return convert_value(source, number) if is_known and isinstance(number, int) else None

    return cast


def _bitwise(combine: Callable[[int, int], int]) -> Callable[[Operand, Operand], Operand]:
    def make(first: Operand, second: Operand) -> Operand:
        def combined(event: Event) -> Variant | None:
            left, right = first(event), second(event)
            pair = None if left is None or right is None else to_common_type(left, right)
            if left is None or pair is None or not all(type(part) is int for part in pair):
                return None
            return Variant(left.type, combine(*pair))

        return combined

    return make


def _like(value: Operand, pattern: Operand) -> Operand:
    """Return the Like operator.

    It yields null beyond `LIKE_MAX`, which no real event or sensible pattern reaches.
    """

    def matches(event: Event) -> Variant | None:
        texts = [
            None if variant is None else convert_value(variant, BuiltInType.STRING)
            for variant in (value(event), pattern(event))
        ]
        if texts[0] is None or texts[1] is None or len(texts[0].value) * len(texts[1].value) > LIKE_MAX:
            return None
        return _bool(like(texts[0].value, texts[1].value))

    return matches


_OPERATORS: Final[dict[int, tuple[int, Callable[..., Operand]]]] = {
    Operator.EQUALS: (2, _comparison(_equal)),
    Operator.IS_NULL: (1, lambda operand: lambda event: _bool(operand(event) is None)),
    Operator.GREATER_THAN: (2, _comparison(gt)),
    Operator.LESS_THAN: (2, _comparison(lt)),
    Operator.GREATER_THAN_OR_EQUAL: (2, _comparison(ge)),
    Operator.LESS_THAN_OR_EQUAL: (2, _comparison(le)),
    Operator.LIKE: (2, _like),
    Operator.NOT: (1, _not),
    Operator.BETWEEN: (3, _between),
    Operator.IN_LIST: (ANY, _in_list),
    Operator.AND: (2, _and),
    Operator.OR: (2, _or),
    Operator.CAST: (2, _cast),
    Operator.BITWISE_AND: (2, _bitwise(and_)),
    Operator.BITWISE_OR: (2, _bitwise(or_)),
}
"""The operand count and the factory of each filter operator."""
