"""Gives a report the PDF files and the whole text of its valid results as `presentedForm`."""

from __future__ import annotations

from base64 import b64encode
from collections import Counter
from contextlib import suppress
from itertools import groupby
from typing import Any, Final

from drivers.fhir.conversions import PDF_START, joined_pdf
from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import OBSERVATION, REPORT, VOID
from drivers.fhir.results.identity import (
    KEY,
    KEY_AND_TIME,
    TEXT,
    first_coding,
    identifier_value,
    objects,
    targets,
)
from drivers.fhir.results.lateness import added_at
from drivers.fhir.updates.pending import PendingState, with_list

_PDF: Final = "application/pdf"
_ID_PREFIX: Final = "result-"  # tells these forms from those of other systems


async def present_reports(state: PendingState) -> None:
    """Update the reports whose results bring a PDF or a text, or have brought one."""
    written = dict(state.written(OBSERVATION))
    texts = _text_names(list(written.values()))
    presented = {
        address for address, result in written.items() if _pdf_files(result) or _section_name(result) in texts
    }
    for address, report in state.written(REPORT):
        forms = objects(report.get("presentedForm"))
        others = [form for form in forms if not str(form.get("id")).startswith(_ID_PREFIX)]
        if not (presented or len(others) < len(forms)) or not identifier_value(report, KEY):
            continue
        results = list(map(state.address, targets(report, "result")))
        if len(others) == len(forms) and presented.isdisjoint(results):
            continue
        valid = [
            result
            for target in results
            if (result := await state.get(target)) and result.get("status") not in VOID
        ]
        valid.sort(key=lambda result: time.start_s if (time := added_at(result)) else 0)  # addenda come last
        files = _whole_files([file for result in valid for file in _pdf_files(result)]) + _whole_text(valid)
        own = [{"id": f"{_ID_PREFIX}{number}", **file} for number, file in enumerate(files, 1)]
        state.put(address, report, with_list(report, "presentedForm", [*own, *others]))


def _text_names(results: list[Resource]) -> set[str]:
    """Return the names of the texts: the results in TX or FT, and strings with several lines."""
    strings = [result for result in results if "valueString" in result]
    counts = Counter(identifier_value(result, KEY_AND_TIME) for result in strings)
    lines = [result for result in strings if counts[identifier_value(result, KEY_AND_TIME) or "none"] > 1]
    lines += [result for result in results if identifier_value(result, TEXT) or added_at(result)]
    return set(map(_section_name, lines))


def _whole_text(results: list[Resource]) -> list[dict[str, Any]]:
    """Return the lines of the texts as one attachment. Several sections get headings."""
    names = _text_names(results)
    lines = [
        result
        for result in results
        if identifier_value(result, TEXT) or ("valueString" in result and _section_name(result) in names)
    ]
    sections = [
        (name, "\n".join(str(line.get("valueString", "")) for line in section))
        for name, section in groupby(lines, key=_section_name)
    ]
    if not any(text.strip() for _, text in sections):
        return []
    whole = "\n\n".join(f"{name}\n{text}" if len(sections) > 1 else text for name, text in sections)
    return [
        {
            "contentType": "text/plain; charset=utf-8",
            "data": b64encode(whole.encode(errors="replace")).decode(),
        }
    ]


def _section_name(result: Resource) -> str:
    coding = first_coding(result)
    return str(coding.get("display") or coding.get("code") or "")


def _pdf_files(result: Resource) -> list[dict[str, Any]]:
    return [
        attachment
        for holder in (result, *objects(result.get("component")))
        for extension in objects(holder.get("extension"))
        for attachment in objects(extension.get("valueAttachment"))
        if attachment.get("contentType") == _PDF and ("data" in attachment or "url" in attachment)
    ]


def _whole_files(files: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Join each file with the parts that follow it. Parts that cannot be joined stay only in the results."""
    groups: list[list[dict[str, Any]]] = []
    for file in files:
        if (
            "data" not in file
            or str(file["data"]).startswith(PDF_START)
            or not groups
            or "data" not in groups[-1][0]
        ):
            groups.append([])
        groups[-1].append(file)
    whole = []
    for first, *rest in groups:
        with suppress(ValueError):
            joined = joined_pdf("".join(f"|{part['data']}" for part in (first, *rest))) if rest else None
            whole += [{**first, "data": joined}] if isinstance(joined, str) else [first, *rest]
    return whole
