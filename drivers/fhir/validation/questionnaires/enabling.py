"""Decides whether an item is enabled, from its `enableWhen` conditions or its FHIRPath expression."""

from __future__ import annotations

import operator
from collections.abc import Iterable, Sequence
from typing import Any, Final

from drivers.fhir.fhirpath.closures import Items, boolean
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.fhirpath.errors import ExpressionError, UndecidableError
from drivers.fhir.fhirpath.expressions import compile_query
from drivers.fhir.fhirpath.model import TypedValue, get_type_registry
from drivers.fhir.fhirpath.parser import parse
from drivers.fhir.fhirpath.syntax import uses_input, variable_names
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.invariants import current_time
from drivers.fhir.validation.questionnaires.forms import Condition, Form, Item
from drivers.fhir.validation.questionnaires.values import (
    Json,
    Value,
    member,
    objects,
    read_value,
    valueless_type,
)

_EXPRESSION: Final = "sdc-questionnaire-enableWhenExpression"
_ORDERS: Final = {">": operator.gt, "<": operator.lt, ">=": operator.ge, "<=": operator.le}
_CODED: Final = frozenset({"Coding", "Reference", "String", "Boolean"})  # equality never depends on precision


class Enabling:
    """Evaluates the conditions of a form for one response."""

    def __init__(self, form: Form, response: Json, examination: Examination) -> None:
        self._form: Final = form
        self._examination: Final = examination
        self._timer: Final = examination.conformance.timer
        # the caches are keyed by the id() of parts of the response and of the form
        self._children: Final[dict[int, dict[str, list[Json]]]] = {}
        self._results: Final[dict[tuple[int, int], bool | None]] = {}
        self._evaluated: Final[dict[int, Items]] = {}
        self._context: Final = Context(
            response,
            root=examination.scope.container,
            resolve=examination.scope.follow,
            is_member=form.value_sets.is_member,
            now=current_time,
            timer=self._timer,
        )

    def is_enabled(self, item: Item, holders: Sequence[Json]) -> bool:
        """Return whether an item is enabled. Raises `UndecidableError` with the reason.

        `holders` has, for each ancestor of the item from the root on, the response, group or answer in which
        the item occurs.
        """
        if _EXPRESSION in item.extensions:
            return boolean(self._evaluate(item.extensions[_EXPRESSION][0], item.lineage)) is True
        if not item.conditions:
            return True
        self._timer.tick(len(item.conditions))
        results = [self._is_met(condition, item, holders) for condition in item.conditions]
        behavior = item.source.get("enableBehavior")
        if behavior == "any" and True in results:
            return True
        if behavior == "all" and False in results:
            return False
        if None in results:
            raise UndecidableError("the answer that it depends on leaves its enableWhen undecided")
        if len(set(results)) > 1:
            raise UndecidableError("it has several enableWhen and no enableBehavior")
        return results[0] is True

    def _is_met(self, condition: Condition, item: Item, holders: Sequence[Json]) -> bool | None:
        """Evaluate a condition on the nearest occurrences of its question: those in the same repetition of
        the closest common ancestor.
        """
        question = self._form.items.get(condition.question)
        if question is None:
            raise UndecidableError("its enableWhen refers to a question that does not exist")
        depth = sum(left is right for left, right in zip(item.lineage[:-1], question.lineage, strict=False))
        holder = holders[depth - 1]
        key = (id(holder), id(condition))
        if key not in self._results:
            is_ancestor = depth == len(question.lineage)
            if is_ancestor and "linkId" not in holder:  # the item is nested in one of the answers
                answers: Sequence[Json] = (holder,)
            else:
                found = self._descend(holder, question.lineage[depth:])
                answers = [answer for occurrence in found for answer in objects(occurrence, "answer")]
            self._timer.tick(len(answers) + 1)
            values = [value for value in map(read_value, answers) if value is not None]
            result = _test(condition, values)
            if len(values) < len(answers) and any(map(valueless_type, answers)):
                result = _test_with_unknown_value(condition, result=result)
            self._results[key] = result
        return self._results[key]

    def _descend(self, holder: Json, steps: Iterable[Item]) -> Sequence[Json]:
        found = [holder]
        for step in steps:
            self._timer.tick(len(found))
            found = [child for parent in found for child in self._children_of(parent).get(step.link_id, ())]
        return found

    def _children_of(self, holder: Json) -> dict[str, list[Json]]:
        """Return the items in a group, an answer or all answers of a question, by linkId."""
        children = self._children.get(id(holder))
        if children is None:
            children = self._children[id(holder)] = {}
            for parent in (holder, *objects(holder, "answer")):
                for child in objects(parent, "item"):
                    children.setdefault(member(child, "linkId", str) or "", []).append(child)
        return children

    def _evaluate(self, expression: Value, lineage: Sequence[Item]) -> Items:
        """Evaluate an expression of the last item in `lineage`, with the response as its input."""
        if id(expression) not in self._evaluated:
            is_text = expression.type == "String"
            if not is_text and expression.text("language") != "text/fhirpath":
                raise UndecidableError("its expression is not written in FHIRPath")
            text = expression.content if is_text else expression.text("expression")
            try:
                self._evaluated[id(expression)] = self._run(text, expression, lineage)
            except ExpressionError as error:
                raise UndecidableError(f"its expression cannot be evaluated: {error}") from None
            except RecursionError:
                raise UndecidableError("its variables depend on each other too deeply") from None
        return self._evaluated[id(expression)]

    def _run(self, text: str, expression: Value, lineage: Sequence[Item]) -> Items:
        definitions = self._examination.validator.definitions
        self._timer.tick()
        node = parse(text)
        names = set(variable_names(node))
        # SDC starts a path at the item and the official validator at the response; only the response can be
        # meant if the item has no children
        if len(lineage) > 1 and lineage[-1].children and uses_input(node):
            raise UndecidableError("its expression is relative to an item")
        if len(lineage) > 1 and "%context" in names:
            raise UndecidableError("its expression uses %context, which is not available for an item")
        if text not in self._form.queries:
            self._form.queries[text] = compile_query(definitions, "QuestionnaireResponse", text)
        types = get_type_registry(definitions)
        variables: dict[str, Any] = {
            "questionnaire": TypedValue(types.at("Questionnaire"), lineage[0].source),
            "qitem": TypedValue(types.at("Questionnaire.item"), lineage[-1].source),
        }
        for name, (variable, depth) in _declarations(lineage, expression).items():
            if f"%{name}" in names:
                if depth and not variable.text("expression").lstrip("( ").startswith("%"):
                    raise UndecidableError(f"the variable %{name} is relative to an item")
                variables[name] = self._evaluate(variable, lineage[: depth + 1])
        self._timer.tick()
        context = self._context
        context.variables.clear()
        context.variables.update(variables)
        result = self._form.queries[text](context)
        context.spend(len(result))  # it stays in the cache
        self._timer.tick()
        return result


def _declarations(lineage: Sequence[Item], expression: Value) -> dict[str, tuple[Value, int]]:
    """Return the variables that are declared before an expression, each with the depth of its item."""
    declared: dict[str, tuple[Value, int]] = {}
    for depth, item in enumerate(lineage):
        for variable in item.values("variable", "Expression"):
            if variable is expression:
                return declared
            declared[variable.text("name")] = (variable, depth)
    return declared


def _test(condition: Condition, answers: Sequence[Value]) -> bool | None:
    """Apply a condition's operator to the answers. Return None if the result is open."""
    expected = condition.answer
    if expected is None:
        return None
    if condition.operator == "exists":
        return bool(answers) is expected.content if expected.type == "Boolean" else None
    if condition.operator in _ORDERS:
        orders = [answer.compare(expected) for answer in answers]
        holds = _ORDERS[condition.operator]
        return _any([None if order is None else holds(order, 0) for order in orders])
    equal = [_is_equal(answer, expected) for answer in answers]
    if condition.operator == "=":
        return _any(equal)
    # R4 defines != as "no answer is equal", R5 and the official validator as "some answer is not equal".
    if condition.operator != "!=" or len(set(equal)) != 1 or equal[0] is None:
        return None
    return not equal[0]


def _test_with_unknown_value(condition: Condition, *, result: bool | None) -> bool | None:
    """Return the result of a condition if a further answer has only extensions instead of a value."""
    if condition.operator == "exists":
        return None if result is None else condition.answer == Value("Boolean", True)
    return True if result and condition.operator != "!=" else None


def _is_equal(answer: Value, expected: Value) -> bool | None:
    if answer.type == expected.type == "Coding" and not (answer.text("system") and expected.text("system")):
        return answer.text("code") == expected.text("code")
    if answer.type in _CODED or expected.type in _CODED:
        return answer.key() == expected.key()
    order = answer.compare(expected)
    return None if order is None else order == 0


def _any(results: Sequence[bool | None]) -> bool | None:
    return True if True in results else None if None in results else False
