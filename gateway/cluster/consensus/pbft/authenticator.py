"""Message authentication: each message carries a MAC per receiver, so it cannot be forged or altered."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any, Final

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.pbft.messages import DECODER, ENCODER, Message, Sealed
from gateway.cluster.consensus.strategy import NodeId
from gateway.core.encoding.decoding import DECODE_ERRORS


class Authenticator:
    """Sends authenticated messages, either immediately or once all earlier writes are durable."""

    def __init__(self, others: Iterable[NodeId], keys: Keys, agenda: Agenda[Any]) -> None:
        self.others: Final = tuple(others)
        self._keys: Final = keys
        self._agenda: Final = agenda

    def send(self, message: Message, *to: NodeId) -> None:
        """Send `message` immediately to the members `to`, or to all others if none are given."""
        for node, sealed in self._seal(message, to or self.others):
            self._agenda.send(node, sealed)

    def send_when_durable(self, message: Message, *to: NodeId) -> None:
        """Like `send`, but send once all earlier writes are durable.

        Use it for messages that must never be contradicted.
        """
        for node, sealed in self._seal(message, to or self.others):
            self._agenda.send_when_durable(node, sealed)

    def _seal(self, message: Message, nodes: Iterable[NodeId]) -> Iterator[tuple[NodeId, Sealed]]:
        body = ENCODER.encode(message)
        for node in nodes:
            with suppress(KeyError):  # a quorum added this member, but its key is not known here yet
                yield node, Sealed(body, self._keys.code(node, body))

    def open(self, sender: NodeId, message: Any) -> Message | None:
        """Verify and decode a received message. Return None if authentication or decoding fails."""
        if not isinstance(message, Sealed) or not self._keys.is_code(sender, message.body, message.code):
            return None
        try:
            decoded: Message = DECODER.decode(message.body)
        except DECODE_ERRORS:
            return None
        return decoded
