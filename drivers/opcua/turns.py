"""Long answers are made in turns, so that one client's large request holds up nobody."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Final

from drivers.opcua.services import ServiceError, Session
from drivers.opcua.structures import Structure
from drivers.opcua.wire.binary import BROKEN
from drivers.opcua.wire.status_codes import StatusCode
from drivers.opcua.wire.values import EncodedArray
from gateway.core.tasks import Launch

_FILLED: Final = object()
ENCODED_PARTS_TURN: Final = 5_000
"""Fields that are encoded in one turn: a few milliseconds."""


def answer_in_turns(
    session: Session, request: Structure, response: Structure, turns: Iterator[None], launch: Launch
) -> Structure | None:
    """The response if `turns` fills it in one; None if it goes out later, as a service returns it.

    `turns` yields whenever others should have their turn, and raises ServiceError where the service fails.
    """
    if next(turns, _FILLED) is _FILLED:
        return response

    async def finish() -> None:
        answer: Structure | ServiceError = ServiceError(StatusCode.BadInternalError)
        try:
            for _ in turns:
                await asyncio.sleep(0)
            for _ in encode_results(response):
                await asyncio.sleep(0)
            answer = response
        except ServiceError as error:
            answer = error
        finally:
            session.answer(request, answer)

    launch("opcua long answer", finish())
    return None


def encode_results(response: Structure) -> Iterator[None]:
    """Replace a list of result structures by its encoding, which can take longer than computing it."""
    results = getattr(response, "results", None)
    if not (isinstance(results, list) and results and isinstance(results[0], Structure)):
        return
    yield
    encoded: list[bytes] = []
    parts: list[bytes] = []
    for result in results:
        try:
            type(result).write(result, parts.append)
        except BROKEN:
            return  # the connection meets the same error, logs it and responds with BadEncodingError
        if len(parts) >= ENCODED_PARTS_TURN:
            encoded.append(b"".join(parts))
            parts.clear()
            yield
    response.results = EncodedArray(len(results), b"".join(encoded + parts))  # type: ignore[attr-defined] # checked above
