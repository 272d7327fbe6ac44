"""Writes that only the agent of a site makes, because other sites have a say in them.

Whoever wants one leaves it in the store, where the agent finds it, and finds the answer there. So it can be
asked at any member, and a write that is under way outlasts the member that makes it.

A new agent cannot tell whether the store is from a backup, whose requests may have been executed since. So it
returns the requests that it finds, and only a writer that is still waiting submits its request again.
"""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.guards import LOCKED
from gateway.cluster.refusals import RefusalKind, kind_of
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.errors import GatewayError

WRITES: Final = b"\x00sites/writes/"  # and a name that nobody else has
WRITTEN: Final = b"\x00sites/written/"  # and the same name: the answer
PASSED: Final = b"passed/"  # begins the names of writes that another site has passed on
COMMANDS: Final = b"\x00sites/commands"  # is there where only the site that leads may command devices
AGENT_WRITES: Final = "only the agent of this site writes it"  # begins what the guards of such keys say
ANSWER_S: Final = 25.0  # that people and programs wait


class PassedWrite(msgspec.Struct, frozen=True, array_like=True):
    """To which site a write goes, by which name, and since when."""

    site: str
    name: str
    since_ms: int
    origin: str = ""  # of that site's changes at that time; a restore gives it another one


class WriteAnswer(msgspec.Struct, frozen=True, array_like=True):
    """What became of it, as in `Outcome`."""

    is_done: bool = True
    count: int = 0
    error: str = ""
    is_sure: bool = True  # whether nothing was written where there is an error
    revision: int = 0  # 0: that of the key which holds this
    refusal: RefusalKind = RefusalKind.TEMPORARY  # of the error
    awaited: tuple[bytes, ...] = ()  # keys that are written here, and that no other site has confirmed yet
    is_returned: bool = False  # by a new agent: submit it again. Older releases report the error instead
    passed: PassedWrite | None = None  # of the returned request

    @classmethod
    def refusing(cls, error: GatewayError, prefix: str = "") -> WriteAnswer:
        """Return the answer for a write that changed nothing. `prefix` precedes the error's text."""
        return cls(is_done=False, error=f"{prefix}{error}", refusal=kind_of(error))


class AskedWrite(msgspec.Struct, frozen=True, array_like=True):
    """What is wanted. It is done once."""

    operation: Transaction
    written: WriteAnswer | None = None  # it is done here, and waits until another site has it too
    passed: PassedWrite | None = None  # it may be on its way to the site that leads its keys

    @property
    def is_begun(self) -> bool:
        """Whether it is too late to take it back."""
        return self.written is not None or self.passed is not None


encode: Final = msgspec.msgpack.Encoder().encode
decode_write: Final = msgspec.msgpack.Decoder(AskedWrite).decode
decode_answer: Final = msgspec.msgpack.Decoder(WriteAnswer).decode


def is_for_agent(error: str) -> bool:
    """Whether a change was refused only because the agent has to make it."""
    return f"{LOCKED}{AGENT_WRITES}" in error


def asking(name: bytes, operation: Put | Delete | Transaction) -> Transaction:
    """Leaves a write for the agent, once: it changes nothing where that was done before."""
    unheard = Check(WRITES + name, revision=0), Check(WRITTEN + name, revision=0)
    return Transaction(unheard, (Put(WRITES + name, encode(AskedWrite(_as_transaction(operation)))),))


def resuming(name: bytes, operation: Transaction, answer: WriteAnswer, revision: int) -> Transaction:
    """Ask the agent to wait again for the `awaited` keys. `revision` is that of the stored answer."""
    written = WriteAnswer(answer.is_done, answer.count, revision=answer.revision, awaited=answer.awaited)
    then = Put(WRITES + name, encode(AskedWrite(operation, written))), Delete(WRITTEN + name)
    return Transaction((Check(WRITTEN + name, revision=revision),), then)


def returned(asked: AskedWrite) -> WriteAnswer:
    """Return the answer of a new agent to a request from before its start."""
    effect = "nothing was written" if asked.passed is None else f"it may have gone to {asked.passed.site}"
    return WriteAnswer(
        is_done=False,
        error=f"the agent of this site has changed: {effect}",
        is_sure=asked.passed is None,
        is_returned=True,
        passed=asked.passed,
    )


def resubmitting(
    name: bytes, operation: Put | Delete | Transaction, answer: WriteAnswer, revision: int
) -> Transaction:
    """Submit a returned request again, once. `revision` is that of the stored answer."""
    asked = AskedWrite(_as_transaction(operation), passed=answer.passed)
    then = Put(WRITES + name, encode(asked)), Delete(WRITTEN + name)
    return Transaction((Check(WRITTEN + name, revision=revision),), then)


def _as_transaction(operation: Put | Delete | Transaction) -> Transaction:
    return operation if isinstance(operation, Transaction) else Transaction((), (operation,))


def taking_back(name: bytes, revision: int) -> Transaction:
    """Nothing happens any more, if the agent has not begun. `revision`: at which it was left."""
    return Transaction((Check(WRITES + name, revision=revision),), (Delete(WRITES + name),))


def answering(name: bytes, answer: WriteAnswer) -> tuple[Put | Delete, ...]:
    """What the agent does beside the write."""
    return Put(WRITTEN + name, encode(answer)), Delete(WRITES + name)
