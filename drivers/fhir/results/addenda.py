"""Decides whether a finished text replaces the stored text with its code, or is kept beside it.

A correction replaces it, and so does a text that contains it. Any other text is an addendum. The word
"addendum" can keep a text, but never withdraws one. A correction that drops much of a text may be an addendum
or a single finding, so it keeps the dropped lines in a note.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.claims import Claims
from drivers.fhir.results.groups import CORRECTIONS, OBSERVATION, Effect, Group
from drivers.fhir.results.identity import (
    KEY,
    TEXT,
    identifier_value,
    path_of,
    result_paths,
    section_of,
    time_of,
)
from drivers.fhir.results.lateness import added_at, is_final, is_older, reported_at, was_corrected
from drivers.fhir.results.lookup import ResultLookup
from drivers.fhir.results.versions import classify_report, is_declared
from drivers.fhir.updates.doubts import note_of

REPLACED: Final = (
    "This correction has replaced the following lines. If it only adds to them, they still apply:"
)
_HEADING: Final = re.compile(r"\W*addend(um|a)\b", re.IGNORECASE)
_PHRASE: Final = re.compile(r"[^\W\d]\S* ")  # unlike "Positive" or "4,1 mmol/L", which are values


class _Text(NamedTuple):
    """The results with one code that one message has brought."""

    results: Sequence[Resource]
    is_revision: bool

    @property
    def lines(self) -> list[str]:
        lines = (line for item in self.results for line in str(item.get("valueString", "")).splitlines())
        return [" ".join(line.split()) for line in lines if line.strip()]

    @property
    def is_amended(self) -> bool:
        return any(item.get("status") == "amended" for item in self.results)

    @property
    def is_correction(self) -> bool:
        return self.is_revision and not self.is_amended

    @property
    def has_heading(self) -> bool:
        return any(map(_HEADING.match, self.lines))

    @property
    def is_only_addendum(self) -> bool:
        return not self.is_correction and any(map(_HEADING.match, self.lines[:1]))

    @property
    def is_prose(self) -> bool:
        is_text = any(identifier_value(item, TEXT) for item in self.results)
        return len(self.lines) > 1 or (is_text and any(map(_PHRASE.search, self.lines)))

    @property
    def is_new_version(self) -> bool:
        return self.is_correction and not self.has_heading

    @property
    def is_added(self) -> bool:
        return added_at(self.results[0]) is not None


async def match_texts(report: Group, lookup: ResultLookup, claims: Claims) -> None:
    """Leave in `Group.stored` of each text the final lines that it replaces, or that have replaced it."""
    if not report.stored or report.is_reading or report.cancels_results or is_declared(report):
        return
    texts = list(filter(_is_finished_text, _by_code(report)))
    await lookup.load(
        OBSERVATION, [(KEY, item.key) for text in texts for item in text], subject=report.subject
    )
    for text in texts:
        found = {path_of(line): line for line in lookup.with_identifiers(OBSERVATION, *_keys(text))}
        lines = [found[path] for path in result_paths(report.stored) if path in found]
        lines = [line for line in lines if is_final(line) and text[0].is_same_section(line)]
        if parts := _comparable_parts(text, lines):
            claims.paths.update(path_of(line) for part in parts for line in part.results)
            _assign(text, parts)
            classify_report(report)


def note_replaced_lines(report: Group) -> None:
    """Set `Group.note` of each matched text, whether the correction is this message or the stored one."""
    for text in () if report.is_reading or is_declared(report) else _by_code(report):
        results = [line for group in text for line in (*group.stored, *group.obsolete) if is_final(line)]
        new, stored = _stated(text), _Text(results, any(map(was_corrected, results)))
        earlier, later = (new, stored) if text[0].is_late else (stored, new)
        kept = [line for result in results for line in note_of(result, REPLACED).split("\n")[1:]]
        current = set(later.lines or earlier.lines)
        dropped = [line for line in earlier.lines if line not in current]
        is_much = len(later.lines) < len(earlier.lines) or 2 * len(dropped) >= len(earlier.lines)
        if later.is_revision and is_much and earlier.is_prose and all(map(is_final, earlier.results)):
            kept += dropped
        lines = [line for line in dict.fromkeys(kept) if line not in current]
        text[0].note = "\n".join([REPLACED, *lines]) if lines else ""


def _by_code(report: Group) -> list[list[Group]]:
    by_code: dict[tuple[str, str], list[Group]] = {}
    for group in report.observations:
        code = identifier_value(group.resource, TEXT) or group.key
        by_code.setdefault((code, section_of(group.resource)), []).append(group)
    return list(by_code.values())


def _keys(text: Sequence[Group]) -> list[tuple[str, str]]:
    return [(KEY, group.key) for group in text]


def _stated(text: Sequence[Group]) -> _Text:
    results = [entry["resource"] for group in text for entry in group.entries]
    return _Text(results, any(group.revision in CORRECTIONS for group in text))


def _is_finished_text(text: Sequence[Group]) -> bool:
    stated, effects = _stated(text), {group.effect for group in text}
    is_open = effects - {Effect.STATUS} == {Effect.REPLACES} and not any(group.is_late for group in text)
    is_series = len(set(_keys(text))) < len(text)
    return is_open and not is_series and bool(stated.lines) and all(map(is_final, stated.results))


def _comparable_parts(text: Sequence[Group], lines: Sequence[Resource]) -> list[_Text]:
    """Return the stored text and its addenda, or nothing if the rules for values and series apply."""
    new, by_message = _stated(text), dict[object, list[Resource]]()
    same_time = [line for line in lines if any(group.is_at_time_of(line) for group in text)]
    for line in same_time if same_time and new.is_correction else lines:
        by_message.setdefault(added_at(line), []).append(line)
    parts = [_Text(results, any(map(was_corrected, results))) for results in by_message.values()]
    original = by_message.get(None, [])
    if all(len(set(map(read, original))) > 1 for read in (time_of, reported_at)):
        return []
    is_prose = any(
        len(part.lines) > 1
        or part.has_heading
        or bool(
            (same_time or new.is_amended)
            and identifier_value(part.results[0], TEXT)
            and any(map(_PHRASE.search, part.lines))
        )
        for part in (new, *parts)
    )
    return parts if is_prose and all(part.lines for part in parts) else []


def _assign(text: Sequence[Group], parts: Sequence[_Text]) -> None:
    new = _stated(text)
    newer = [part for part in parts if all(is_older(text[0], line) for line in part.results)]
    own = (
        [part for part in parts if part.lines == new.lines and not new.is_new_version]
        or [part for part in newer if _replaces(part, new, is_added=new.has_heading or new.is_amended)]
        or [
            part
            for part in parts
            if part not in newer
            if _replaces(new, part, is_added=part.is_only_addendum or (part.is_added and len(parts) > 1))
        ]
    )
    if not (own or new.is_correction) and set(new.lines) <= {line for part in parts for line in part.lines}:
        for group in text:  # an earlier version that is sent again adds nothing
            group.is_late = True
        return
    is_added = all(part.is_added for part in own) if own else len(newer) < len(parts) or new.has_heading
    is_added = is_added and not new.is_new_version
    compared = [line for part in parts for line in part.results]
    addenda = [
        part
        for part in parts
        if part not in own and (part.is_added or part.is_only_addendum or (part in newer and not is_added))
    ]
    for group in text:
        replaced, kept = (
            [line for part in chosen for line in part.results if identifier_value(line, KEY) == group.key]
            for chosen in (own, addenda)
        )
        group.stored = [*replaced, *(line for line in group.stored if line not in compared)]
        group.addenda = kept
        if is_added and not any(part in newer for part in own):
            group.effect = Effect.ADDS


def _replaces(later: _Text, earlier: _Text, *, is_added: bool) -> bool:
    """`is_added` means that the earlier one is an addendum beside the text that a correction may mean."""
    if f" {' '.join(earlier.lines)} " in f" {' '.join(later.lines)} ":
        return True
    repeats_line = not set(later.lines).isdisjoint(earlier.lines)
    if later.has_heading:  # senders mark both an addendum and the report with it as corrected
        return later.is_correction and not is_added and repeats_line and len(later.lines) > len(earlier.lines)
    if later.is_correction:
        return repeats_line or not is_added
    # After a correction, it may be the original that is sent again, which `require_no_undoing` rejects.
    return earlier.is_correction and not (earlier.has_heading or later.is_amended)
