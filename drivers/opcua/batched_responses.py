"""Build large responses in batches, so that one client's large request does not block the event loop."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain
from typing import Final

from drivers.opcua.services import ServiceError, Session
from drivers.opcua.structures import Structure
from drivers.opcua.wire.binary import CODEC_ERRORS
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import EncodedArray
from gateway.aio.tasks.pacing import run_in_turns
from gateway.core.tasks import Launch

_FILLED: Final = object()
ENCODED_PARTS_PER_BATCH: Final = 5_000
"""Number of fields to encode before yielding to the event loop. This takes a few milliseconds."""


def respond_in_batches(
    session: Session, request: Structure, response: Structure, turns: Iterator[None], launch: Launch
) -> Structure | None:
    """Return `response` if `turns` fills it without yielding; otherwise return None and send it from a task.

    `turns` yields whenever other tasks should run, and raises ServiceError if the request fails.
    """
    if next(turns, _FILLED) is _FILLED:
        return response

    async def finish() -> None:
        outcome: Structure | ServiceError = ServiceError(StatusCode.BadInternalError)
        try:
            await run_in_turns(chain(turns, encode_results(response)))
            outcome = response
        except ServiceError as error:
            outcome = error
        finally:
            session.respond(request, outcome)

    launch("opcua large response", finish())
    return None


def encode_results(response: Structure) -> Iterator[None]:
    """Encode a response's list of results in place, in batches, because encoding can take longer than
    computing it.
    """
    results = getattr(response, "results", None)
    if not (isinstance(results, list) and results and isinstance(results[0], Structure)):
        return
    yield
    encoded: list[bytes] = []
    parts: list[bytes] = []
    for result in results:
        try:
            type(result).write(result, parts.append)
        except CODEC_ERRORS:
            return  # the connection will hit the same error, log it and respond with BadEncodingError
        if len(parts) >= ENCODED_PARTS_PER_BATCH:
            encoded.append(b"".join(parts))
            parts.clear()
            yield
    response.results = EncodedArray(len(results), b"".join(encoded + parts))  # type: ignore[attr-defined]  # checked above
