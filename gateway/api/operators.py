"""`/v1/interventions`: what people did to tags at run time, and, over the socket of the state, doing it.

`GET` shows all that hold. `PUT …/DEVICE/TAG?do=substitute&value=21.5&why=…&for=8h` does something to a tag
(`substitute`, `block`, `inhibit`), `DELETE …/DEVICE/TAG` lets go; both answer what holds of the tag then.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Literal, Protocol, TypeAlias
from urllib.parse import unquote

import msgspec

from gateway.api.query import (
    duration_of,
    last_of_each,
    printable,
    signed_by,
)

PATH: Final = "/v1/interventions"
EVERY_TAG: Final = "*/*"
NAME_CHARACTERS_MAX: Final = 64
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


class InterventionList(msgspec.Struct, frozen=True, kw_only=True):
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

    def held(self) -> InterventionList:
        """All that hold."""
        ...

    def execute(
        self,
        request: OverrideRequest,
        *,
        done: Callable[[InterventionList], None],
        refused: Callable[[int, str], None],
    ) -> None:
        """Calls back once it is on disk and holds; or says why not."""
        ...


def override_request_of(method: bytes, path: str, query: str, *, who: str) -> OverrideRequest:
    """What a request asks for; `who` is the user it came from. Raises ValueError, for people."""
    tag = unquote(path.removeprefix(PATH).removeprefix("/"))
    fields = last_of_each(query)
    unknown = sorted(set(fields) - set(_KEYS))
    if unknown:
        raise ValueError(f"unknown parameter {unknown[0]!r}, expected {', '.join(_KEYS)}")
    if tag.count("/") != 1:
        raise ValueError(f"found the tag {tag!r}, expected device/tag")
    action = fields.get("do", "release" if method == b"DELETE" else "")
    if action not in {"substitute", "block", "inhibit"} and not (method == b"DELETE" and action == "release"):
        raise ValueError(f"do: found {action!r}, expected substitute, block or inhibit")
    if (action == "substitute") != ("value" in fields):
        raise ValueError("value: goes with do=substitute, and only with it")
    why = printable("why", fields.get("why", ""))
    claimed = printable("by", fields.get("by", ""), NAME_CHARACTERS_MAX)
    return OverrideRequest(
        action="release" if method == b"DELETE" else action,  # type: ignore[arg-type]  # one of them, see above
        tag=tag,
        by=signed_by(who, claimed),
        value=fields.get("value"),
        why=why,
        for_ns=duration_of("for", fields["for"]) if "for" in fields else None,
    )
