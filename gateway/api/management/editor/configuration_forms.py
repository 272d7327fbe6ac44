"""`/config/forms`: the descriptions from which the console builds its forms."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

import msgspec

from gateway.aio.host.children import python_command, run_child
from gateway.api.management.wire import FORMS_TIMEOUT_S
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.role import Role

_log = logging.getLogger("gateway.management")


class _Errors(msgspec.Struct):
    errors: list[str]


class FormDescriptions:
    """Builds the descriptions on the first request, and keeps them."""

    def __init__(self) -> None:
        self._lock: Final = asyncio.Lock()
        self._json = b""

    def route(self) -> Route:
        """Return the route."""
        return Route(
            method="GET",
            path="/config/forms",
            role=Role.ENGINEER,
            handle=self._get,
            summary="Describe the fields of the console's forms, including those of installed plug-ins.",
        )

    async def _get(self, _request: Request) -> Response:
        async with self._lock:
            self._json = self._json or await _describe()
        return json_response(msgspec.Raw(self._json))


async def _describe() -> bytes:
    command = python_command("-m", "gateway.pipeline.plan.form_descriptions", niceness=5)
    try:
        child = await run_child(command, timeout_s=FORMS_TIMEOUT_S, stderr=None)
    except OSError as error:
        reason = str(error) or f"it took more than {FORMS_TIMEOUT_S:g} s"
        raise ApiError(503, f"cannot describe the forms: {reason}") from error
    if child.returncode:
        raise ApiError(500, f"cannot describe the forms: exit code {child.returncode}; see the gateway's log")
    for reason in msgspec.json.decode(child.stdout, type=_Errors).errors:
        _log.warning("a plug-in has no form", extra={"reason": reason})
    return child.stdout
