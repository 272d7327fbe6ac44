"""The answers of the gateway's own HTTP service, for people who are logged in."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgspec

from gateway.api.answers import Pending, Refusal, Response
from gateway.api.request import Answer, Refused, Request
from gateway.api.route import Handler
from gateway.api.routes import Routes


class StatusRoutes:
    """Hands requests on to the handlers of the HTTP service."""

    def __init__(self, routes: Routes) -> None:
        self._routes: Final = routes

    def at(self, path: str) -> Handler:
        """The handler of one path of it. A JSON object in the body becomes parameters."""

        async def handle(request: Request) -> Answer:
            place = path.format_map({name: quote(text, safe="") for name, text in request.variables.items()})
            query = "&".join(filter(None, [request.query, _parameters(request)]))
            found = self._routes.answer(
                request.method.encode(),
                f"{place}?{query}".encode(),
                "",
                is_local=True,
                who=request.caller.name,
            )
            return _answered(await _arrived(found))

        return handle


def _parameters(request: Request) -> str:
    if not request.body:
        return ""
    fields: Mapping[str, Any] = request.json(dict[str, Any])
    return urlencode({name: _text(value) for name, value in fields.items() if value is not None}, doseq=True)


def _text(value: Any) -> Any:
    if isinstance(value, bool):
        return "true" if value else "false"
    return value


async def _arrived(found: Response | Pending) -> Response:
    if isinstance(found, Response):
        return found
    future: asyncio.Future[Response] = asyncio.get_running_loop().create_future()

    def arrive(response: Response) -> None:
        if not future.done():
            future.set_result(response)

    found.then(arrive)
    try:
        return await future
    except asyncio.CancelledError:
        found.give_up()
        raise


def _answered(response: Response) -> Answer:
    if response.code < 400:
        return Answer(response.code, response.body, response.content_type, response.headers)
    try:
        reason = msgspec.json.decode(response.body, type=Refusal).error
    except msgspec.MsgspecError:  # `/healthz` says what is wrong with 503
        return Answer(response.code, response.body, response.content_type, response.headers)
    raise Refused(response.code, reason, headers=response.headers)
