"""A Questionnaire, indexed for checking responses."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping, Sequence
from decimal import Decimal
from typing import Final, NamedTuple

from drivers.fhir.definitions.definitions import CORE, Definitions
from drivers.fhir.definitions.value_sets import ValueSets
from drivers.fhir.fhirpath.closures import Items
from drivers.fhir.fhirpath.context import Context
from drivers.fhir.validation.questionnaires.values import Json, Value, member, objects, read_value

_SDC: Final = "http://hl7.org/fhir/uv/sdc/StructureDefinition/"
# Finland's predecessor of the SDC extension, which the official validator also evaluates
_ALIASES: Final = {
    "http://phr.kanta.fi/StructureDefinition/fiphr-ext-questionnaire-enablewhen": (
        "sdc-questionnaire-enableWhenExpression"
    )
}
_NOT_EVALUATED: Final = frozenset(
    {
        "questionnaire-constraint",
        "targetConstraint",
        "questionnaire-referenceFilter",
        "sdc-questionnaire-answerExpression",
        "sdc-questionnaire-answerOptionsToggleExpression",
        "sdc-questionnaire-calculatedExpression",
        "sdc-questionnaire-subQuestionnaire",
    }
)
_CALCULATED: Final = frozenset({"cqf-expression", "cqf-calculatedValue"})


class Condition(NamedTuple):
    """One `enableWhen`. `answer` is None if it is malformed."""

    question: str
    operator: str
    answer: Value | None


class Item:
    """An item of a Questionnaire, or the Questionnaire itself as the root of its items."""

    def __init__(self, source: Json, parent: Item | None, position: int) -> None:
        """Read an item without its children. `position` is its index in the parent's list."""
        self.source: Final = source
        self.position: Final = position
        self.lineage: Final[tuple[Item, ...]] = (*(parent.lineage if parent else ()), self)  # from the root
        self.link_id: Final = member(source, "linkId", str) or ""
        self.type: Final = member(source, "type", str) or ""
        self.repeats: Final = source.get("repeats") is True
        self.children: Final[dict[str, Item]] = {}
        self.required_children: Final[list[Item]] = []
        self.extensions: Final = _read_extensions(source)
        self.min_occurs: Final = max(
            int(source.get("required") is True), self.number("questionnaire-minOccurs") or 0
        )
        self.conditions: Final = [
            Condition(
                member(condition, "question", str) or "",
                member(condition, "operator", str) or "",
                read_value(condition, "answer"),
            )
            for condition in objects(source, "enableWhen")
        ]
        self.options: Final[dict[Hashable, Value]] = {}
        self.exclusive_options: Final[set[Hashable]] = set()
        for option in objects(source, "answerOption"):
            value = read_value(option)
            if value is not None:
                self.options[value.key()] = value
                if Value("Boolean", True) in _read_extensions(option).get(
                    "questionnaire-optionExclusive", ()
                ):
                    self.exclusive_options.add(value.key())
        self.unchecked: Final = _unchecked_rules(source)
        # the work of checking one answer, for the time limit
        self.weight: Final = 1 + len(self.unchecked) + sum(map(len, self.extensions.values()))

    def values(self, extension: str, *types: str) -> Sequence[Value]:
        """Return the values of a standard extension, optionally only those of these types."""
        return [value for value in self.extensions.get(extension, ()) if not types or value.type in types]

    def number(self, extension: str) -> int | Decimal | None:
        """Return the value of a numeric extension, or None if the item does not have it."""
        values = self.values(extension, "Integer", "Decimal") if extension in self.extensions else ()
        return values[0].content if values else None


class Form:
    """A Questionnaire with its items by linkId."""

    def __init__(
        self, resource: Json, definitions: Definitions, find_value_set: Callable[[str], Json | None]
    ) -> None:
        """Index a Questionnaire. `find_value_set` finds its own ValueSets by URL or `#id`."""
        self.root: Final = Item(resource, None, 0)
        self.items: Final[dict[str, Item]] = {}
        # its own cache, which is dropped together with a Questionnaire that came in a document
        self.value_sets: Final = ValueSets(definitions.with_fallback(find_value_set))
        self.queries: Final[dict[str, Callable[[Context], Items]]] = {}  # compiled expressions
        self._add_children(self.root)

    def _add_children(self, parent: Item) -> None:
        for position, source in enumerate(member(parent.source, "item", list) or ()):
            if isinstance(source, dict):
                item = Item(source, parent, position)
                self.items.setdefault(item.link_id, item)
                if parent.children.setdefault(item.link_id, item) is item and item.min_occurs:
                    parent.required_children.append(item)
                self._add_children(item)


def _name(extension: Json) -> str:
    url = member(extension, "url", str) or ""
    return _ALIASES.get(url) or url.removeprefix(CORE).removeprefix(_SDC)


def _read_extensions(holder: Json) -> Mapping[str, Sequence[Value]]:
    """Return the values of an element's extensions. Standard extensions are keyed by their short name."""
    values: dict[str, list[Value]] = {}
    for extension in objects(holder, "extension"):
        value = read_value(extension)
        if value is not None:
            values.setdefault(_name(extension), []).append(value)
    return values


def _unchecked_rules(source: Json) -> Sequence[str]:
    """Return the names of the extensions that restrict an item in ways that are not evaluated."""
    extensions = objects(source, "extension")
    names = [name for name in map(_name, extensions) if name in _NOT_EVALUATED]
    for holder in (source, *extensions):
        for key, content in holder.items():
            if key in {"_required", "_repeats", "_maxLength"} or key.startswith(("_value", "valueQuantity")):
                names += [name for name in map(_name, objects(content, "extension")) if name in _CALCULATED]
    return tuple(dict.fromkeys([*names, *map(_name, objects(source, "modifierExtension"))]))
