"""`POST /v1/plan`, on the control socket: the change plan for a configuration that the client has compiled.

The client sends a description, because the gateway may be unable to read the client's files.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

import msgspec

from gateway.api.request import ApiError, Response, json_response
from gateway.core.changes.change_plan import Plan

PLAN_PATH: Final = "/v1/plan"
DESCRIPTION_BYTES_MAX: Final = 16 << 20


class PlanResult(msgspec.Struct, frozen=True):
    """The effects of a configuration on the state of the running gateway."""

    plan: Plan


class DescriptionUpload:
    """Receives the result of `gateway.change.packed.pack`. Implements `Upload`."""

    def __init__(self, plan: Callable[[bytes], Awaitable[Plan]]) -> None:
        self._plan: Final = plan
        self._data: Final = bytearray()

    def add(self, data: bytes, resume: Callable[[], None]) -> bool:  # noqa: ARG002 - it never pauses
        """Accept a chunk, or ignore it once the limit is exceeded."""
        if len(self._data) <= DESCRIPTION_BYTES_MAX:
            self._data.extend(data)
        return True

    async def finish(self) -> Response:
        """Return the plan."""
        if len(self._data) > DESCRIPTION_BYTES_MAX:
            raise ApiError(413, f"expected an outline of at most {DESCRIPTION_BYTES_MAX:,} bytes")
        try:
            return json_response(PlanResult(await self._plan(bytes(self._data))))
        except ValueError as error:
            raise ApiError(400, str(error)) from None

    def abort(self) -> None:
        """Discard the received chunks."""
        self._data.clear()
