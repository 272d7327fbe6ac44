"""The rules of a Questionnaire that its invariants do not cover."""

from __future__ import annotations

from collections.abc import Mapping

from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.questionnaires.answers import ANSWER_TYPES
from drivers.fhir.validation.questionnaires.forms import Condition, Form, Item
from drivers.fhir.validation.questionnaires.values import Json


def check_questionnaire(resource: Json, path: ElementPath, examination: Examination) -> None:
    """Check that each `enableWhen` refers to a question that can be answered before its item is enabled."""
    items = Form(resource, examination.validator.definitions, lambda _canonical: None).items
    for item in items.values():
        if not item.conditions:
            continue
        at = path
        for ancestor in item.lineage[1:]:
            at = ((at, "item"), ancestor.position)
        for index, condition in enumerate(item.conditions):
            _check_condition(condition, item, items, ((at, "enableWhen"), index), examination)


def _check_condition(
    condition: Condition, item: Item, items: Mapping[str, Item], path: ElementPath, examination: Examination
) -> None:
    rule = "enableWhen of Questionnaire.item"
    at, found = (path, "question"), format_value(condition.question)
    question = items.get(condition.question)
    if question is None:
        if condition.question:
            expected = f"the linkId of a question{examination.hint(condition.question, items)}"
            examination.report(at, found, expected, rule=rule)
    elif item in question.lineage:
        expected = "a question outside this item, which could otherwise never be answered"
        examination.report(at, found, expected, rule=rule)
    elif condition.operator != "exists" and condition.answer is not None:
        types = ANSWER_TYPES.get(question.type, ())
        if condition.answer.type not in types and (condition.answer.type, question.type) != ("String", "url"):
            expected = f"an answer that fits {found}, which has the type {question.type}"
            examination.report(path, f"answer{condition.answer.type}", expected, rule=rule, is_warning=True)
