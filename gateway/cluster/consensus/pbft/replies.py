"""Answers to clients that are no members: every member gives its own, signed (section 4.1)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft.clients import Clients
from gateway.cluster.consensus.pbft.keys import Keys, signed
from gateway.cluster.consensus.pbft.messages import Reply, Request
from gateway.cluster.consensus.strategy import NodeId, Replied

EXPECTED_MAX: Final = 10_000  # requests whose clients wait here; those asked longest ago hear nothing


class Replies:
    """Who waits here for what."""

    def __init__(self, member: NodeId, agenda: Agenda[Any], keys: Keys) -> None:
        self._member: Final = member
        self._agenda: Final = agenda
        self._keys: Final = keys
        self._expected: dict[tuple[int, int], None] = {}

    def expect(self, request: Request, clients: Clients, view: int) -> None:
        """He asked. "If the request has already been processed, the replicas simply re-send the reply"."""
        name = (request.client, request.timestamp)
        self._expected[name] = None
        if len(self._expected) > EXPECTED_MAX:
            del self._expected[next(iter(self._expected))]
        result = clients.answer_to(*name)
        if result is not None:
            self.answer(*name, result, view)

    def answer(self, client: int, timestamp: int, result: bytes, view: int) -> None:
        """To him, if he asked here."""
        name = (client, timestamp)
        if name in self._expected:
            del self._expected[name]
            reply = signed(Reply(view, client, timestamp, self._member, result), self._keys)
            self._agenda.events.append(Replied(reply))


def agreed(replies: Mapping[NodeId, Reply], faults: int) -> bytes | None:
    """The result that f + 1 members give: one of them is honest. None as long as there is none."""
    results = [reply.result for reply in replies.values()]
    return next((result for result in results if results.count(result) > faults), None)
