"""What people see of writes that wait for other sites, and decide by hand."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.storage.api.agreement import ConflictView, PromisesView, PromiseView, Settlement
from gateway.cluster.storage.sites.agreement.participant import Participant
from gateway.cluster.storage.sites.agreement.records import keys_of
from gateway.cluster.storage.sites.ports import AgentAnswer
from gateway.core.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

_encode: Final = msgspec.json.Encoder().encode


class PromisesAnswer:
    """Answers `/v1/sites/promises`."""

    def __init__(self, participant: Participant) -> None:
        self._participant: Final = participant

    async def answer(self, method: str, body: bytes, by: str) -> AgentAnswer:
        """GET: all; POST: settle one. Raises `GatewayError`."""
        if method == "POST":
            try:
                wanted = msgspec.json.decode(body, type=Settlement)
            except DECODE_ERRORS as error:
                return AgentAnswer(code=400, fault=str(error))
            if not by:
                raise GatewayError("found nobody's name, expected who decides")
            await self._participant.settle(wanted.name, is_done=wanted.do == "write", by=by)
        return AgentAnswer(_encode(self._view()))

    def _view(self) -> PromisesView:
        return PromisesView(
            promises=tuple(
                [
                    PromiseView(
                        name=name,
                        coordinator=one.coordinator,
                        keys=_names(keys_of(one.changes)),
                        since_ms=one.since_ms,
                    )
                    for name, one in self._participant.promises()
                ]
            ),
            conflicts=tuple(
                [
                    ConflictView(
                        name=name,
                        coordinator=name.rsplit("-", 2)[0],
                        keys=_names(one.keys),
                        was_written=one.was_done,
                        by=one.by,
                    )
                    for name, one in self._participant.conflicts()
                ]
            ),
        )


def _names(keys: tuple[bytes, ...]) -> tuple[str, ...]:
    return tuple([key.decode(errors="backslashreplace") for key in keys])
