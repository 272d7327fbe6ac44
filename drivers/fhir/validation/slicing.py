"""Checks lists whose items belong to slices of a profile. FHIR R4, "Profiling", "Slicing"."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from drivers.fhir.definitions.structure import Element, Slicing
from drivers.fhir.validation.discriminators import Match, TextMatch, has_text, match_of
from drivers.fhir.validation.examination import Examination
from drivers.fhir.validation.objects import Check, all_of, check_count, report_no_list
from drivers.fhir.validation.places import ElementPath
from drivers.fhir.validation.rules import rule_of

if TYPE_CHECKING:
    from drivers.fhir.validation.compiler import Compiler

Items: TypeAlias = Sequence[tuple[int, Any]]
"""Of a list, with their indexes."""


def _cannot_say(_value: Any, _examination: Examination) -> None:
    """Of slices without a discriminator: people tell them apart."""


class Slice:
    """What belongs to it, and what it says of that."""

    __slots__ = ("check", "element", "inner", "matches")

    def __init__(
        self,
        compiler: Compiler,
        element: Element,
        slicing: Slicing,
        elements: Sequence[Element],
        general: Check | None,
    ) -> None:
        """`elements`: all slices of the list. `general`: what is said of the items of all slices."""
        self.element: Final = element
        self.matches: Final[Sequence[Match]] = [
            match_of(compiler, element, kind, path) for kind, path in slicing.discriminators
        ] or [_cannot_say]
        own = compiler.value_check(element, element.types[0])
        self.check: Final = own if general is None else all_of([own, general])
        sliced_again = element.slicing is not None and element.slicing.discriminators
        self.inner: Final = (
            SliceGroup(compiler, element, element.slicing, elements, None)
            if element.slicing is not None and sliced_again
            else None
        )

    def holds(self, value: Any, examination: Examination) -> bool | None:
        """Whether an item belongs here. None: nobody can say."""
        answer: bool | None = True
        for match in self.matches:
            found = match(value, examination)
            if found is False:
                return False
            answer = answer and found
        return answer


class SliceGroup:
    """The slices of a list, or those into which a slice is cut again."""

    __slots__ = ("_element", "_finders", "_slices", "_slicing", "_texts")

    def __init__(
        self,
        compiler: Compiler,
        element: Element,
        slicing: Slicing,
        elements: Sequence[Element],
        general: Check | None,
    ) -> None:
        """`element`: a list, or a slice that has slices again. `elements`: all slices of the list."""
        prefix = "" if elements is element.slices else f"{element.slice_name}/"
        self._element: Final = element
        self._slicing: Final = slicing
        self._slices: Final = [
            Slice(compiler, one, slicing, elements, general)
            for one in elements
            if one.slice_name.startswith(prefix) and "/" not in one.slice_name[len(prefix) :]
        ]
        texts = [[one for one in slice_.matches if isinstance(one, TextMatch)] for slice_ in self._slices]
        are_texts = all(map(len, texts)) and all(
            len(own) == len(one.matches) for own, one in zip(texts, self._slices, strict=True)
        )
        self._finders: Final = [one.find for one in texts[0]] if texts and are_texts else []
        self._texts: Final = [[one.texts for one in own] for own in texts]

    def check(
        self, items: Items, place: ElementPath, examination: Examination, check_rest: Check | None
    ) -> None:
        """Each item by its slice, then the number of each. `check_rest`: for what belongs to none."""
        slices = self._slices
        sorted_items: list[list[tuple[int, Any]]] = [[] for _ in slices]
        open_slices: set[str] = set()
        last = -1
        for item in items:
            index, value = item
            position = self._position(value, examination, open_slices)
            if position < len(slices):
                sorted_items[position].append(item)
                slices[position].check(value, (place, index), examination)
            else:
                if check_rest is not None:
                    check_rest(value, (place, index), examination)
                if self._slicing.rules == "closed" and not open_slices:
                    expected = f"one of {', '.join(one.element.slice_name for one in slices)}"
                    rule = rule_of(self._element, "closed slicing")
                    examination.report((place, index), "an item of no slice", expected, rule=rule)
            if position < last and (self._slicing.is_ordered or self._is_late(last)):
                rule = rule_of(self._element, "ordered slicing")
                examination.report((place, index), "a slice too late", "the order of the profile", rule=rule)
            last = max(last, position)
        for name in sorted(open_slices):
            examination.cannot_check(place, f"slice {name}", "nobody here can say what belongs to it")
        for one, own in zip(slices, sorted_items, strict=True):
            if one.element.slice_name not in open_slices:
                _check_number(one.element, len(own), place, examination)
            if one.inner is not None and own:
                one.inner.check(own, place, examination, None)

    def _position(self, value: Any, examination: Examination, open_slices: set[str]) -> int:
        """Of its slice; the number of all slices if it belongs to none."""
        if self._finders:  # an item is looked into once, and not for each slice
            found = [find(value, examination) for find in self._finders]
            for position, texts in enumerate(self._texts):
                if all(map(has_text, found, texts)):
                    return position
            return len(self._slices)
        for position, one in enumerate(self._slices):
            holds = one.holds(value, examination)
            if holds:
                return position
            if holds is None:
                open_slices.add(one.element.slice_name)
        return len(self._slices)

    def _is_late(self, last: int) -> bool:
        """Whether something of no slice came before, though such things stand at the end."""
        return self._slicing.rules == "openAtEnd" and last == len(self._slices)


def _check_number(slice_: Element, count: int, place: ElementPath, examination: Examination) -> None:
    found = f"{count or 'nothing'} of slice {slice_.slice_name}"
    if count < slice_.min:
        rule = rule_of(slice_, f"min {slice_.min}")
        examination.report(place, found, f"at least {slice_.min}", rule=rule)
    elif slice_.max is not None and count > slice_.max:
        rule = rule_of(slice_, f"max {slice_.max}")
        examination.report(place, found, f"{slice_.max} at most", rule=rule)


def sliced(compiler: Compiler, element: Element, check_one: Check) -> Check:
    """For a list. `check_one`: what each item has to meet."""
    group: SliceGroup | None = None

    def check(values: Any, place: ElementPath, examination: Examination) -> None:
        nonlocal group
        if type(values) is not list:
            report_no_list(values, place, examination, element.types[0].code, element)
            return
        if group is None:
            assert element.slicing is not None
            general = check_one if element.children else None
            group = SliceGroup(compiler, element, element.slicing, element.slices, general)
        check_count(len(values), place, examination, element)
        group.check(list(enumerate(values)), place, examination, check_one)

    return check
