"""Checks extensions by their own definitions. FHIR R4, "Extensibility"."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from drivers.fhir.definitions.definitions import CORE
from drivers.fhir.definitions.structure import Structure
from drivers.fhir.validation.examination import Examination, shown
from drivers.fhir.validation.extension_contexts import Contexts
from drivers.fhir.validation.objects import Check
from drivers.fhir.validation.places import ElementPath, steps_of

if TYPE_CHECKING:
    from drivers.fhir.validation.compiler import Compiler

MODIFIER: Final = "modifierExtension"


def extension_check(compiler: Compiler) -> Check:
    """For any extension. Where its definition is not here it is checked as all of them are."""
    general = compiler.rules("Extension")
    assert general is not None
    contexts = Contexts(compiler)

    def check(value: Any, place: ElementPath, examination: Examination) -> None:
        url = value.get("url") if type(value) is dict else None
        if not isinstance(url, str) or ":" not in url:  # nested ones are defined by the one around them
            general.check(value, place, examination)
            return
        structure = compiler.definitions.type(url)
        if structure is None or structure.type != "Extension":
            general.check(value, place, examination)
            hint = ""
            if url.startswith(CORE):  # HL7 publishes more of them since R4, or it is a slip of the pen
                known = (one for one in compiler.definitions.urls() if one.startswith(CORE))
                hint = examination.hint(url, known)
            examination.cannot_check(place, f"extension {url}{hint}", "its definition is not here")
            return
        rules = compiler.rules(url)
        assert rules is not None
        rules.check(value, place, examination)
        _check_nested(value, structure, place, examination)
        is_modifier = structure.root.is_modifier
        if is_modifier is not (MODIFIER in steps_of(place)[-2:]):
            expected = MODIFIER if is_modifier else "extension"
            rule = f"isModifier of {url}"
            examination.report(place, f"{url} here", f"it as {expected}", rule=rule)
        else:
            _check_context(contexts, structure, value, place, examination)

    return check


def _check_context(
    contexts: Contexts, structure: Structure, extension: Any, place: ElementPath, examination: Examination
) -> None:
    """It stands in an element where its definition allows it."""
    around = place[0]
    holder = around[0] if around is not None else None
    if holder is None:
        return  # an extension alone, of which nobody here knows where it stands
    url = structure.url
    is_allowed = contexts.allow(structure, holder, examination)
    if is_allowed is None:
        examination.cannot_check(place, f"where {url} can stand", "an expression says it")
    elif not is_allowed:
        names = ", ".join(expression for _type, expression in structure.contexts)
        examination.report(place, f"{url} here", f"it in {names}", rule=f"context of {url}")
    for expression, reason in contexts.broken_invariants(structure, extension, holder, examination):
        if reason:
            examination.cannot_check(place, f"contextInvariant {expression} of {url}", reason)
            continue
        rule = f"contextInvariant of {url}"
        examination.report(place, f"{url} here", f"it where {expression}", rule=rule)


def _check_nested(value: Any, structure: Structure, place: ElementPath, examination: Examination) -> None:
    """Extensions within one whose names only mean something there are those of its definition."""
    nested = value.get("extension")
    if not isinstance(nested, list):
        return
    below = structure.root.children["extension"].slices
    names = [one.children["url"].fixed for one in below if "url" in one.children]
    for index, one in enumerate(nested):
        url = one.get("url") if isinstance(one, dict) else None
        if isinstance(url, str) and ":" not in url and url not in names:
            expected = f"one of {', '.join(names)}" if names else "no extension in this one"
            at = (((place, "extension"), index), "url")
            rule = f"closed slicing of Extension.extension in {structure.url}"
            is_warning = True  # an official example does so
            examination.report(at, shown(url), expected, rule=rule, is_warning=is_warning)
