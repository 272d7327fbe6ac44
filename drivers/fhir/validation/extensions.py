"""Checks extensions against their definitions. FHIR R4, "Extensibility"."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any, Final

from drivers.fhir.definitions.definitions import CORE, Definitions
from drivers.fhir.definitions.structure import Element, Structure
from drivers.fhir.fhirpath.errors import ExpressionError, UndecidableError
from drivers.fhir.validation.examination import Examination, format_value
from drivers.fhir.validation.extension_contexts import Contexts
from drivers.fhir.validation.locations import ElementPath, path_steps
from drivers.fhir.validation.objects import Check

if TYPE_CHECKING:
    from drivers.fhir.validation.compiler import Compiler

MODIFIER: Final = "modifierExtension"
_URL_RULE: Final = "definition of Extension.url"
_CONTRADICTIONS: Final = {(f"{CORE}hla-genotyping-results-glstring", "uri")}
"""Parts that official R4 examples use although the extension's definition names them differently."""


def extension_check(compiler: Compiler) -> Check:
    """Return the check for any extension.

    One whose definition is unavailable gets only the generic checks.
    """
    general = compiler.rules("Extension")
    assert general is not None
    contexts = Contexts(compiler)

    def check(value: Any, path: ElementPath, examination: Examination) -> None:
        url = value.get("url") if type(value) is dict else None
        if not isinstance(url, str) or ":" not in url:  # a nested extension is defined by its parent
            general.check(value, path, examination)
            if isinstance(url, str) and url.strip() and not _may_be_nested(path):
                examination.report((path, "url"), format_value(url), "an absolute URL", rule=_URL_RULE)
            return
        if "|" in url:
            general.check(value, path, examination)
            examination.report((path, "url"), "a URL with |version", "the URL alone", rule=_URL_RULE)
            return
        structure = compiler.definitions.type(url)
        if structure is not None and structure.type != "Extension":
            general.check(value, path, examination)
            found = f"the URL of a definition of {structure.type}"
            examination.report((path, "url"), found, "that of an extension", rule=_URL_RULE)
            return
        if structure is None:
            general.check(value, path, examination)
            hint = ""
            if url.startswith(CORE):  # either HL7 published it after R4, or it is a typo
                core_urls = (
                    candidate for candidate in compiler.definitions.urls() if candidate.startswith(CORE)
                )
                hint = examination.hint(url, core_urls)
            examination.cannot_check(path, f"extension {url}{hint}", "its definition is not available")
            return
        rules = compiler.rules(url)
        assert rules is not None
        rules.check(value, path, examination)
        _check_nested(value, structure, structure.root, path, examination)
        is_modifier = structure.root.is_modifier
        if is_modifier is not (MODIFIER in path_steps(path)[-2:]):
            expected = MODIFIER if is_modifier else "extension"
            rule = f"isModifier of {url}"
            examination.report(path, f"{url} here", f"it as {expected}", rule=rule)
        else:
            _check_context(contexts, structure, value, path, examination)

    return check


def repetition_check(definitions: Definitions, element: Element) -> Check:
    """Return a check that a list repeats no extension more often than the extension's definition allows."""
    limited = {
        url.partition("|")[0]
        for slice_ in element.slices
        if slice_.max is not None and slice_.max <= 1
        for type_ in slice_.types
        for url in type_.profiles
    }  # the slices report these

    def check(values: Any, path: ElementPath, examination: Examination) -> None:
        if len(values) < 2:
            return
        urls = (value.get("url") for value in values if type(value) is dict)
        for url, count in Counter(url for url in urls if isinstance(url, str) and ":" in url).items():
            structure = definitions.type(url) if count > 1 and url not in limited else None
            most = structure.root.max if structure is not None and structure.type == "Extension" else None
            if most is not None and count > most:
                found, rule = f"{url} {count} times", f"max {most} of {url}"
                examination.report(path, found, f"at most {most}", rule=rule)

    return check


def _may_be_nested(path: ElementPath) -> bool:
    """Return whether an extension is part of another extension, or its holder is unknown."""
    holder = path_steps(path)[:-2]
    names = [step for step in holder if isinstance(step, str)]
    return not names or names[-1] in {"", "extension", MODIFIER}


def _check_context(
    contexts: Contexts, structure: Structure, extension: Any, path: ElementPath, examination: Examination
) -> None:
    """Check that an extension is used in an element where its definition allows it."""
    around = path[0]
    holder = around[0] if around is not None else None
    if holder is None:
        return  # the extension is checked on its own, so its location is unknown
    url = structure.url
    try:
        if not contexts.allow(structure, holder, examination):
            names = ", ".join(expression for _type, expression in structure.contexts)
            examination.report(path, f"{url} here", f"it only in {names}", rule=f"context of {url}")
    except (ExpressionError, UndecidableError) as error:
        examination.cannot_check(path, f"the context of {url}", f"it cannot be evaluated: {error}")
    for expression, reason in contexts.broken_invariants(structure, extension, holder, examination):
        if reason:
            examination.cannot_check(path, f"contextInvariant {expression} of {url}", reason)
            continue
        rule = f"contextInvariant of {url}"
        examination.report(path, f"{url} here", f"it only where {expression}", rule=rule)


def _part_name(slice_: Element) -> str:
    """Return the URL of a nested extension, as the slice that defines it fixes it."""
    url = slice_.children.get("url")
    profiles = (profile for type_ in slice_.types for profile in type_.profiles)
    return str((url and (url.fixed or url.pattern)) or next(profiles, slice_.slice_name))


def _check_nested(
    value: Any, structure: Structure, element: Element, path: ElementPath, examination: Examination
) -> None:
    """Check that nested extensions with relative URLs are defined by their parent extension."""
    nested = value.get("extension")
    if not isinstance(nested, list):
        return
    below = element.children["extension"].slices if "extension" in element.children else ()
    parts = {_part_name(slice_): slice_ for slice_ in below}
    names = list(parts)
    for index, child in enumerate(nested):
        url = child.get("url") if isinstance(child, dict) else None
        if not isinstance(url, str) or ":" in url:
            continue
        if url in parts:
            _check_nested(child, structure, parts[url], ((path, "extension"), index), examination)
        else:
            expected = f"one of {', '.join(names)}" if names else "no nested extension"
            at = (((path, "extension"), index), "url")
            rule = f"closed slicing of Extension.extension in {structure.url}"
            is_warning = (structure.url, url) in _CONTRADICTIONS
            examination.report(at, format_value(url), expected, rule=rule, is_warning=is_warning)
