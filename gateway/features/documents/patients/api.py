"""`/v1/patients`: which devices measure whom, and what people at the bed say about it.

Only over the control socket: whoever may use it may know who the patients are.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Literal, Protocol
from urllib.parse import parse_qs

import msgspec

from gateway.api.answers import Pending, Response, refusal
from gateway.api.lists import not_allowed
from gateway.api.query import (
    signed_by,
)
from gateway.config.time_parsing import moment_ns

PATH: Final = "/v1/patients"
ACTIONS: Final = ("confirm", "release")
_KEYS: Final = ("do", "device", "number", "authority", "at", "by")


class DeviceView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One device that stands at a bed."""

    device: str
    bed: str
    patient: str = ""  # number of the patient whose values it measures; empty: nobody's
    authority: str = ""
    since: str = ""
    by: str = ""  # who said so
    in_bed: str = ""  # number of the patient who lies there, as admissions say it


class DeviceList(msgspec.Struct, frozen=True):
    """All of them."""

    devices: tuple[DeviceView, ...]


class PatientRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What somebody at the bed says."""

    action: Literal["confirm", "release"]
    device: str
    number: str = ""  # empty: of the patient who lies in the bed
    authority: str = ""
    at_ns: int  # since when
    by: str


class PatientSource(Protocol):
    """What answers come from."""

    def look(self, *, by: str, answer: Callable[[Response], None]) -> None:
        """Answer the list, once it is written down who looked."""
        ...

    def execute(self, request: PatientRequest, answer: Callable[[Response], None]) -> None:
        """Do it, and answer later."""
        ...


def answer_patients(
    source: PatientSource, now_ns: int, method: bytes, path: str, query: str, who: str
) -> Response | Pending:
    """The answer to a request for `PATH`. `who`: empty for who may only look, and may not look here."""
    if path != PATH:
        return refusal(404, f"nothing at {path}, expected {PATH}")
    if not who:
        return refusal(
            403, "patients are known only to who comes by the socket `control` in the state directory"
        )
    if method in {b"GET", b"HEAD"}:
        pending = Pending(is_brief=True)
        source.look(by=who, answer=pending.answer)
        return pending
    if method != b"PUT":
        return not_allowed(method)
    try:
        request = request_of(query, now_ns, who=who)
    except ValueError as error:
        return refusal(400, str(error))
    pending = Pending(is_brief=True)
    source.execute(request, pending.answer)
    return pending


def request_of(query: str, now_ns: int, *, who: str) -> PatientRequest:
    """Raises ValueError, for people."""
    found = parse_qs(query, keep_blank_values=True, max_num_fields=len(_KEYS))
    for key, texts in found.items():
        if key not in _KEYS or len(texts) > 1:
            raise ValueError(
                f"found {key} {len(texts)} times, expected each of {', '.join(_KEYS)} once at most"
            )
    fields = {key: texts[0].strip() for key, texts in found.items()}
    action = fields.get("do", "")
    if action not in ACTIONS:
        raise ValueError(f"do: found {action!r}, expected {' or '.join(ACTIONS)}")
    if not fields.get("device"):
        raise ValueError("device: found none, expected the name of a device")
    at_ns = moment_ns(fields["at"], now_ns) if fields.get("at") else now_ns
    if at_ns > now_ns:
        raise ValueError("at: found a time to come, expected one that has passed")
    claimed = fields.get("by", "")
    return PatientRequest(
        action="confirm" if action == "confirm" else "release",
        device=fields["device"],
        number=fields.get("number", ""),
        authority=fields.get("authority", ""),
        at_ns=at_ns,
        by=signed_by(who, claimed),
    )
