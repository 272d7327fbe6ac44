"""Replies to external clients. Each member sends its own signed reply (section 4.1)."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from gateway.cluster.consensus.agenda import Agenda
from gateway.cluster.consensus.pbft.clients import Clients
from gateway.cluster.consensus.pbft.keys import Keys, sign_message
from gateway.cluster.consensus.pbft.messages import Reply, Request
from gateway.cluster.consensus.strategy import NodeId, Replied

EXPECTED_MAX: Final = 10_000  # maximum number of requests awaiting a reply; the oldest are dropped


class Replies:
    """The client requests that await a reply from this member."""

    def __init__(self, member: NodeId, agenda: Agenda[Any], keys: Keys) -> None:
        self._member: Final = member
        self._agenda: Final = agenda
        self._keys: Final = keys
        self._expected: dict[tuple[int, int], None] = {}

    def expect(self, request: Request, clients: Clients, view: int) -> None:
        """Register a request for a reply, and reply immediately if the result is cached.

        "If the request has already been processed, the replicas simply re-send the reply".
        """
        name = (request.client, request.timestamp)
        self._expected[name] = None
        if len(self._expected) > EXPECTED_MAX:
            del self._expected[next(iter(self._expected))]
        result = clients.cached_reply(*name)
        if result is not None:
            self.send_reply(*name, result, view)

    def send_reply(self, client: int, timestamp: int, result: bytes, view: int) -> None:
        """Send a signed reply if the client sent its request to this member."""
        name = (client, timestamp)
        if name in self._expected:
            del self._expected[name]
            reply = sign_message(Reply(view, client, timestamp, self._member, result), self._keys)
            self._agenda.events.append(Replied(reply))


def agreed_result(replies: Mapping[NodeId, Reply], max_faulty: int) -> bytes | None:
    """Return the result reported by f + 1 members, at least one of them honest, or None if
    there is none yet.
    """
    results = [reply.result for reply in replies.values()]
    return next((result for result in results if results.count(result) > max_faulty), None)
