"""What a member tells one client who trusts nobody on the way: with a code that only these two can make."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.consensus.pbft.keys import Keys
from gateway.cluster.consensus.strategy import NodeId
from gateway.cluster.wire.frames import Reply, Vouch

_ENCODER: Final = msgspec.msgpack.Encoder()


def vouched(what: Vouch, reply: Reply, keys: Keys) -> Reply:
    """The answer to him, with our code; a refusal where we do not know him."""
    try:
        code = keys.code(what.client, _body(what, reply))
    except KeyError:
        return Reply(reply.id, None, "this member has no key of this client")
    return msgspec.structs.replace(reply, signed=code)


def is_vouched(what: Vouch, reply: Reply, member: NodeId, keys: Keys) -> bool:
    """Whether that member gave this answer to this question."""
    return keys.is_code(member, _body(what, reply), reply.signed)


def _body(what: Vouch, reply: Reply) -> bytes:
    return _ENCODER.encode((what, msgspec.structs.replace(reply, signed=b"")))
