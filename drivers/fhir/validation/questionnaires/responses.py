"""Checks the items of a QuestionnaireResponse against its Questionnaire."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, TypeAlias

from drivers.fhir.fhirpath.errors import LimitError, UndecidableError
from drivers.fhir.fhirpath.targets import LITERAL
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.questionnaires.answers import ANSWER_TYPES, AnswerCheck
from drivers.fhir.validation.questionnaires.enabling import Enabling
from drivers.fhir.validation.questionnaires.forms import Form, Item
from drivers.fhir.validation.questionnaires.lookup import FormFinder
from drivers.fhir.validation.questionnaires.values import (
    Json,
    Value,
    member,
    objects,
    read_value,
    valueless_type,
)

_Located: TypeAlias = tuple[Json, ElementPath]


def check_response(response: Json, path: ElementPath, examination: Examination, finder: FormFinder) -> None:
    """Check a QuestionnaireResponse, or report that its Questionnaire is not available."""
    form = finder.find(response, path, examination)
    if form is None:
        return
    _check_applicability(form.root.source, response, path, examination)
    examination.conformance.timer.start()
    try:
        _ResponseCheck(form, response, examination).check_items(form.root, [response], path)
    except LimitError as error:
        examination.cannot_check(path, "the remaining answers", str(error))


def _check_applicability(source: Json, response: Json, path: ElementPath, examination: Examination) -> None:
    """Warn if the Questionnaire is not meant for this time or this subject."""

    def warn(name: str, found: str, expected: str, element: str) -> None:
        examination.report((path, name), found, expected, rule=f"{element} of Questionnaire", is_warning=True)

    if source.get("status") in ("draft", "retired"):
        warn("questionnaire", f"a {source['status']} Questionnaire", "an active one", "status")
    authored = member(response, "authored", str)
    for name, outside, word in (("start", -1, "from"), ("end", 1, "until")):
        bound = member(source.get("effectivePeriod"), name, str)
        if authored and bound and Value("DateTime", authored).compare(Value("DateTime", bound)) == outside:
            expected = f"a time {word} {bound}, when the Questionnaire is in effect"
            warn("authored", format_value(authored), expected, "effectivePeriod")
    subject = LITERAL.fullmatch(member(response.get("subject"), "reference", str) or "")
    allowed = member(source, "subjectType", list)
    if subject and allowed and subject["type"] not in allowed and "Resource" not in allowed:
        warn("subject", f"a reference to {subject['type']}", " or ".join(map(str, allowed)), "subjectType")


class _ResponseCheck:
    """One walk through a response. Until it is completed, missing and disabled answers are only warnings."""

    def __init__(self, form: Form, response: Json, examination: Examination) -> None:
        self._form: Final = form
        self._examination: Final = examination
        self._timer: Final = examination.conformance.timer
        self._enabling: Final = Enabling(form, response, examination)
        self._is_unfinished: Final = response.get("status") not in ("completed", "amended")

    def check_items(self, parent: Item, holders: Sequence[Json], path: ElementPath) -> None:
        """Check the items in the last of `holders`: the response, a group or an answer at `path`."""
        if parent is self._form.root:
            self._report_unchecked(parent, path)
        occurrences = self._match_items(parent, holders[-1], path)
        for item in parent.required_children:
            self._timer.tick(1)
            if item not in occurrences and self._is_enabled(item, holders, path):
                self._check_count(item, 0, path)
        for item, found in occurrences.items():
            self._check_occurrences(item, found, holders)

    def _report(
        self, path: ElementPath, found: str, expected: str, rule: str, *, is_warning: bool = False
    ) -> None:
        self._examination.report(
            path, found, expected, rule=f"{rule} of Questionnaire.item", is_warning=is_warning
        )

    def _report_unchecked(self, item: Item, path: ElementPath) -> None:
        for name in item.unchecked:
            subject = f"the extension {name} of the Questionnaire"
            self._examination.cannot_check(path, subject, "it is not evaluated")

    def _match_items(self, parent: Item, holder: Json, path: ElementPath) -> dict[Item, list[_Located]]:
        """Group the items of a holder by their definition, and report unknown and misplaced ones."""
        occurrences: dict[Item, list[_Located]] = {}
        previous: Item | None = None
        for source, at in _located(holder, "item", path):
            link_id = member(source, "linkId", str)
            if link_id is None:
                continue
            item = parent.children.get(link_id)
            if item is None:
                self._report(
                    (at, "linkId"), format_value(link_id), self._expected_link(link_id, parent), "linkId"
                )
                continue
            if previous is not None and item.position < previous.position:
                found = f"{link_id!r} after {previous.link_id!r}"
                self._report(at, found, "the items in the order of the Questionnaire", "ordered items")
            previous = item
            occurrences.setdefault(item, []).append((source, at))
        return occurrences

    def _expected_link(self, link_id: str, parent: Item) -> str:
        elsewhere = self._form.items.get(link_id)
        if elsewhere is None:
            return f"a linkId of the Questionnaire{self._examination.hint(link_id, parent.children)}"
        owner = elsewhere.lineage[-2]
        return "this item at the top level" if owner is self._form.root else f"this item in {owner.link_id!r}"

    def _is_enabled(self, item: Item, holders: Sequence[Json], path: ElementPath) -> bool | None:
        try:
            return self._enabling.is_enabled(item, holders)
        except LimitError:
            raise
        except UndecidableError as error:
            self._examination.cannot_check(path, f"whether the item {item.link_id!r} is enabled", str(error))
            return None

    def _check_occurrences(self, item: Item, found: Sequence[_Located], holders: Sequence[Json]) -> None:
        path = found[0][1]
        self._timer.tick(item.weight)
        answered = [at for source, at in found if _has_answer(source)]
        is_enabled = self._is_enabled(item, holders, path) if answered or item.min_occurs else True
        if is_enabled is False:
            if answered:
                expected = f"none, because the item {item.link_id!r} is not enabled"
                self._report(answered[0], "an answer", expected, "enableWhen", is_warning=self._is_unfinished)
            return
        self._report_unchecked(item, path)
        if len(found) > 1 and not item.repeats:
            self._report(found[1][1], f"the item {item.link_id!r} {len(found)} times", "it once", "max 1")
        is_group = item.type == "group"
        count = len(answered) if is_group else sum(_count_answers(source) for source, _at in found)
        if is_enabled or count:
            self._check_count(item, count, path)
        for source, at in found:
            self._check_item(item, source, holders, at)

    def _check_count(self, item: Item, count: int, path: ElementPath) -> None:
        noun = "answered repetition" if item.type == "group" else "answer"
        found = f"{count or 'no'} {noun}{'s' if count > 1 else ''} for the item {item.link_id!r}"
        most = item.number("questionnaire-maxOccurs")
        if count < item.min_occurs:
            self._report(path, found, f"at least {item.min_occurs}", "min", is_warning=self._is_unfinished)
        elif most is not None and count > most:
            self._report(path, found, f"at most {most}", "max")

    def _check_item(self, item: Item, source: Json, holders: Sequence[Json], path: ElementPath) -> None:
        text, expected_text = member(source, "text", str), member(item.source, "text", str)
        if text and expected_text and text != expected_text and "_text" not in item.source:
            expected = f"{format_value(expected_text)}, as in the Questionnaire"
            self._report((path, "text"), format_value(text), expected, "text", is_warning=True)
        answers = list(_located(source, "answer", path))
        if answers and item.type not in ANSWER_TYPES:
            expected = f"none, because the item {item.link_id!r} has the type {item.type or 'unknown'}"
            self._report((path, "answer"), "an answer", expected, "type")
        elif answers:
            self._check_answers(item, answers, holders)
        if item.type == "group" or "item" in source:
            self.check_items(item, [*holders, source], path)

    def _check_answers(self, item: Item, answers: Sequence[_Located], holders: Sequence[Json]) -> None:
        if len(answers) > 1 and not item.repeats:
            expected = f"one, because the question {item.link_id!r} does not repeat"
            self._report(answers[1][1], f"{len(answers)} answers", expected, "max 1")
        for answer, path in answers:
            value = read_value(answer)
            if value is not None:
                self._timer.tick(item.weight)
                AnswerCheck(self._form, item, value, path, self._examination).run()
                if len(answers) > 1 and item.exclusive_options and value.key() in item.exclusive_options:
                    expected = f"no other answer to {item.link_id!r}, because this option is exclusive"
                    self._report(path, f"{value} among {len(answers)} answers", expected, "optionExclusive")
            elif (type_name := valueless_type(answer)) and type_name not in ANSWER_TYPES[item.type]:
                AnswerCheck(self._form, item, Value(type_name, None), path, self._examination).run()
            if item.children or "item" in answer:
                self.check_items(item, [*holders, answer], path)


def _located(holder: Json, name: str, path: ElementPath) -> Iterator[_Located]:
    for index, child in enumerate(member(holder, name, list) or ()):
        if isinstance(child, dict):
            yield child, ((path, name), index)


def _count_answers(source: Json) -> int:
    """Count the answers that have a value or an extension, not those that only hold nested items."""
    return sum(not answer.keys() <= {"id", "item"} for answer in objects(source, "answer"))


def _has_answer(source: Json) -> bool:
    return "answer" in source or any(map(_has_answer, objects(source, "item")))
