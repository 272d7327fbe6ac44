"""Links each susceptibility to its organism through `hasMember`, and ends it with that organism.

A panel is a report that names a parent result (OBR-26). It can arrive with its culture, before or after it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.groups import CANCELLED, OBSERVATION, REPORT, VOID
from drivers.fhir.results.identity import (
    KEY,
    PARENT,
    WITHDRAWN,
    identifier_value,
    objects,
    path_of,
    reference_target,
    targets,
    time_of,
)
from drivers.fhir.results.lateness import (
    ended_at,
    is_corrected,
    is_final,
    is_provisional,
    reported_at,
    was_sent_before,
)
from drivers.fhir.results.numbers import FILLER, PLACER, numbers_of, value_tokens
from drivers.fhir.results.order_changes import valid_results
from drivers.fhir.results.readings import PANEL_RESULTS_MAX
from drivers.fhir.updates.doubts import note_of, with_note
from drivers.fhir.updates.pending import PendingState, with_list
from drivers.fhir.updates.server_state import UpdateRejectedError

_PARENT_NUMBERS: Final = {PLACER: "urn:edge-gateway:parent-placer", FILLER: "urn:edge-gateway:parent-filler"}
_SUB_ID: Final = {"text": "Observation sub-ID"}
_SEPARATORS: Final = re.compile(r"[&^]")  # the parts of a sub-ID are components in OBX-4, and not in OBR-26
_WORD: Final = re.compile(r"[^\W_]+")
_SUSCEPTIBILITIES: Final = frozenset({"S", "I", "R", "MS", "VS", "NS", "SDD", "SYN-R", "SYN-S"})  # table 0078
_PARENT_NOTE: Final = "Parent result: "  # the map writes OBR-26 after it
_DETACHED: Final = "The parent result has changed. This result was reported for: "
_UNNAMED: Final = "Check the organism: the panel does not name it, and it may have changed since this result."
_OTHER_PANEL: Final = (
    "found a panel that would replace that of another organism, because OBR-26.2 does not tell them "
    "apart: give it its own number in OBR-3 and ORC-3"
)


class _Candidate(NamedTuple):
    """A result of a culture that may be an organism."""

    address: str
    result: Resource
    culture: Resource


async def link_organisms(state: PendingState) -> None:
    """Link the panels of a transaction, and the stored ones of its cultures. Raises `UpdateRejectedError`."""
    reports = {address: report for address, report in state.written(REPORT) if identifier_value(report, KEY)}
    panels = {address: report for address, report in reports.items() if identifier_value(report, PARENT)}
    has_findings = any(_is_finding(result) for _, result in state.written(OBSERVATION))
    if panels or has_findings or any(report.get("status") in VOID for report in reports.values()):
        panels = await _stored_panels(reports, state) | panels
    cultures = {address: await _cultures(address, panel, state) for address, panel in panels.items()}
    candidates = {address: await _candidates(cultures[address], state) for address in panels}
    organisms = {
        address: _organism(
            panel, [item for item in candidates[address] if item.result.get("status") != WITHDRAWN]
        )
        for address, panel in panels.items()
    }
    for address, panel in panels.items():
        if state.is_written(address) and "id" in panel:
            organism = next(
                (item.result for item in candidates[address] if item.address == organisms[address]), {}
            )
            await _require_same_name(address, organism, panels, state)
    for address, panel in panels.items():
        members = [state.address(target) for target in targets(panel, "result")]
        for candidate in {item.address: item for item in candidates[address]}.values():
            result = await state.get(candidate.address) or candidate.result
            linked = {
                state.address(reference_target(item)): item for item in objects(result.get("hasMember"))
            }
            if candidate.address == organisms[address]:
                for item in members:
                    if item not in linked and not note_of(await state.get(item) or {}, _DETACHED):
                        linked[item] = {"reference": item}
            elif not linked.keys().isdisjoint(members):
                is_valid = result.get("status") != WITHDRAWN
                if state.is_written(address) and is_valid and candidate.address not in organisms.values():
                    _require_same_panel(panel, organisms[address])
                linked = {key: item for key, item in linked.items() if key not in members}
            state.put(candidate.address, result, with_list(result, "hasMember", list(linked.values())))
    await _follow_parents(panels, cultures, candidates, organisms, state)


async def _follow_parents(
    panels: Mapping[str, Resource],
    cultures: Mapping[str, list[Resource]],
    candidates: Mapping[str, list[_Candidate]],
    organisms: Mapping[str, str],
    state: PendingState,
) -> None:
    # An organism that a version omits is no longer listed by its culture.
    omitted = [
        (address, result)
        for address, result in state.written(OBSERVATION)
        if result.get("status") == WITHDRAWN and "hasMember" in result
    ]
    for address, panel in panels.items():
        members, organism = list(map(state.address, targets(panel, "result"))), organisms[address]
        former = [
            _Candidate(key, result, panel)
            for key, result in omitted
            if set(members).intersection(targets(result, "hasMember"))
        ]
        parent = _ending_parent(panel, cultures[address], candidates[address] + former, organism)
        if parent.get("status") in VOID:
            await _end([*members, address], parent, state)
        elif parent:
            for member in members:
                await _detach(member, panel, parent, _parent(panel)[2], state)
            if is_corrected(parent) and not await valid_results(panel, state):
                await _end([address], parent, state)
        elif organism and "id" in panel and (state.is_written(address) or state.is_written(organism)):
            await _detach_others(members, panel, organism, state)
        if organism and not parent and (state.is_written(address) or state.is_written(organism)):
            await _note_unnamed(members, panel, organism, state)


async def _note_unnamed(members: list[str], panel: Resource, address: str, state: PendingState) -> None:
    """Mark the susceptibilities of a panel without a text, if a later message may name another organism."""
    organism = await state.get(address) or {}
    if _parent(panel)[2] or not was_sent_before(panel, organism):
        return
    former = min(_names(await state.lookup.read(address) or {}, ("display",)), default="")
    is_same = "id" in panel and "id" in organism and (not former or _may_name(former, organism))
    for member in members:
        result = await state.get(member) or {}
        is_linked = result.get("status") not in VOID and not note_of(result, _DETACHED)
        is_doubtful = not is_same or note_of(await state.lookup.read(member) or {}, _UNNAMED)
        if is_linked and is_doubtful and _is_susceptibility(result, panel):
            state.put(member, result, with_note(result, _UNNAMED, _UNNAMED))


async def _detach_others(members: list[str], panel: Resource, address: str, state: PendingState) -> None:
    """Detach the results that other versions of a panel have brought for a name that does not fit."""
    organism, others = await state.get(address) or {}, set()
    stored = await state.lookup.read(address) if is_corrected(organism) and "id" in organism else None
    former = min(_names(stored or {}, ("display",)), default="")
    for member in members:
        named = "".join(note_of(await state.get(member) or {}, _PARENT_NOTE).split("^", 2)[2:])
        name = named or ("" if state.stated(member) else former)
        if name and name != _parent(panel)[2] and not _may_name(name, organism):
            await _detach(member, panel, organism, name, state)
            others.add(member)
    links = [
        item
        for item in objects(organism.get("hasMember"))
        if state.address(reference_target(item)) not in others
    ]
    state.put(address, organism, with_list(organism, "hasMember", links))


async def _detach(address: str, panel: Resource, parent: Resource, name: str, state: PendingState) -> None:
    """Note the former name of a parent on its result, or withdraw a susceptibility that it disproves.

    A final name may only be more precise, and a reflex test does not depend on the value that caused it.
    """
    result = await state.get(address)
    if not result or result.get("status") in VOID:
        return
    time = reported_at(panel if was_sent_before(parent, panel) else parent)
    if _is_susceptibility(result, panel) and (is_corrected(parent) or is_provisional(result)):
        state.put(address, result, ended_at(result, time, WITHDRAWN))
    elif not note_of(result, _DETACHED):
        noted = with_note(result, _DETACHED, f"{_DETACHED}{name}")
        state.put(address, result, ended_at(noted, time, str(result.get("status"))))


def _is_susceptibility(result: Resource, panel: Resource) -> bool:
    """Return whether it has such a flag, or such a value for a numbered isolate."""
    flags = {code for flag in objects(result.get("interpretation")) for code in _codes({"code": flag})}
    values = {name.upper() for name in _names(result)} if _parent(panel)[1] else set()
    return not _SUSCEPTIBILITIES.isdisjoint(flags | values)


async def _end(addresses: list[str], cause: Resource, state: PendingState) -> None:
    status = CANCELLED if cause.get("status") == CANCELLED else WITHDRAWN
    for address in addresses:
        if (resource := await state.get(address)) and resource.get("status") not in VOID:
            state.put(address, resource, ended_at(resource, reported_at(cause), status))


def _ending_parent(
    panel: Resource, cultures: list[Resource], candidates: list[_Candidate], organism: str
) -> Resource:
    """Return the culture or organism that ends a panel, or an empty resource.

    That is a cancellation or withdrawal, or the correction to another organism. It ends no newer panel.
    """
    cultures = [culture for culture in cultures if time_of(culture) == time_of(panel)] or cultures
    results = {item.address: item.result for item in candidates}
    parent = results.get(organism or _organism(panel, candidates), {})
    is_cancelled = all(culture.get("status") in VOID for culture in cultures)
    for ended in (*(cultures if is_cancelled else ()), parent):
        if ended.get("status") in VOID and not was_sent_before(ended, panel):
            return ended
    renamed = {} if parent else results.get(_organism(panel, candidates, ignores_text=True), {})
    is_replaced = is_corrected(renamed) or (is_final(renamed) and is_provisional(panel))
    return renamed if is_replaced and was_sent_before(panel, renamed) else {}


def _require_same_panel(panel: Resource, organism: str) -> None:
    """Reject a panel that has the identifiers of another organism's, because only their texts differ."""
    sub_id = _parent(panel)[1]
    if organism and not _SEPARATORS.split(sub_id)[0] and not is_corrected(panel):
        raise UpdateRejectedError(_OTHER_PANEL)


async def _require_same_name(
    address: str, organism: Resource, panels: Mapping[str, Resource], state: PendingState
) -> None:
    """Reject a panel without a sub-ID that would replace one with another text, even if that has no link."""
    panel = panels[address]
    _, sub_id, text = _parent(panel)
    if not text or _SEPARATORS.split(sub_id)[0]:
        return
    stored = await state.lookup.read(address) or {}
    former = _parent(stored)[2]
    sent = {_normalised(_parent(other)[2]) for key, other in panels.items() if state.is_written(key)}
    if not former or _normalised(former) in sent:
        return
    members = set(targets(organism, "hasMember"))
    is_renamed = not members.isdisjoint(targets(stored, "result"))
    if not is_renamed and (members or not is_corrected(panel)):  # with members, it has another panel
        raise UpdateRejectedError(_OTHER_PANEL)


async def _stored_panels(reports: Mapping[str, Resource], state: PendingState) -> dict[str, Resource]:
    """Return the stored panels whose own or parent's number is that of a report. The search is a repeat."""
    lookup, panels = state.lookup, dict[str, Resource]()
    owned = [(subject, report) for report in reports.values() for subject in targets(report, "subject")]
    await lookup.load_numbered(REPORT, owned)
    for subject, report in owned:
        tokens = value_tokens(report)
        tokens += [(system, value) for _, value in tokens for system in _PARENT_NUMBERS.values()]
        numbered = [
            item for item in lookup.with_identifiers(REPORT, *tokens) if identifier_value(item, PARENT)
        ]
        if not identifier_value(report, PARENT):
            panels |= {path_of(item): item for item in await lookup.filter_by_patient(subject, numbered)}
    return panels


async def _cultures(address: str, panel: Resource, state: PendingState) -> list[Resource]:
    """Return the reports that a panel may belong to."""
    lookup, subject = state.lookup, next(iter(targets(panel, "subject")), "")
    stated = {
        kind: value for kind, system in _PARENT_NUMBERS.items() if (value := identifier_value(panel, system))
    }
    numbers = stated or _numbers(panel)
    tokens = [("", value) for value in numbers.values()]
    if subject:
        await lookup.load(REPORT, tokens, subject=subject)
    stored = await lookup.filter_by_patient(subject, lookup.with_identifiers(REPORT, *tokens))
    records = {subject, *await lookup.patient_records(subject)}
    sent = {
        key: report
        for key, report in state.written(REPORT)
        if (owner := next(iter(targets(report, "subject")), "")) in records
        or not records.isdisjoint(await lookup.patient_records(owner))
    }
    reports = {path_of(report): report for report in stored} | sent
    reports = {
        key: report
        for key, report in reports.items()
        if key != address and not identifier_value(report, PARENT)
    }
    cultures = [report for report in reports.values() if _is_parent(report, numbers)]
    if not cultures and not stated and state.is_written(address):
        cultures = [report for key, report in reports.items() if key in sent]
    return cultures


async def _candidates(cultures: list[Resource], state: PendingState) -> list[_Candidate]:
    """Return the findings of these reports. One that has only been withdrawn has no value."""
    return [
        _Candidate(target, result, culture)
        for culture in cultures
        for target in map(state.address, targets(culture, "result")[:PANEL_RESULTS_MAX])
        if (result := await state.get(target)) is not None
        if _is_finding(result) or result.get("status") in VOID
    ]


def _is_parent(report: Resource, numbers: Mapping[str, str]) -> bool:
    own = _numbers(report)
    agreement = [own[kind] == numbers[kind] for kind in own.keys() & numbers.keys()]
    return bool(agreement) and all(agreement)


def _organism(panel: Resource, candidates: list[_Candidate], *, ignores_text: bool = False) -> str:
    """Return the address of the one result that a panel names, or an empty string."""
    code, sub_id, text = _parent(panel)
    text = "" if ignores_text else text
    fitting = [item for item in candidates if not code or code in _codes(item.result)]
    fitting = [item for item in fitting if time_of(item.culture) == time_of(panel)] or fitting
    named = [item for item in fitting if _normalised(text) in _names(item.result)]
    if sub_id:
        fitting = [item for item in fitting if _sub_id(item.result) == _SEPARATORS.split(sub_id)]
    if named:  # a text that names another isolate than the sub-ID does leaves none
        fitting = [item for item in fitting if item in named]
    elif text and not sub_id:
        return ""
    elif text:
        fitting = [item for item in fitting if _may_name(text, item.result)]
    addresses = {item.address for item in fitting}
    return addresses.pop() if len(addresses) == 1 else ""


def _parent(panel: Resource) -> list[str]:
    return [*identifier_value(panel, PARENT).split("|", 2), "", ""][:3]


def _numbers(report: Resource) -> dict[str, str]:
    return {
        kind: str(number.get("value")) for kind in _PARENT_NUMBERS for number in numbers_of(report, kind)[:1]
    }


def _is_finding(result: Resource) -> bool:
    return "valueCodeableConcept" in result or "valueString" in result


def _sub_id(result: Resource) -> list[str]:
    values = (item.get("value") for item in objects(result.get("identifier")) if item.get("type") == _SUB_ID)
    return _SEPARATORS.split(str(next(values, "")))


def _codes(result: Resource) -> set[str]:
    codings = (coding for concept in objects(result.get("code")) for coding in objects(concept.get("coding")))
    return {str(coding.get("code")) for coding in codings}


def _may_name(text: str, result: Resource) -> bool:
    """Return whether the text of a panel, which may be `code&text&system`, agrees with an organism."""
    parts, names = _SEPARATORS.split(text)[:2], _names(result, ("display",))
    if not names or not _names(result).isdisjoint(map(_normalised, parts)):
        return True
    return any(_is_same_name(part, name) for part in parts for name in names)


def _is_same_name(first: str, second: str) -> bool:
    """Return whether one name contains the other, or both start with the same words, as "E. coli" may."""
    shorter, longer = sorted((f" {_normalised(name)} " for name in (first, second)), key=len)
    if shorter.strip() and shorter in longer:
        return True
    pairs = list(zip(_WORD.findall(first.casefold()), _WORD.findall(second.casefold()), strict=False))
    return bool(pairs) and all(ours.startswith(theirs) or theirs.startswith(ours) for ours, theirs in pairs)


def _names(result: Resource, keys: tuple[str, ...] = ("display", "code")) -> set[str]:
    texts = [result.get("valueString")]
    for concept in objects(result.get("valueCodeableConcept")):
        texts += [concept.get("text")]
        texts += [coding.get(key) for coding in objects(concept.get("coding")) for key in keys]
    return {_normalised(text) for text in texts if isinstance(text, str)}


def _normalised(text: str) -> str:
    return " ".join(text.casefold().split())
