"""Messages that receivers refuse: how they are listed, and requests to resend or discard them."""

from __future__ import annotations

from typing import Literal

import msgspec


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
