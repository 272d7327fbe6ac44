"""Checks one answer against the type, options and limits of its question."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from decimal import Decimal
from itertools import islice
from typing import Final

from drivers.fhir.fhirpath.errors import EvaluationError
from drivers.fhir.fhirpath.patterns import is_full_match
from drivers.fhir.fhirpath.quantity import UCUM
from drivers.fhir.fhirpath.targets import LITERAL, declared_type
from drivers.fhir.fhirpath.units import read_unit
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.validation.conformance import check_conforms
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.locations import ElementPath
from drivers.fhir.validation.primitives import PRIMITIVES
from drivers.fhir.validation.questionnaires.forms import Form, Item
from drivers.fhir.validation.questionnaires.values import Value, member

_CHOICES: Final = ("Coding", "String", "Integer", "Date", "Time", "Reference")
ANSWER_TYPES: Final[Mapping[str, tuple[str, ...]]] = {
    "boolean": ("Boolean",), "decimal": ("Decimal",), "integer": ("Integer",), "date": ("Date",),
    "dateTime": ("DateTime",), "time": ("Time",), "string": ("String",), "text": ("String",), "url": ("Uri",),
    "choice": _CHOICES, "open-choice": _CHOICES, "attachment": ("Attachment",), "reference": ("Reference",),
    "quantity": ("Quantity",),
}  # fmt: skip
"""The types of value that each type of question takes."""
_BOUNDS: Final = (
    ("minValue", -1, "at least"),
    ("maxValue", 1, "at most"),
    ("sdc-questionnaire-minQuantity", -1, "at least"),
    ("sdc-questionnaire-maxQuantity", 1, "at most"),
)
_OPTIONS_SHOWN: Final = 12


class AnswerCheck:
    """The checks of one answer. Messages name the question, and rule names never contain content."""

    def __init__(
        self, form: Form, item: Item, value: Value, path: ElementPath, examination: Examination
    ) -> None:
        """Prepare the checks. `path` is that of the answer that holds `value`."""
        self._form: Final = form
        self._item: Final = item
        self._value: Final = value
        self._path: Final[ElementPath] = (path, f"value{value.type}")
        self._examination: Final = examination

    def run(self) -> None:
        """Report everything that is wrong with the answer."""
        item, value = self._item, self._value
        types = ANSWER_TYPES[item.type]
        if value.type not in types:
            self._report(" or ".join(f"value{name}" for name in types), "type", found=f"value{value.type}")
            return
        is_free_text = item.type == "open-choice" and value.type == "String"
        if not is_free_text:
            self._check_options()
        if not isinstance(value.content, dict):
            self._check_text()
        if item.extensions:
            self._check_bounds()
        match value.type:
            case "Quantity":
                self._check_quantity()
            case "Attachment":
                self._check_attachment()
            case "Uri":
                self._check_uri()
            case "Reference":
                self._check_reference()

    def _report(self, expected: str, rule: str, *, found: str = "") -> None:
        expected = f"{expected} for the question {self._item.link_id!r}"
        self._examination.report(
            self._path, found or str(self._value), expected, rule=f"{rule} of Questionnaire.item"
        )

    def _cannot_check(self, subject: str, cause: str) -> None:
        self._examination.cannot_check(self._path, f"{subject} of the question {self._item.link_id!r}", cause)

    def _check_options(self) -> None:
        item, value = self._item, self._value
        if item.options and value.key() not in item.options:
            self._report(_one_of(item.options.values()), "answerOption")
        canonical = member(item.source, "answerValueSet", str)
        if canonical is None:
            return
        if item.type in {"choice", "open-choice"} and value.type != "Coding":
            self._report(f"a valueCoding from {canonical}", "type", found=f"value{value.type}")
        elif value.type in {"Coding", "String"}:
            self._check_member(canonical, "answerValueSet")
        else:
            self._cannot_check("answerValueSet", "the answer is not a code")

    def _check_member(self, canonical: str, rule: str) -> None:
        value_sets = self._form.value_sets
        is_member = value_sets.is_member(canonical, self._value.content)
        if is_member is None:
            is_missing = value_sets.find(canonical) is None
            cause = "this value set is unavailable or unreadable" if is_missing else "not all are available"
            self._examination.cannot_check(self._path, f"codes of {canonical}", cause)
        elif not is_member:
            self._report(f"a code from {canonical}", rule)

    def _check_text(self) -> None:
        item, content = self._item, self._value.content
        text = content if isinstance(content, str) else str(content).lower()
        longest, shortest = member(item.source, "maxLength", int), item.number("minLength")
        if longest is not None and len(text) > longest:
            self._report(f"at most {longest}", "maxLength", found=f"{len(text)} characters")
        if shortest is not None and len(text) < shortest:
            self._report(f"at least {shortest}", "minLength", found=f"{len(text)} characters")
        for pattern in item.values("regex", "String"):
            timer = self._examination.conformance.timer
            timer.tick()
            try:
                if not is_full_match(text, pattern.content):
                    self._report(f"a match of {pattern.content}", "regex")
            except EvaluationError as error:
                self._cannot_check("regex", f"it cannot be evaluated: {error}")
            timer.tick()

    def _check_bounds(self) -> None:
        value = self._value
        for name, outside, words in _BOUNDS:
            for bound in self._item.values(name):
                order = value.compare(_in_unit_of(bound, value))
                rule = name.rpartition("-")[2]
                if order == outside:
                    self._report(f"{words} {bound}", rule)
                elif order is None and _is_known_unit(value) and _is_known_unit(bound):
                    self._report(f"a unit that can be compared with {bound}", rule)
                elif order is None:
                    self._cannot_check(
                        rule, "the type, unit or precision of the answer leaves the order open"
                    )
        most = self._item.number("maxDecimalPlaces")
        number = value.content.get("value") if value.type == "Quantity" else value.content
        if most is not None and isinstance(number, Decimal) and -int(number.as_tuple().exponent) > most:
            self._report(f"at most {most} decimal places", "maxDecimalPlaces")

    def _check_quantity(self) -> None:
        item, value = self._item, self._value
        units = item.values("questionnaire-unitOption", "Coding")
        policy = [policy.content for policy in item.values("sdc-questionnaire-unitOpen", "Code")]
        if "optionsOrType" in policy or ("optionsOrString" in policy and not value.text("code")):
            return
        if units and not any(_has_unit(value, unit) for unit in units):
            self._report(f"as its unit {_one_of(units)}", "unitOption")
        for canonical in item.values("questionnaire-unitValueSet", "Canonical"):
            self._check_member(canonical.content, "unitValueSet")

    def _check_attachment(self) -> None:
        item, value = self._item, self._value
        allowed = [media_type.content.lower() for media_type in item.values("mimeType", "Code")]
        actual = value.text("contentType").partition(";")[0].strip().lower()
        if allowed and actual not in allowed and f"{actual.partition('/')[0]}/*" not in allowed:
            self._report(
                _one_of(allowed), "mimeType", found=format_value(actual) if actual else "no contentType"
            )
        most = item.number("maxSize")
        if most is not None:
            data = "".join(value.text("data").split()).rstrip("=")
            size = len(data) * 3 // 4 if data else member(value.content, "size", int)
            if size is None:
                self._cannot_check("maxSize", "the attachment has neither data nor a size")
            elif size > most:
                self._report(f"at most {most} bytes", "maxSize", found=f"{size} bytes")

    def _check_uri(self) -> None:
        for name in ("uuid", "oid"):
            primitive = PRIMITIVES[name]
            if self._value.content.startswith(f"urn:{name}:") and not primitive.is_valid(self._value.content):
                self._report(primitive.expected, "type")

    def _check_reference(self) -> None:
        item, value, examination = self._item, self._value, self._examination
        address = value.text("reference")
        target = examination.scope.resolve(address)
        literal = LITERAL.fullmatch(address)
        type_name = member(target, "resourceType", str) or declared_type(value.content)
        if "?" not in address and len(address.split()) > 1:
            self._report("a URL without whitespace", "type")
        elif literal and type_name not in RESOURCE_TYPES:
            self._report("a reference to a FHIR R4 resource type", "type")
        elif allowed := [name.content for name in item.values("questionnaire-referenceResource", "Code")]:
            if not type_name:
                self._cannot_check("referenceResource", "the reference does not show the type of its target")
            elif type_name not in allowed and not {"Resource", "DomainResource"}.intersection(allowed):
                self._report(_one_of(allowed), "referenceResource", found=f"a reference to {type_name}")
        profiles = [url.content for url in item.values("questionnaire-referenceProfile", "Canonical")]
        if profiles and target is None:
            self._cannot_check("referenceProfile", "the target of the reference is not available")
        elif profiles:
            rule = "referenceProfile of Questionnaire.item"
            check_conforms(target, profiles, self._path, examination, found="a resource", rule=rule)


def _one_of(options: Collection[object]) -> str:
    shown = ", ".join(map(str, islice(options, _OPTIONS_SHOWN)))
    return shown if len(options) == 1 else f"one of {shown}{', …' if len(options) > _OPTIONS_SHOWN else ''}"


def _in_unit_of(bound: Value, answer: Value) -> Value:
    """Give a plain number the unit of a Quantity answer, so that it limits the answer's value."""
    if answer.type == "Quantity" and bound.type in {"Integer", "Decimal"}:
        return Value("Quantity", {**answer.content, "value": bound.content})
    return bound


def _is_known_unit(value: Value) -> bool:
    if value.type != "Quantity" or value.text("system") != UCUM or value.operand() is None:
        return False
    return bool(value.text("code")) and read_unit(value.text("code")) is not None


def _has_unit(quantity: Value, unit: Value) -> bool:
    if quantity.text("code"):
        return all(quantity.text(name) == unit.text(name) for name in ("system", "code"))
    return quantity.text("unit") in {unit.text("display"), unit.text("code")} - {""}
