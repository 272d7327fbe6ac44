"""Test cases for a site: device data and the expected messages, or an incoming message and the expected
writes.

Cases for document edits are in `edit_cases.py`.

All are stored in `cases/*.yaml` next to the configuration. A running gateway does not read them.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec
from pydantic import Field, PlainValidator

from gateway.config.faults import Collector, validate
from gateway.config.mapfiles.edit_cases import EDIT_CASE_KEYS, EditCase
from gateway.config.mapfiles.maps import (
    Expected,
    Frame,
    RawData,
    expected_value,
    parse_raw_data,
    read_sections,
)
from gateway.config.model import Model, Name
from gateway.config.parsing.denials import checked_glob
from gateway.config.parsing.scalars import format_value
from gateway.config.parsing.tree import FilePosition, is_null, to_python
from gateway.config.parsing.tree import Sequence as List
from gateway.config.values import fault
from gateway.core.errors import ConfigError, Problem

DIRECTORY: Final = "cases"
"""Directory of a site's test cases, next to its gateway.yaml."""

Scan = dict[str, Expected | dict[str | int, RawData]]
"""Input of one scan: `device/tag` → value from the driver, or device → address → raw data."""


class CaseMessage(Model):
    """A message with a topic and a payload."""

    topic: str = Field(min_length=1, description="The message's topic.")
    payload: Any = Field(
        description="The payload as literal text, or its decoded content: an object, a list, a number …"
    )


def _scan(value: object) -> Scan:
    if not isinstance(value, dict) or not value:
        raise fault(format_value(value), "device/tag: VALUE, or a device with its raw data: {address: bytes}")
    scan: Scan = {}
    for key, entry in value.items():
        if not isinstance(key, str):
            raise fault(format_value(key), "a device, or device/tag")
        if "/" in key:
            scan[key] = expected_value(entry)
        elif isinstance(entry, dict) and entry:
            scan[key] = {address: parse_raw_data(data) for address, data in entry.items()}
        else:
            raise fault(f"{key}: {format_value(entry)}", f"{key}: {{address: bytes}}, or {key}/TAG: VALUE")
    return scan


def _scans(value: object) -> list[Scan]:
    return [_scan(item) for item in value] if isinstance(value, list) else [_scan(value)]


def parse_messages(value: object) -> list[CaseMessage]:
    """Parse messages from a mapping of topic → payload, or from a list."""
    if isinstance(value, dict):
        return [CaseMessage(topic=str(topic), payload=payload) for topic, payload in value.items()]
    if isinstance(value, list):
        return [CaseMessage.model_validate(item) for item in value]
    raise fault(format_value(value), "topic: PAYLOAD, or a list of {topic, payload}")


class SiteCase(Model):
    """A test case for a site's configuration."""

    name: str = Field(min_length=1, max_length=256, description="Name that describes what the case tests.")
    uplink: Name | None = Field(
        None, description="Check only the messages of this uplink. Default: all uplinks."
    )
    given: Annotated[Any, PlainValidator(_scans)] = Field(
        default_factory=list, description="The data read in one scan, or a list of scans, one per second."
    )
    expect: Annotated[Any, PlainValidator(parse_messages)] = Field(
        None, description="All messages that the last scan must produce: topic → payload."
    )
    message: CaseMessage | None = Field(None, description="An incoming message, instead of `given`.")
    written: dict[str, int | float | str | bool] = Field(
        default_factory=dict,
        description="`device/tag` → the value that its driver must be asked to write, by the message or by "
        "bridges from the data read.",
    )
    sent: list[Frame] = Field(
        default_factory=list, description="The expected requests that execute the command, without framing."
    )
    refused: str | None = Field(
        None, min_length=1, description="Text that the reason for rejecting the message must contain."
    )

    def problems(self) -> Iterable[Problem]:
        if bool(self.given) == (self.message is not None):
            problem = "both given and message" if self.given else "neither given nor message"
            yield Problem(("name",), problem, "exactly one of them")
        elif self.given and self.expect is None and not self.written:
            expected = "expect: the messages ({} for none); or written: the values that bridges write"
            yield Problem(("given",), "given without expect or written", expected)
        elif self.given and (self.sent or self.refused):
            yield Problem(("name",), "sent or refused without message", "message: {topic, payload}")
        elif self.message is not None and self.expect is not None:
            yield Problem(("expect",), "expect with message", "written, sent or refused")
        elif self.message is not None and bool(self.written or self.sent) == (self.refused is not None):
            yield Problem(
                ("message",),
                "a message with a missing or conflicting expected result",
                "either written or sent, or refused: the reason",
            )


class CaseFile(msgspec.Struct, frozen=True):
    """A parsed file of test cases."""

    path: Path
    cases: tuple[tuple[SiteCase | EditCase, FilePosition], ...]


def case_files(directory: Path) -> list[Path]:
    """Return the test case files of the site in `directory`, sorted by name."""
    return checked_glob(directory / DIRECTORY, "*.yaml", ConfigError)


def load_cases(path: Path) -> CaseFile:
    """Load the test cases from a file. Raise `ConfigError` listing all errors if it is invalid."""
    errors = Collector()
    cases = tuple(_read(path, errors))
    if errors:
        raise ConfigError("\n".join(errors.errors()))
    return CaseFile(path, cases)


def _read(path: Path, errors: Collector) -> Iterable[tuple[SiteCase | EditCase, FilePosition]]:
    node = read_sections(path, ("cases",), errors, what="a test case file")
    if node is None:
        return
    cases = node.items.get("cases")
    if not isinstance(cases, List):
        position = node.place if cases is None else cases.place
        errors.add((position, "no list of cases", "cases: [{name: …}, …]"))
        return
    for item in cases.items:
        if is_null(item):
            errors.add((item.place, "nothing", "a case (- name: …)"))
            continue
        data = to_python(item)
        is_edit = isinstance(data, dict) and not data.keys().isdisjoint(EDIT_CASE_KEYS)
        case, case_errors = validate(EditCase if is_edit else SiteCase, item, data, item.place)
        for error in case_errors:
            errors.add(error)
        if case is not None and not case_errors:
            yield case, item.place
