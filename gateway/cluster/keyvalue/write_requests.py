"""Writes that only the site agent may execute, because they involve other sites.

The writer puts a request in the store, and the agent puts the response there. So a write can be requested at
any member, and a write in progress survives the failure of the member that executes it.

A new agent cannot tell whether the store is from a backup, whose requests may have been executed since. So it
returns the requests that it finds, and only a writer that is still waiting submits its request again.
"""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.keyvalue.rejections import ErrorCause, RejectionKind, classify_error
from gateway.cluster.wire.commands import Check, Delete, Put, Transaction
from gateway.core.errors import GatewayError

WRITE_REQUESTS: Final = b"\x00sites/writes/"  # key prefix of requests, followed by a unique name
WRITE_RESPONSES: Final = b"\x00sites/written/"  # key prefix of responses, followed by the request's name
FORWARDED: Final = b"passed/"  # name prefix of writes forwarded by another site
COMMANDS: Final = b"\x00sites/commands"  # exists if only the leading site may send commands to devices
RESPONSE_TIMEOUT_S: Final = 25.0  # time that users and programs wait for the response


class ForwardedWrite(msgspec.Struct, frozen=True, array_like=True):
    """A forwarded write: the destination site, the request's name there, and when it was forwarded."""

    site: str
    name: str
    since_ms: int
    origin: str = ""  # origin of that site's changes at the time; a restore changes it


class WriteResponse(msgspec.Struct, frozen=True, array_like=True):
    """The agent's response to a write request, with the fields of `Outcome`."""

    is_done: bool = True
    count: int = 0
    error: str = ""
    is_sure: bool = True  # on error, whether it is certain that nothing was written
    revision: int = 0  # 0 means the revision of the key that holds this response
    refusal: RejectionKind = RejectionKind.TEMPORARY  # the kind of error
    awaited: tuple[bytes, ...] = ()  # keys that are written locally but not yet confirmed by another site
    # a new agent returned the request for resubmission
    is_returned: bool = False
    passed: ForwardedWrite | None = None  # where the returned request was forwarded, if it was

    @classmethod
    def from_error(cls, error: GatewayError, prefix: str = "") -> WriteResponse:
        """Return the response for a write that changed nothing. `prefix` precedes the error's text."""
        return cls(is_done=False, error=f"{prefix}{error}", refusal=classify_error(error))


class WriteRequest(msgspec.Struct, frozen=True, array_like=True):
    """A write request for the agent. It is executed once."""

    operation: Transaction
    # set once it is written locally and waits for another site to have it too
    written: WriteResponse | None = None
    passed: ForwardedWrite | None = None  # set if it may have been forwarded to the site that leads its keys

    @property
    def is_started(self) -> bool:
        """Whether execution has started, so that the request can no longer be cancelled."""
        return self.written is not None or self.passed is not None


encode: Final = msgspec.msgpack.Encoder().encode
decode_write: Final = msgspec.msgpack.Decoder(WriteRequest).decode
decode_response: Final = msgspec.msgpack.Decoder(WriteResponse).decode


def is_for_agent(error: str) -> bool:
    """Return whether a change was rejected only because the agent must execute it."""
    return bool(error) and ErrorCause.parse(error) is ErrorCause.NEEDS_AGENT


def submit_transaction(name: bytes, operation: Put | Delete | Transaction) -> Transaction:
    """Return an idempotent transaction that submits a write request to the agent."""
    is_new_checks = Check(WRITE_REQUESTS + name, revision=0), Check(WRITE_RESPONSES + name, revision=0)
    return Transaction(
        is_new_checks, (Put(WRITE_REQUESTS + name, encode(WriteRequest(_as_transaction(operation)))),)
    )


def resume_transaction(
    name: bytes, operation: Transaction, response: WriteResponse, revision: int
) -> Transaction:
    """Return a transaction that makes the agent wait again for the `awaited` keys.

    `revision` is that of the stored response.
    """
    written = WriteResponse(
        response.is_done, response.count, revision=response.revision, awaited=response.awaited
    )
    operations = (
        Put(WRITE_REQUESTS + name, encode(WriteRequest(operation, written))),
        Delete(WRITE_RESPONSES + name),
    )
    return Transaction((Check(WRITE_RESPONSES + name, revision=revision),), operations)


def returned_response(request: WriteRequest) -> WriteResponse:
    """Return a new agent's response to a request submitted before it started."""
    effect = (
        "nothing was written"
        if request.passed is None
        else f"the write may have been forwarded to {request.passed.site}"
    )
    return WriteResponse(
        is_done=False,
        error=f"the agent of this site has changed: {effect}",
        is_sure=request.passed is None,
        is_returned=True,
        passed=request.passed,
    )


def resubmit_transaction(
    name: bytes, operation: Put | Delete | Transaction, response: WriteResponse, revision: int
) -> Transaction:
    """Return an idempotent transaction that resubmits a returned request.

    `revision` is that of the stored response.
    """
    request = WriteRequest(_as_transaction(operation), passed=response.passed)
    operations = Put(WRITE_REQUESTS + name, encode(request)), Delete(WRITE_RESPONSES + name)
    return Transaction((Check(WRITE_RESPONSES + name, revision=revision),), operations)


def _as_transaction(operation: Put | Delete | Transaction) -> Transaction:
    return operation if isinstance(operation, Transaction) else Transaction((), (operation,))


def cancel_transaction(name: bytes, revision: int) -> Transaction:
    """Return a transaction that cancels a request if the agent has not started it.

    `revision` is that of the stored request.
    """
    return Transaction((Check(WRITE_REQUESTS + name, revision=revision),), (Delete(WRITE_REQUESTS + name),))


def response_operations(name: bytes, response: WriteResponse) -> tuple[Put | Delete, ...]:
    """Return the operations that store the response and delete the request.

    The agent adds them to the write.
    """
    return Put(WRITE_RESPONSES + name, encode(response)), Delete(WRITE_REQUESTS + name)
