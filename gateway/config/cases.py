"""Cases of a site: what devices have and the messages it makes, or a message and what a device is given.

They stand in `cases/*.yaml` beside the configuration; a running gateway does not read them.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec
from pydantic import Field, PlainValidator

from gateway.config.faults import Collector, validate
from gateway.config.maps import Expected, Frame, Given, expected_value, given_data, read_sections
from gateway.config.model import Model, Name
from gateway.config.scalars import shown
from gateway.config.tree import FilePosition, is_null, plain
from gateway.config.tree import Sequence as List
from gateway.config.values import fault
from gateway.core.errors import ConfigError, Problem

DIRECTORY: Final = "cases"
"""Of a site, beside its gateway.yaml."""

Scan = dict[str, Expected | dict[str | int, Given]]
"""`device/tag` → what its driver gives, or device → address → what it has there."""


class MessageOf(Model):
    """A message: of a topic, with a payload."""

    topic: str = Field(min_length=1, description="Its topic.")
    payload: Any = Field(description="A text as it is sent, or what it says: an object, a list, a number …")


def _scan(value: object) -> Scan:
    if not isinstance(value, dict) or not value:
        raise fault(shown(value), "device/tag: VALUE, or a device with what it has: {address: bytes}")
    found: Scan = {}
    for key, one in value.items():
        if not isinstance(key, str):
            raise fault(shown(key), "a device, or device/tag")
        if "/" in key:
            found[key] = expected_value(one)
        elif isinstance(one, dict) and one:
            found[key] = {address: given_data(data) for address, data in one.items()}
        else:
            raise fault(f"{key}: {shown(one)}", f"{key}: {{address: bytes}}, or {key}/TAG: VALUE")
    return found


def _scans(value: object) -> list[Scan]:
    return [_scan(one) for one in value] if isinstance(value, list) else [_scan(value)]


def messages_of(value: object) -> list[MessageOf]:
    """Messages as people write them: topic → payload, or a list."""
    if isinstance(value, dict):
        return [MessageOf(topic=str(topic), payload=payload) for topic, payload in value.items()]
    if isinstance(value, list):
        return [MessageOf.model_validate(one) for one in value]
    raise fault(shown(value), "topic: PAYLOAD, or a list of {topic, payload}")


class SiteCase(Model):
    """What a configuration does, by example."""

    name: str = Field(min_length=1, max_length=256, description="What the case shows.")
    uplink: Name | None = Field(None, description="Only messages of this uplink count. Default: of all.")
    given: Annotated[Any, PlainValidator(_scans)] = Field(
        default_factory=list, description="What is read, or a list of that: what is read second by second."
    )
    expect: Annotated[Any, PlainValidator(messages_of)] = Field(
        None, description="Every message that the last of it makes: topic → payload."
    )
    message: MessageOf | None = Field(None, description="A message that comes in, instead of `given`.")
    written: dict[str, int | float | str | bool] = Field(
        default_factory=dict,
        description="`device/tag` → the value that its driver is given: by the message, or by bridges from "
        "what is read.",
    )
    sent: list[Frame] = Field(
        default_factory=list, description="The requests that carry the command out, without framing."
    )
    refused: str | None = Field(None, min_length=1, description="Words in the reason for refusing it.")

    def problems(self) -> Iterable[Problem]:
        if bool(self.given) == (self.message is not None):
            found = "given and message" if self.given else "neither given nor message"
            yield Problem(("name",), found, "one of them")
        elif self.given and self.expect is None and not self.written:
            expected = "expect: the messages, {} for none; or written: what bridges write"
            yield Problem(("given",), "given alone", expected)
        elif self.given and (self.sent or self.refused):
            yield Problem(("name",), "sent or refused without message", "message: {topic, payload}")
        elif self.message is not None and self.expect is not None:
            yield Problem(("expect",), "expect with message", "written, sent or refused")
        elif self.message is not None and bool(self.written or self.sent) == (self.refused is not None):
            yield Problem(("message",), "a message", "written or sent, or refused: the reason")


class CaseFile(msgspec.Struct, frozen=True):
    """One file of cases, read."""

    path: Path
    cases: tuple[tuple[SiteCase, FilePosition], ...]


def case_files(directory: Path) -> list[Path]:
    """Of the site in a directory, by name."""
    return sorted((directory / DIRECTORY).glob("*.yaml"))


def load_cases(path: Path) -> CaseFile:
    """The cases in a file. Raises `ConfigError` with every fault."""
    faults = Collector()
    cases = tuple(_read(path, faults))
    if faults:
        raise ConfigError("\n".join(faults.errors()))
    return CaseFile(path, cases)


def _read(path: Path, faults: Collector) -> Iterable[tuple[SiteCase, FilePosition]]:
    node = read_sections(path, ("cases",), faults, what="a file of cases")
    if node is None:
        return
    cases = node.items.get("cases")
    if not isinstance(cases, List):
        place = node.place if cases is None else cases.place
        faults.add((place, "no list of cases", "cases: [{name: …}, …]"))
        return
    for item in cases.items:
        if is_null(item):
            faults.add((item.place, "nothing", "a case (- name: …)"))
            continue
        case, found = validate(SiteCase, item, plain(item), item.place)
        for one in found:
            faults.add(one)
        if case is not None and not found:
            yield case, item.place
