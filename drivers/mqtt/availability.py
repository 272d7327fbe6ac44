"""Parses availability messages, and remembers them for devices that are not discovered yet."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from drivers.mqtt.link_plan import DevicePlan
from drivers.mqtt.models import Availability, match_text
from drivers.mqtt.wildcards import wildcard_levels
from gateway.kit.messages.paths import ABSENT, find
from gateway.kit.messages.payloads import PayloadError, decode_payload
from gateway.kit.messages.values import describe
from gateway.kit.mqtt.subscriber import Delivery

# Limit (MQTT): Total size of the availability messages that a link remembers for its patterns.
# Beyond: The oldest are forgotten, and the link's status shows a warning.
REMEMBERED_MAX_BYTES: Final = 16 << 20
_ENTRY_BYTES: Final = 256  # the memory of an entry apart from its topic and payload


def reports_offline(keys: Availability, payload: bytes) -> bool:
    """Return whether an availability message means offline. Raises `PayloadError`."""
    if not payload:  # it deletes the retained state (MQTT 5.0 §3.3.1.3)
        return False
    if keys.at is not None or payload.removeprefix(b"\xef\xbb\xbf").lstrip()[:1] == b"{":
        path = "state" if keys.at is None else keys.at
        state = find(decode_payload(payload, "json"), path)
        if state is ABSENT:
            raise PayloadError(f"found no field {path}, expected the availability; check its `at`")
    else:
        state = decode_payload(payload, "plain").strip().strip('"')
    online, offline = (list(map(match_text, states)) for states in (keys.online, keys.offline))
    text = match_text(state) if isinstance(state, str | bool | float) else describe(state)
    if text not in online + offline:
        raise PayloadError(f"found {describe(state)}, expected one of {', '.join(online + offline)}")
    return text in offline


def _size(delivery: Delivery | None) -> int:
    return 0 if delivery is None else _ENTRY_BYTES + len(delivery.topic) + len(delivery.payload)


class LastAvailability:
    """The last readable message on each availability topic of a link's patterns."""

    def __init__(self) -> None:
        self._filters: list[tuple[str, Availability]] = []
        self._last: Final[dict[str, Delivery]] = {}  # by topic, the oldest first
        self._size = 0
        self.warning = ""

    def set_patterns(self, patterns: Iterable[DevicePlan]) -> None:
        """Follow the availability topics of `patterns`, and forget the messages on other topics."""
        filters = [entry for pattern in patterns for entry in pattern.availability.items()]
        if filters != self._filters:
            self._filters, deliveries = filters, list(self._last.values())
            self.clear()
            for delivery in deliveries:
                self.note(delivery)

    def keys_for(self, topic: str) -> list[Availability]:
        """Return the settings of the patterns that have this availability topic."""
        return [keys for wanted, keys in self._filters if wildcard_levels(wanted, topic) is not None]

    def note(self, delivery: Delivery) -> None:
        """Remember a message if it is a readable availability message."""
        for keys in self.keys_for(delivery.topic):
            try:
                reports_offline(keys, delivery.payload)
            except PayloadError:
                continue  # it does not change the state of a configured device either
            self._size += _size(delivery) - _size(self._last.pop(delivery.topic, None))
            self._last[delivery.topic] = delivery
            break
        while self._size > REMEMBERED_MAX_BYTES:
            self._size -= _size(self._last.pop(next(iter(self._last))))
            self.warning = "too many availability topics, so a new device may miss an earlier offline"

    def get(self, topics: Iterable[str]) -> dict[str, Delivery]:
        """Return the last message on each of the topics that has one."""
        return {topic: self._last[topic] for topic in topics if topic in self._last}

    def clear(self) -> None:
        """Forget all messages, because devices may return unnoticed while the broker is unreachable."""
        self._last.clear()
        self._size, self.warning = 0, ""
