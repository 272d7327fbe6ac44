"""`/v1/interventions`: what people did to tags at run time, and, over the socket of the state, doing it.

`GET` shows all that hold. `PUT …/DEVICE/TAG?do=substitute&value=21.5&why=…&for=8h` does something to a tag
(`substitute`, `block`, `inhibit`), `DELETE …/DEVICE/TAG` lets go; both answer what holds of the tag then.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Literal, Protocol, TypeAlias
from urllib.parse import parse_qs, unquote

import msgspec
from pydantic_core import PydanticCustomError

from gateway.config.values import duration_ns

PATH: Final = "/v1/interventions"
EVERY_TAG: Final = "*/*"
NAME_CHARACTERS_MAX: Final = 64
WHY_CHARACTERS_MAX: Final = 200
OverrideAction: TypeAlias = Literal["substitute", "block", "inhibit", "release"]
_KEYS: Final = ("do", "value", "why", "for", "by")


class InterventionView(msgspec.Struct, frozen=True, kw_only=True):
    """One thing that somebody did to one tag."""

    tag: str
    kind: str  # substituted, out-of-service, inhibited
    value: bool | int | float | str | None = None
    by: str
    why: str = ""
    since: str
    until: str | None = None  # when it ends by itself
    is_known: bool = True  # whether the configuration has the tag now

    def said(self) -> str:
        """One line for people."""
        value = "" if self.value is None else f" as {self.value}"
        until = "" if self.until is None else f" until {self.until}"
        why = f": {self.why}" if self.why else ""
        gone = "" if self.is_known else " (the configuration has no such tag now)"
        return f"{self.tag} {self.kind}{value} by {self.by} since {self.since}{until}{why}{gone}"


class Held(msgspec.Struct, frozen=True, kw_only=True):
    """The answer: all that hold, or those of one tag."""

    interventions: tuple[InterventionView, ...]


class OverrideRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What somebody wants done to a tag."""

    action: OverrideAction
    tag: str
    by: str
    value: str | None = None
    why: str = ""
    for_ns: int | None = None


class OperatorSource(Protocol):
    """Who carries it out."""

    def held(self) -> Held:
        """All that hold."""
        ...

    def execute(
        self, request: OverrideRequest, *, done: Callable[[Held], None], refused: Callable[[int, str], None]
    ) -> None:
        """Calls back once it is on disk and holds; or says why not."""
        ...


class InvalidOverride(ValueError):
    """What is asked for cannot be understood."""


def override_request_of(method: bytes, path: str, query: str, *, who: str) -> OverrideRequest:
    """What a request asks for; `who` is the user it came from. Raises `InvalidOverride`."""
    tag = unquote(path.removeprefix(PATH).removeprefix("/"))
    fields = {name: texts[-1] for name, texts in parse_qs(query, keep_blank_values=True).items()}
    unknown = sorted(set(fields) - set(_KEYS))
    if unknown:
        raise InvalidOverride(f"unknown parameter {unknown[0]!r}, expected {', '.join(_KEYS)}")
    if tag.count("/") != 1:
        raise InvalidOverride(f"found the tag {tag!r}, expected device/tag")
    action = fields.get("do", "release" if method == b"DELETE" else "")
    if action not in {"substitute", "block", "inhibit"} and not (method == b"DELETE" and action == "release"):
        raise InvalidOverride(f"do: found {action!r}, expected substitute, block or inhibit")
    if (action == "substitute") != ("value" in fields):
        raise InvalidOverride("value: goes with do=substitute, and only with it")
    why, claimed = _text(fields, "why", WHY_CHARACTERS_MAX), _text(fields, "by", NAME_CHARACTERS_MAX)
    return OverrideRequest(
        action="release" if method == b"DELETE" else action,  # type: ignore[arg-type]  # one of them, see above
        tag=tag,
        by=who if claimed in {"", who} else f"{claimed} ({who})",
        value=fields.get("value"),
        why=why,
        for_ns=_duration(fields.get("for")),
    )


def _text(fields: dict[str, str], name: str, most: int) -> str:
    text = fields.get(name, "").strip()
    if len(text) > most or not text.isprintable():
        raise InvalidOverride(f"{name}: found {len(text)} characters, expected {most} at most, all printable")
    return text


def _duration(text: str | None) -> int | None:
    if text is None:
        return None
    try:
        return duration_ns(text)
    except PydanticCustomError as error:
        raise InvalidOverride(f"for: {error.message()}") from None
