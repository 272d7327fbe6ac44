"""Messages get a code for each receiver: nobody else can have made or changed them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Any, Final

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.pbft.messages import DECODER, ENCODER, Message, Sealed
from gateway.cluster.consensus.strategy import NodeId
from gateway.core.decoding import DECODE_ERRORS


class Authenticator:
    """Says things at once, or promises them: then they go out once everything until now is durable."""

    def __init__(self, others: Iterable[NodeId], keys: Keys, agenda: Agenda[Any]) -> None:
        self.others: Final = tuple(others)
        self._keys: Final = keys
        self._agenda: Final = agenda

    def say(self, message: Message, *to: NodeId) -> None:
        """To these, or to all."""
        for node, sealed in self._seal(message, to or self.others):
            self._agenda.say(node, sealed)

    def promise(self, message: Message, *to: NodeId) -> None:
        """The same, once all that was written before is durable: for what must never be said otherwise."""
        for node, sealed in self._seal(message, to or self.others):
            self._agenda.promise(node, sealed)

    def _seal(self, message: Message, nodes: Iterable[NodeId]) -> Iterator[tuple[NodeId, Sealed]]:
        body = ENCODER.encode(message)
        for node in nodes:
            with suppress(KeyError):  # a quorum took him in, and his key is not known here yet
                yield node, Sealed(body, self._keys.code(node, body))

    def open(self, sender: NodeId, message: Any) -> Message | None:
        """What somebody said; None where it was not him, or nothing we know."""
        if not isinstance(message, Sealed) or not self._keys.is_code(sender, message.body, message.code):
            return None
        try:
            found: Message = DECODER.decode(message.body)
        except DECODE_ERRORS:
            return None
        return found
