"""Long answers are made in turns, so that one client's large request holds up nobody."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Final

from drivers.opcua.services import ServiceError, Session
from drivers.opcua.structures import Structure
from drivers.opcua.wire.status_codes import StatusCode
from gateway.core.tasks import Launch

_FILLED: Final = object()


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
            answer = response
        except ServiceError as error:
            answer = error
        finally:
            session.answer(request, answer)

    launch("opcua long answer", finish())
    return None
