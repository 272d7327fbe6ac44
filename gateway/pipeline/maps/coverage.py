"""Which values of a document a map carries over, found by changing each value and translating again.

This needs no knowledge of the format or of how the map is written. A value is carried over if a change at
its end changes the output, so a text that is cut short or a time that loses its time of day is not.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum
from itertools import islice
from typing import Any, Final, NamedTuple

import msgspec

from gateway.config.mapfiles.documents import DocumentMap
from gateway.config.mapfiles.ignored import IgnoredFields
from gateway.core.documents.document import Document
from gateway.core.documents.document_values import FieldPathPattern, ListingKind, PopulatedValue, Step
from gateway.core.documents.patients import AssignedPatients
from gateway.core.errors import GatewayError
from gateway.pipeline.plan.documents import NO_SYSTEMS, document_translator
from gateway.pipeline.translate.documents.document_zone import SourceZone

_DERIVED_UUID: Final = re.compile(rb"[0-9a-f]{8}-[0-9a-f]{4}-5[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}")
_LAST_DIGIT_OF_TIME: Final = re.compile(r"\d{4}[-\dT:.]*(\d)(?:Z|[+-]\d\d:?\d\d)", re.ASCII)
_LAST_CHARACTER: Final = re.compile(r".*([^\W_])", re.DOTALL)
_OTHER_CODES_MAX: Final = 8  # alternative codes tried from each table that contains the value


class Outcome(Enum):
    """What a map does with a value."""

    CARRIED = "carried"
    IGNORED = "ignored"  # not carried, and listed in the map
    DROPPED = "dropped"  # not carried, and not listed


class ValueCoverage(NamedTuple):
    """The outcome for one value."""

    value: PopulatedValue
    outcome: Outcome
    why: str = ""  # the map's reason for ignoring it


class _IgnoredEntry:
    """One entry of `ignored`, compiled."""

    def __init__(self, entry: IgnoredFields) -> None:
        self.why: Final = entry.why
        self._patterns: Final = [FieldPathPattern(text) for text in entry.patterns()]
        self._when: Final = [(FieldPathPattern(pattern), texts) for pattern, texts in entry.when.items()]
        self._matched: Final[dict[tuple[Step, ...], bool]] = {}

    def matches(self, value: PopulatedValue, others: Sequence[PopulatedValue]) -> bool:
        steps = value.steps
        if steps not in self._matched:
            self._matched[steps] = any(pattern.matches(steps) for pattern in self._patterns)
        return self._matched[steps] and all(
            any(text in texts for text in _texts_at(pattern, value, others)) for pattern, texts in self._when
        )


def _texts_at(
    pattern: FieldPathPattern, value: PopulatedValue, others: Sequence[PopulatedValue]
) -> list[str]:
    """Return the texts that a condition compares. A field without values yields the empty string."""
    texts = [other.text for other in others if _is_in_scope(other, value) and pattern.matches(other.steps)]
    return texts if texts or not others else [""]  # without `others`, nothing is known to be empty


def _is_in_scope(other: PopulatedValue, value: PopulatedValue) -> bool:
    """Return whether a condition on `value` may inspect `other`.

    A condition on the value's own segment type applies only to the value's own segment.
    """
    return other.steps[0] == value.steps[0] or other.steps[0].name != value.steps[0].name


class MapCoverage:
    """Checks documents against one map."""

    def __init__(
        self,
        document_map: DocumentMap,
        *,
        zone: SourceZone | None = None,
        systems: Mapping[str, str] = NO_SYSTEMS,
        patients: AssignedPatients | None = None,
    ) -> None:
        """`zone` is the source's time zone, by default UTC. Raises `GatewayError`."""
        self.translator: Final = document_translator(
            document_map, gateway="gw1", site="site", systems=systems, patients=patients
        )
        kind: object = self.translator.kind
        if not isinstance(kind, ListingKind):
            raise GatewayError(
                f"{document_map.path.stem}: cannot list the values of documents of "
                f"type {document_map.read.type}"
            )
        self._kind: Final = kind
        self._zone: Final = zone or SourceZone("UTC")
        self._ignored: Final = [_IgnoredEntry(entry) for entry in document_map.shared.ignored]
        spec = self.translator.spec
        self._code_lists: Final = [
            *map(list, spec.tables.values()),
            *([code for code, _ in field.values] for field in spec.fields),
        ]

    def values(self, data: bytes) -> list[PopulatedValue]:
        """Return the populated values of a document. Raises ValueError if it cannot be read."""
        return list(self._kind.values(data))

    def reason(self, value: PopulatedValue, others: Sequence[PopulatedValue] = ()) -> str | None:
        """Return why the map ignores a value, or None. Entries with `when` need the document's `others`."""
        return next((entry.why for entry in self._ignored if entry.matches(value, others)), None)

    def check(self, data: bytes, values: Iterable[PopulatedValue] | None = None) -> list[ValueCoverage]:
        """Return the outcome for some values of a document, by default for all.

        Raises ValueError with the reason if the map rejects the document.
        """
        document = Document.of(self.translator.spec.type, data)
        original = self._output(document, data)
        everything = self.values(data)
        findings = []
        for value in everything if values is None else values:
            if self._is_carried(value, document, original):
                findings.append(ValueCoverage(value, Outcome.CARRIED))
            elif (reason := self.reason(value, everything)) is not None:
                findings.append(ValueCoverage(value, Outcome.IGNORED, reason))
            else:
                findings.append(ValueCoverage(value, Outcome.DROPPED))
        return findings

    def _is_carried(self, value: PopulatedValue, document: Document, original: Any) -> bool:
        """Return whether changing a value changes the output.

        A value for which every change is rejected also counts.
        """
        changes = self._outputs(value, _changes(value.text), document)
        tried = list(islice(changes, 1))
        if tried == [None]:  # the change made the value invalid, such as 31 April
            tried += changes
        if any(output not in (None, original) for output in tried):
            return True
        tried += self._outputs(value, self._other_codes(value.text), document)
        is_refused = bool(tried) and all(output is None for output in tried)
        return is_refused or any(output not in (None, original) for output in tried)

    def _outputs(self, value: PopulatedValue, texts: Iterable[str], document: Document) -> Iterator[Any]:
        """Yield the output with each text in place of the value, or None if the map rejects it."""
        for text in texts:
            try:
                changed = value.replaced(text)
            except ValueError:  # the format does not allow this text here
                continue
            try:
                yield self._output(document, changed)
            except ValueError:
                yield None

    def _other_codes(self, text: str) -> list[str]:
        """Return other codes from the map's tables to try.

        An unknown code can give the same output as a known one, if that is the map's default.
        """
        lists = (codes for codes in self._code_lists if text in codes)
        return list(
            dict.fromkeys(code for codes in lists for code in codes[:_OTHER_CODES_MAX] if code != text)
        )

    def _output(self, document: Document, data: bytes) -> list[tuple[bytes, bytes]]:
        """Translate `data`. Derived UUIDs are removed: a value that only goes into a hash is not carried."""
        written = self.translator.forward(msgspec.structs.replace(document, data=data), self._zone)
        return [
            (
                topic,
                _DERIVED_UUID.sub(lambda found: found[0] if found[0] in data else b"", output.data or b""),
            )
            for topic, output in written
        ]


def _changes(text: str) -> Iterator[str]:
    """Yield texts of the same form that differ at the end; for a time, in the last digit before its zone."""
    if text in {"true", "false"}:
        yield "false" if text == "true" else "true"
        return
    match = _LAST_DIGIT_OF_TIME.fullmatch(text) or _LAST_CHARACTER.match(text)
    if match is None:
        yield f"{text}x"
        return
    last = match[1]
    others = "1203" if last.isdigit() else "QA" if last.isupper() else "gw"
    for other in others.replace(last, ""):
        yield text[: match.start(1)] + other + text[match.end(1) :]
