"""Views of messages that receivers rejected, and requests to resend or discard them."""

from __future__ import annotations

from typing import Literal

import msgspec


class RejectedTopicView(msgspec.Struct, frozen=True, kw_only=True):
    """The stored rejected messages of one topic, without their payloads."""

    uplink: str
    topic: str
    messages: int
    size_bytes: int
    since: str  # time of the first rejection
    reason: str  # reason for the last rejection
    is_resending: bool  # the receiver accepts the topic again


class RejectedList(msgspec.Struct, frozen=True, kw_only=True):
    """The topics that have rejected messages, as the response to `GET`."""

    topics: tuple[RejectedTopicView, ...]


class RejectedMessageView(msgspec.Struct, frozen=True, kw_only=True):
    """One stored message or row."""

    topic: str
    reason: str
    payload: str
    encoding: Literal["utf-8", "base64"]


class RejectedMessagePage(msgspec.Struct, frozen=True, kw_only=True):
    """Some stored messages of an uplink. `after` selects the next page, and is None after the last."""

    messages: tuple[RejectedMessageView, ...]
    after: int | None


class ShownTopic(msgspec.Struct, frozen=True, kw_only=True):
    """A topic as `RejectedTopicView` showed it to the operator."""

    topic: str
    messages: int
    since: str


class RejectedActionRequest(msgspec.Struct, frozen=True, kw_only=True):
    """An operator's request to resend or discard rejected messages, or to forget a host."""

    action: Literal["resend", "discard", "forget"]
    uplink: str
    topics: tuple[str, ...]  # empty means all topics
    to: str = ""  # another topic to resend to
    via: str = ""  # another uplink to resend through
    host: str = ""  # the host to forget
    by: str
    why: str = ""
    shown: tuple[ShownTopic, ...] = ()  # if given, later messages are neither discarded nor moved


class RejectedActionResult(msgspec.Struct, frozen=True, kw_only=True):
    """The numbers of topics and messages affected, as the response to `PUT`."""

    topics: int
    messages: int
