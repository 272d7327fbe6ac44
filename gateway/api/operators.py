"""`/v1/interventions`: what people did to tags at run time, and, over the socket of the state, doing it.

`GET` shows all that hold. `PUT …/DEVICE/TAG?do=substitute&value=21.5&why=…&for=8h` does something to a tag
(`substitute`, `block`, `inhibit`), `DELETE …/DEVICE/TAG` lets go; both answer what holds of the tag then.
"""

from __future__ import annotations

from typing import Final
from urllib.parse import unquote

from gateway.api.query import (
    duration_of,
    last_of_each,
    printable,
    signed_by,
)
from gateway.pipeline.views.interventions import (
    OverrideRequest,
)

PATH: Final = "/v1/interventions"
NAME_CHARACTERS_MAX: Final = 64
_KEYS: Final = ("do", "value", "why", "for", "by")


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
