"""No authenticated message makes an honest member crash or use unbounded memory."""

from __future__ import annotations

import typing
from typing import Any

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.consensus.pbft.keys import sign_message
from gateway.cluster.consensus.pbft.messages import (
    ENCODER,
    NULL,
    Checkpoint,
    Message,
    NewView,
    Request,
    Sealed,
    ViewChange,
    digest_of,
)
from tests.cluster.consensus.pbft.pbft_group import PbftGroup
from tests.simulation.liars import ToyKeys

NUMBERS = st.one_of(st.integers(0, 12), st.sampled_from((-1, 2**31, 2**63 - 1)))
BATCHES = st.sampled_from((b"", b"\x92\x00\x90", b"\x92\x00", b"x"))
BYTES = st.one_of(BATCHES, BATCHES.map(digest_of), st.just(NULL), st.binary(max_size=8))


def strategy_for(kind: Any) -> st.SearchStrategy[Any]:
    """Return a strategy for a message or field type, with well-typed but not always meaningful values."""
    if kind is int:
        return NUMBERS
    if kind is bool:
        return st.booleans()
    if kind is bytes:
        return BYTES
    if typing.get_origin(kind) is tuple:
        return st.lists(strategy_for(typing.get_args(kind)[0]), max_size=3).map(tuple)
    fields = typing.get_type_hints(kind)
    return st.fixed_dictionaries({name: strategy_for(field) for name, field in fields.items()}).map(
        lambda values: kind(**values)
    )


def sign(message: Any, keys: ToyKeys) -> Any:
    """Sign a message as the Byzantine member, which can sign only for itself."""
    if isinstance(message, Request | Checkpoint | ViewChange | NewView):
        identity = {"client": 1} if isinstance(message, Request) else {"member": 1}
        if isinstance(message, NewView):
            identity = {}
        own_message: Any = msgspec.structs.replace(message, **identity)
        return sign_message(own_message, keys)
    return message


MESSAGES = st.one_of([strategy_for(kind) for kind in typing.get_args(Message)])


@given(st.lists(MESSAGES, max_size=12), st.booleans())
def test_any_message_from_a_member_is_handled_or_ignored(messages: list[Any], waits: bool) -> None:
    council = PbftGroup(puppets=(1,))
    if waits:
        council.ask(3, b"x")
        council.pass_time(1100)
    for message in messages:
        for node in (2, 3, 4):
            council.inject(1, node, sign(message, council.keys[1]))
        council.deliver_all()
    for node, core in council.cores.items():
        assert len(core._era.slots._slots) <= council.settings.window
        council.start(node)  # the log that it wrote can be replayed


@given(st.binary(max_size=60), st.booleans())
def test_arbitrary_bytes_are_ignored(data: bytes, is_sealed: bool) -> None:
    council = PbftGroup(puppets=(1,))
    code = council.keys[1].code(2, data) if is_sealed else data[:8]
    council.cores[2].step(1, Sealed(data, code), 0)
    council.cores[2].step(1, data, 0)
    council.cores[2].step(77, Sealed(data, code), 0)
    assert not council.cores[2]._era.slots._slots


def test_message_survives_encoding_round_trip() -> None:
    change = PbftGroup(puppets=(1,)).view_change(1, 3)
    assert msgspec.msgpack.decode(ENCODER.encode(change), type=Message) == change
