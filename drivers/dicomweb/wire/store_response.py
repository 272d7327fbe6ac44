"""The Store Instances Response Module, in JSON and XML (PS3.18, annex I; PS3.19, A.1)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from html import escape
from typing import Any, Final, NamedTuple, TypeAlias

import msgspec

PROCESSING_FAILURE: Final = 0x0110
CLASS_NOT_SUPPORTED: Final = 0x0122
OUT_OF_RESOURCES: Final = 0xA700
DOES_NOT_MATCH: Final = 0xA900
CANNOT_UNDERSTAND: Final = 0xC000
_REASONS: Final = {
    PROCESSING_FAILURE: "processing failure",
    0x0111: "duplicate SOP instance",
    CLASS_NOT_SUPPORTED: "SOP class not supported",
    0x0124: "not authorised",
    0x0213: "resource limitation",
    OUT_OF_RESOURCES: "out of resources",
    DOES_NOT_MATCH: "data set does not match its class or the request",
    CANNOT_UNDERSTAND: "cannot understand",
    0xC122: "transfer syntax not supported",
}
_CLASS, _INSTANCE, _URL, _REASON = "00081150", "00081155", "00081190", "00081197"
_FAILED, _REFERENCED, _OTHER_FAILURES = "00081198", "00081199", "0008119A"
_XML_TOKEN: Final = re.compile(
    rb"""\btag=["']([0-9A-Fa-f]{8})["']|<(?:\w{1,32}:)?(Item)\b"""
    rb"|<(?:\w{1,32}:)?Value\b[^<>]{0,64}>\s{0,64}([\w.-]{1,128})"
)
_Attributes: TypeAlias = dict[str, dict[str, Any]]


class Outcome(NamedTuple):
    """The result for one part of a request. `failure` is 0 if it is stored."""

    sop_class: str = ""
    instance: str = ""
    failure: int = 0
    url: str = ""


class Summary(NamedTuple):
    """The UIDs of the stored instances in a response, the number of failed items, and the first reason."""

    stored: tuple[str, ...]
    failed: int
    reason: int | None


def describe_failure(reason: int | None) -> str:
    """Describe a failure reason, such as `failure reason C122: transfer syntax not supported`."""
    if reason is None:
        return "no failure reason given"
    text = _REASONS.get(reason) or _REASONS.get(reason & 0xFF00) or _REASONS.get(reason & 0xF000)
    return f"failure reason {reason:04X}" + (f": {text}" if text else "")


def encode_json(outcomes: Sequence[Outcome]) -> bytes:
    """Return the response in the JSON model."""
    return msgspec.json.encode(_module(outcomes))


def encode_xml(outcomes: Sequence[Outcome]) -> bytes:
    """Return the response in the native XML model."""
    namespace = "http://dicom.nema.org/PS3.19/models/NativeDICOM"
    root = f'<NativeDicomModel xmlns="{namespace}">{_xml(_module(outcomes))}</NativeDicomModel>'
    return f'<?xml version="1.0" encoding="UTF-8"?>\n{root}'.encode()


def summarise(body: bytes) -> Summary | None:
    """Read a response in either model. Return None if it is neither."""
    body = body.removeprefix(b"\xef\xbb\xbf").lstrip()
    if body.startswith(b"<"):
        return _summarise_xml(body) if b"NativeDicomModel" in body else None
    try:
        module = msgspec.json.decode(body)
    except (ValueError, RecursionError):
        return None
    module = module[0] if isinstance(module, list) and len(module) == 1 else module
    if not isinstance(module, dict):
        return None
    stored = (
        str(uid).strip("\0 ") for item in _values(module, _REFERENCED) for uid in _values(item, _INSTANCE)
    )
    failed = [*_values(module, _FAILED), *_values(module, _OTHER_FAILURES)]
    reasons = (str(value) for item in (*failed, module) for value in _values(item, _REASON))
    reason = next((int(text) for text in reasons if re.fullmatch(r"[0-9]{1,5}", text)), None)
    return Summary(tuple(stored), sum(map(bool, failed)), reason)


def _values(item: object, tag: str) -> list[object]:
    attribute = item.get(tag, item.get(tag.lower())) if isinstance(item, dict) else None
    values = attribute.get("Value") if isinstance(attribute, dict) else None
    return values if isinstance(values, list) else []


def _summarise_xml(body: bytes) -> Summary:
    """Read items by the tag that precedes them. This needs no parser, and so expands no entities."""
    stored, failed, reason, tag, sequence = [], 0, None, "", ""
    for new_tag, item, value in _XML_TOKEN.findall(body):
        tag = new_tag.decode().upper() or tag
        sequence = tag if tag in {_REFERENCED, _FAILED, _OTHER_FAILURES} else sequence
        if value and (sequence, tag) == (_REFERENCED, _INSTANCE):
            stored.append(value.decode())
        failed += bool(item) and tag in {_FAILED, _OTHER_FAILURES}
        if value.isdigit() and len(value) <= 5 and tag == _REASON and reason is None:
            reason = int(value)
    return Summary(tuple(stored), failed, reason)


def _module(outcomes: Sequence[Outcome]) -> _Attributes:
    items: dict[str, list[_Attributes]] = {_FAILED: [], _REFERENCED: [], _OTHER_FAILURES: []}
    for sop_class, instance, failure, url in outcomes:
        values = (
            (_CLASS, "UI", sop_class),
            (_INSTANCE, "UI", instance),
            (_URL, "UR", url),
            (_REASON, "US", failure),
        )
        sequence = _REFERENCED if not failure else _FAILED if instance else _OTHER_FAILURES
        items[sequence].append({tag: {"vr": vr, "Value": [value]} for tag, vr, value in values if value})
    return {_URL: {"vr": "UR"}} | {tag: {"vr": "SQ", "Value": found} for tag, found in items.items() if found}


def _xml(attributes: _Attributes) -> str:
    parts = []
    for tag, attribute in attributes.items():
        name, encode = ("Item", _xml) if attribute["vr"] == "SQ" else ("Value", _xml_text)
        values = enumerate(attribute.get("Value", ()), 1)
        content = "".join(f'<{name} number="{number}">{encode(value)}</{name}>' for number, value in values)
        parts.append(f'<DicomAttribute tag="{tag}" vr="{attribute["vr"]}">{content}</DicomAttribute>')
    return "".join(parts)


def _xml_text(value: Any) -> str:
    return escape(str(value))
