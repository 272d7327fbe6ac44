"""Answers modalities that ask what is to be done (PS3.4, annex K)."""

from __future__ import annotations

import warnings
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from pydicom import config
from pydicom.charset import convert_encodings, decode_bytes, encode_string, python_encoding
from pydicom.dataset import Dataset
from pydicom.filebase import DicomBytesIO
from pydicom.filewriter import write_dataset
from pydicom.uid import UID
from pynetdicom import evt

from drivers.dicom.child.callers import caller_of
from drivers.dicom.child.channel import Channel
from drivers.dicom.rights import Rights
from drivers.dicom.wire.terms import CANCELLED, NOT_AUTHORISED, PENDING
from drivers.dicom.worklist.attributes import ATTRIBUTES, STATE, STEP_ATTRIBUTES, Form
from drivers.dicom.worklist.match import is_match
from drivers.dicom.worklist.store import ENDED, Worklist
from gateway.core.poison import PoisonInput, isolated

UNABLE_TO_PROCESS: Final = 0xC000  # PS3.4, K.4.1.1.4
STEPS: Final = "ScheduledProcedureStepSequence"
STATION: Final = "ScheduledStationAETitle"
UNICODE: Final = "ISO_IR 192"
WILDCARDS: Final = frozenset("*?")
ASCII_SETS: Final = ("", "ISO_IR 6", "ISO 2022 IR 6")
IN_STEP: Final = (*STEP_ATTRIBUTES, "ScheduledProcedureStepStartTime", STATE)
CODES: Final = {name for name, one in {**ATTRIBUTES, **STEP_ATTRIBUTES}.items() if one.form is Form.CODE}


class WorklistSearch:
    """C-FIND for those who may."""

    def __init__(self, worklist: Worklist, rights: Rights, channel: Channel) -> None:
        config.settings.reading_validation_mode = config.settings.writing_validation_mode = config.IGNORE
        self._worklist: Final = worklist
        self._rights: Final = rights
        self._channel: Final = channel

    def find(self, event: evt.Event) -> Iterator[tuple[int, Dataset | None]]:
        """Answer one request."""
        if not self._rights.may_work(caller_of(event)):
            yield NOT_AUTHORISED, None
            return
        asked = event.identifier
        items = asked.get(STEPS) or [Dataset()]
        keys, step_keys = _keys(asked, ATTRIBUTES), _keys(items[0], IN_STEP)
        station = step_keys.get(STATION, "")
        self._channel.tell({"tell": "search", "by": str(caller_of(event)), "places": [*keys, *step_keys]})
        has_answered, skipped, failure = False, 0, ""
        for entry in self._worklist.entries():
            if event.is_cancelled:
                yield CANCELLED, None
                return
            if entry[STATE] in ENDED and not step_keys.get(STATE):
                continue
            wanted = {**keys, **step_keys}
            if not entry.get(STATION):  # any station may do it: who asks for its own gets it back
                entry[STATION] = "" if WILDCARDS.intersection(station) else station
                wanted.pop(STATION, None)
            try:
                with isolated():
                    if not all(is_match(name, text, entry.get(name, "")) for name, text in wanted.items()):
                        continue
                    answer = _answer(asked, items[0], entry)
                    _check_encoding(answer, event.context.transfer_syntax)
            except PoisonInput as error:
                skipped, failure = skipped + 1, str(error)
                continue
            has_answered = True
            yield PENDING, answer
        # A count of 0 clears the warning about this caller's previous query.
        self._channel.tell(
            {"tell": "skipped", "by": str(caller_of(event)), "count": skipped, "reason": failure}
        )
        if skipped and not has_answered:  # success would claim that nothing matches
            yield UNABLE_TO_PROCESS, None


def _check_encoding(answer: Dataset, syntax: UID) -> None:
    """Raise if `answer` cannot be encoded. The library would end the whole query at that point."""
    out = DicomBytesIO()
    out.is_implicit_VR, out.is_little_endian = syntax.is_implicit_VR, syntax.is_little_endian
    write_dataset(out, answer)


def _keys(asked: Dataset, names: Any) -> dict[str, str]:
    """What the request names, by keyword."""
    found = {name: asked[name].value for name in names if name in asked and name not in CODES}
    return {name: _text(value) for name, value in found.items() if value}


def _text(value: Any) -> str:
    return "\\".join(map(str, value)) if hasattr(value, "append") else str(value)


def _answer(asked: Dataset, item: Dataset, entry: Mapping[str, Any]) -> Dataset:
    """The attributes that were asked for; those that nobody knows are empty."""
    answer = _filled(asked, entry)
    if STEPS in asked:
        step = _filled(item, entry)
        if not len(item):  # all of them
            for name in IN_STEP:
                _set(step, name, entry.get(name, ""))
        setattr(answer, STEPS, [step])
    texts = [_text(element.value) for element in answer.iterall() if element.VR != "SQ"]
    answer.SpecificCharacterSet = _character_set(asked.get("SpecificCharacterSet"), texts)
    return answer


def _filled(asked: Dataset, entry: Mapping[str, Any]) -> Dataset:
    answer = Dataset()
    for element in asked:
        if element.keyword in entry:
            _set(answer, element.keyword, entry[element.keyword])
        elif element.tag.element and element.keyword != "SpecificCharacterSet":  # no length of a group
            answer.add_new(element.tag, element.VR, [] if element.VR == "SQ" else None)
    return answer


def _set(answer: Dataset, name: str, value: Any) -> None:
    if name not in CODES:
        setattr(answer, name, value)
        return
    codes = []
    for one in value or ():
        code = Dataset()
        code.CodeValue, code.CodingSchemeDesignator, code.CodeMeaning = one
        codes.append(code)
    setattr(answer, name, codes)


def _character_set(asked: Any, texts: Sequence[str]) -> Any:
    """That of the request if it has every character, else Unicode: nothing becomes a question mark."""
    others = [text for text in texts if not text.isascii()]
    names = [str(one) for one in asked] if hasattr(asked, "append") else [str(asked or "")]
    if not python_encoding.keys() >= {*names}:
        return UNICODE
    if others and names[0] in ASCII_SETS and any("\x80" <= one <= "\xff" for one in "".join(others)):
        return UNICODE  # the library would write them in Latin-1
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        try:
            encodings = convert_encodings(names)
            is_whole = all(
                decode_bytes(encode_string(one, encodings), encodings, set()) == one for one in others
            )
        except (LookupError, UnicodeError, ValueError):
            return UNICODE
    return (asked or None) if is_whole else UNICODE
