"""Marks a resource that another message may have ended or replaced, where ending it would be a guess.

A chart entry has at most one such note. It stays until a newer message states the entry again.
"""

from __future__ import annotations

from typing import Final

from drivers.fhir.definitions.resource import Resource
from drivers.fhir.results.identity import objects
from drivers.fhir.updates.event_times import EventTime, times_of
from drivers.fhir.updates.parts import ORIGINAL_TEXT

CHECK: Final = "Check this entry: "
_DOUBT: Final = "doubt"  # in `meta.source`: the time of the message that caused the note
# R4 has no `note` in these types, nor in Coverage and Identifier, which get an extension.
_TEXTS: Final = {"Appointment": "comment", "DocumentReference": "description"}
_WITHOUT_TEXT: Final = frozenset({"Coverage", None})


def note_of(item: Resource, start: str) -> str:
    """Return the note of a resource or identifier that starts with a text, or an empty string."""
    name, key = _element(item)
    texts = [note.get(key) for note in objects(item.get(name))] if key else item.get(name, "").split("\n")
    return next((str(text) for text in texts if str(text).startswith(start)), "")


def with_note(item: Resource, start: str, text: str) -> Resource:
    """Return a copy in which `text` replaces the note that begins with `start`. An empty text removes it."""
    (name, key), old = _element(item), note_of(item, start)
    if old == text:
        return item
    value: object
    if key:
        new = {"url": ORIGINAL_TEXT, key: text} if name == "extension" else {key: text}
        value = [note for note in objects(item.get(name)) if note.get(key) != old] + [new] * bool(text)
    else:
        lines = [line for line in item.get(name, "").split("\n") if not line.startswith(start)]
        value = "\n".join([*lines, text]).strip("\n")
    return {**item, name: value} if value else {other: item[other] for other in item if other != name}


def with_doubt(entry: Resource, reason: str, time: EventTime | None) -> Resource:
    """Return a chart entry with the reason why a message of this time puts it in doubt."""
    times = times_of(entry)
    if time is not None and not ((later := times.get(_DOUBT)) and time.is_before(later)):
        times.record(_DOUBT, time)
        entry = {**entry, "meta": {**entry.get("meta", {}), "source": times.source()}}
    return with_note(entry, CHECK, CHECK + reason)


def with_lasting_doubt(stored: Resource, merged: Resource, time: EventTime | None) -> Resource:
    """Return the next version of an entry with its stored note, unless the message is newer than that."""
    if not (note := note_of(stored, CHECK)):
        return merged
    raised = times_of(stored).get(_DOUBT)
    is_settled = time is None or raised is None or raised.is_before(time)
    return with_note(merged, CHECK, "" if is_settled else note)


def _element(item: Resource) -> tuple[str, str]:
    """Return the element that holds the notes, and the key of their text if it is a list."""
    type_ = item.get("resourceType")
    if type_ in _TEXTS:
        return _TEXTS[type_], ""
    return ("extension", "valueString") if type_ in _WITHOUT_TEXT else ("note", "text")
