"""The operator endpoint that lists undecided all-or-none writes and settles them manually."""

from __future__ import annotations

from typing import Final

import msgspec

from gateway.cluster.storage.api.agreement import ConflictView, PromisesView, PromiseView, Settlement
from gateway.cluster.storage.sites.agreement.participant import Participant
from gateway.cluster.storage.sites.agreement.records import changed_keys
from gateway.cluster.storage.sites.ports import AgentResponse
from gateway.core.encoding.decoding import DECODE_ERRORS
from gateway.core.errors import GatewayError

_encode: Final = msgspec.json.Encoder().encode


class PromisesEndpoint:
    """The handler of `/v1/sites/promises`."""

    def __init__(self, participant: Participant) -> None:
        self._participant: Final = participant

    async def handle_request(self, method: str, body: bytes, by: str) -> AgentResponse:
        """List the promises and conflicts (GET) or settle one promise (POST). Raises `GatewayError`."""
        if method == "POST":
            try:
                settlement = msgspec.json.decode(body, type=Settlement)
            except DECODE_ERRORS as error:
                return AgentResponse(code=400, fault=str(error))
            if not by:
                raise GatewayError("found no user name, expected the name of the user who decides")
            await self._participant.resolve(settlement.name, is_done=settlement.do == "write", by=by)
        return AgentResponse(_encode(self._view()))

    def _view(self) -> PromisesView:
        return PromisesView(
            promises=tuple(
                [
                    PromiseView(
                        name=name,
                        coordinator=promise.coordinator,
                        keys=_names(changed_keys(promise.changes)),
                        since_ms=promise.since_ms,
                    )
                    for name, promise in self._participant.promises()
                ]
            ),
            conflicts=tuple(
                [
                    ConflictView(
                        name=name,
                        coordinator=name.rsplit("-", 2)[0],
                        keys=_names(conflict.keys),
                        was_written=conflict.was_done,
                        by=conflict.by,
                    )
                    for name, conflict in self._participant.conflicts()
                ]
            ),
        )


def _names(keys: tuple[bytes, ...]) -> tuple[str, ...]:
    return tuple([key.decode(errors="backslashreplace") for key in keys])
