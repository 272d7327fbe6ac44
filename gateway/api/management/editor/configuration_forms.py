"""`/config/forms`: the descriptions from which the console builds its forms."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

import msgspec

from gateway.aio.host.child_jobs import ChildJobError, ChildTimeoutError, run_job
from gateway.aio.host.children import python_command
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
        return await run_job(command, decode=_log_missing_forms, timeout_s=FORMS_TIMEOUT_S, stderr=None)
    except OSError as error:
        raise ApiError(503, f"cannot describe the forms: {error}") from error
    except ChildJobError as error:
        reason = f"cannot describe the forms: the process {error}; see the gateway's log"
        raise ApiError(503 if isinstance(error, ChildTimeoutError) else 500, reason) from error


def _log_missing_forms(descriptions: bytes) -> bytes:
    for reason in msgspec.json.decode(descriptions, type=_Errors).errors:
        _log.warning("a plug-in has no form", extra={"reason": reason})
    return descriptions
