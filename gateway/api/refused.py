"""`/v1/uplinks/refused`: list the messages that receivers refuse; resend or discard them.

`GET` lists their topics. `PUT …?do=resend|discard&uplink=NAME&topic=…` is served by the control socket only.
"""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from gateway.api.query import parameters, printable_of, signed_by

PATH: Final = "/v1/uplinks/refused"
_KEYS: Final = ("do", "uplink", "topic", "to", "via", "why", "by")


class RefusedTopicView(msgspec.Struct, frozen=True, kw_only=True):
    """The stored messages of one topic. Payloads are never shown."""

    uplink: str
    topic: str
    messages: int
    size_bytes: int
    since: str  # the first refusal
    reason: str  # of the last refusal
    is_resending: bool  # the receiver accepts the topic again


class RefusedList(msgspec.Struct, frozen=True, kw_only=True):
    """The response to `GET`."""

    topics: tuple[RefusedTopicView, ...]


class RefusedRequest(msgspec.Struct, frozen=True, kw_only=True):
    """An operator's request."""

    action: Literal["resend", "discard"]
    uplink: str
    topics: tuple[str, ...]  # none: all
    to: str = ""  # another topic to resend to
    via: str = ""  # another uplink to resend through
    by: str
    why: str = ""


class RefusedDone(msgspec.Struct, frozen=True, kw_only=True):
    """The response to `PUT`."""

    topics: int
    messages: int


def parse_request(query: str, *, who: str) -> RefusedRequest:
    """Parse the query of a `PUT` by the user `who`. Raises `ValueError`."""
    fields = parameters(query, _KEYS, repeated=("topic",))
    action, to = printable_of(fields, "do"), printable_of(fields, "to")
    topics = tuple(dict.fromkeys(fields.get("topic", ())))
    if action not in {"resend", "discard"}:
        raise ValueError(f"do: found {action!r}, expected resend or discard")
    if to and (action != "resend" or len(topics) != 1 or to in topics):
        raise ValueError("to: expected it only with resend and exactly one other topic")
    if "+" in to or "#" in to:
        raise ValueError(f"to: found {to!r}, expected a topic without wildcards")
    via = printable_of(fields, "via")
    if via and (action != "resend" or via == printable_of(fields, "uplink")):
        raise ValueError("via: expected it only with resend and another uplink")
    return RefusedRequest(
        action="resend" if action == "resend" else "discard",
        uplink=printable_of(fields, "uplink"),
        topics=topics,
        to=to,
        via=via,
        by=signed_by(who, printable_of(fields, "by")),
        why=printable_of(fields, "why"),
    )
