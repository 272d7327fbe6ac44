"""Authenticates a member's responses to an untrusting client, with a code that only these two can compute."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.wire.frames import Reply, Vouch

_ENCODER: Final = msgspec.msgpack.Encoder()


def authenticate_reply(request: Vouch, reply: Reply, keys: Keys) -> Reply:
    """Return the reply with this member's authentication code, or a rejection if the client's
    key is unknown.
    """
    try:
        code = keys.code(request.client, _body(request, reply))
    except KeyError:
        return Reply(reply.id, None, "this member has no public key for this client")
    return msgspec.structs.replace(reply, signed=code)


def is_authentic_reply(request: Vouch, reply: Reply, member: NodeId, keys: Keys) -> bool:
    """Return whether `member` sent this reply to this request."""
    return keys.is_code(member, _body(request, reply), reply.signed)


def _body(request: Vouch, reply: Reply) -> bytes:
    return _ENCODER.encode((request, msgspec.structs.replace(reply, signed=b"")))
