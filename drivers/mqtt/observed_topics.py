"""The topics that `probe` and "Find tags" have seen, and the fields of their recent messages."""

from __future__ import annotations

import re
from typing import Any, Final, NamedTuple

from gateway.kit.messages.listing import LEAVES_MAX, Leaf, leaves
from gateway.kit.messages.payloads import PayloadError, decode_payload
from gateway.kit.mqtt.subscriber import Delivery

# Limit (Messages): Topics that `gateway probe mqtt fields` and "Find tags" list.
# Beyond: They say that the list is incomplete.
TOPICS_MAX: Final = 10_000
# Limit (Messages): Bytes of messages that `gateway probe mqtt fields` and "Find tags" keep.
# Beyond: They say that the list is incomplete.
KEPT_BYTES_MAX: Final = 32 << 20
_RECENT_COUNT: Final = 8  # messages that are kept of one topic, because each may have other fields
_RECENT_BYTES: Final = 16 << 10  # in total, unless the last message alone is larger


class ObservedField(NamedTuple):
    """A field, with the last message that had it and that message's format."""

    leaf: Leaf
    format: str
    message: Delivery


def guess_content(payload: bytes) -> tuple[str, Any]:
    """Return the format of a payload and its content. Raises `PayloadError`."""
    if _is_text(payload):
        text = decode_payload(payload, "plain")
        if not text.lstrip().startswith(("{", "[")):
            return "plain", text
        try:
            return "json", decode_payload(payload, "json")
        except PayloadError:
            if text.lstrip().startswith("{"):
                raise
            return "plain", text  # such as "[INFO] started"
    for payload_format in ("json", "cbor", "msgpack"):
        try:
            content = decode_payload(payload, payload_format)
        except PayloadError:
            continue
        if isinstance(content, dict | list):  # almost any short payload is a valid binary scalar
            return payload_format, content
    raise PayloadError(
        f"found {len(payload):,} bytes of binary data, expected text, JSON, CBOR or MessagePack"
    )


def _is_text(payload: bytes) -> bool:
    try:
        return "".join(payload.rstrip(b"\0").decode("utf-8-sig").split()).isprintable()
    except UnicodeDecodeError:
        return False


def payload_text(payload: bytes, size_max: int) -> str:
    """Return up to `size_max` bytes of a payload on one line: as text, or in hexadecimal if it is binary."""
    start, more = payload[:size_max], "…" if len(payload) > size_max else ""
    # the cut may split a character of up to 4 bytes
    if not any(_is_text(start[: len(start) - cut]) for cut in range(4 if more else 1)):
        return f"hex {start.hex(' ')}{more}"
    lines = start.rstrip(b"\0").decode("utf-8-sig", "ignore").splitlines()
    return " ".join(line.strip() for line in lines) + more or "(empty)"


class ObservedTopics:
    """The recent messages of each topic. They are decoded only on request, so a busy broker costs little."""

    def __init__(self) -> None:
        self.recent: Final[dict[str, list[Delivery]]] = {}  # oldest first
        self.notice = ""  # why the list is incomplete
        self._size = 0

    def record(self, message: Delivery) -> None:
        """Keep a message, within the limits."""
        before = self.recent.get(message.topic, [])
        if not before and len(self.recent) >= TOPICS_MAX:
            self.notice = f"Only the first {TOPICS_MAX:,} topics are listed."
            return
        after = [*before[1 - _RECENT_COUNT :], message]
        while len(after) > 1 and _size(after) > _RECENT_BYTES:
            del after[0]
        size = self._size - _size(before) + _size(after)
        if size > KEPT_BYTES_MAX:
            self.notice = f"Only {KEPT_BYTES_MAX >> 20} MiB of messages are kept, so some are missing."
            self._size -= _size(self.recent.pop(message.topic, []))  # its values are outdated now
            return
        self.recent[message.topic], self._size = after, size

    def fields(self, topic: str) -> list[ObservedField]:
        """Return the fields of a topic's recent messages. Raises `PayloadError` if the last is unreadable."""
        messages = self.recent.get(topic, [])
        fields: dict[str, ObservedField] = {}
        last_format = ""
        for message in reversed(messages):
            try:
                payload_format, content = guess_content(message.payload)
            except PayloadError:
                if not last_format:
                    raise
                continue
            last_format = last_format or payload_format
            if payload_format == last_format:
                for leaf in leaves(content):
                    fields.setdefault(leaf.path, ObservedField(leaf, payload_format, message))
        return [fields[path] for path in sorted(fields, key=_natural_order)[:LEAVES_MAX]]


def _size(messages: list[Delivery]) -> int:
    return sum(len(message.topic) + len(message.payload) for message in messages)


def _natural_order(path: str) -> list[tuple[int, str]]:
    """Return a sort key that puts `a[2]` before `a[10]`."""
    return [(len(part) if part.isdecimal() else 0, part) for part in re.split(r"(\d+)", path.casefold())]
