"""`/v1/setup-code`, on the control socket.

A code is bound to the boot ID. In a system container, a command may see another one than the sandboxed
service does, so a running gateway generates its codes itself.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qsl

import msgspec

from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.errors import GatewayError
from gateway.core.role import Role

if TYPE_CHECKING:  # the command line imports this module
    from gateway.aio.tasks.threads import Worker

SETUP_CODE_PATH: Final = "/v1/setup-code"


class NewSetupCode(msgspec.Struct, frozen=True):
    """A code that creates the first administrator."""

    code: str


def setup_code_route(state: Path, worker: Worker) -> Route:
    """Return the route. `worker` writes the code's file."""

    async def generate(request: Request) -> Response:
        from gateway.api.users.setup_code import SetupCode

        keeps_earlier = dict(parse_qsl(request.query)).get("earlier") == "keep"
        try:
            code = await worker.run(partial(SetupCode(state).generate, keeps_earlier=keeps_earlier))
        except GatewayError as error:
            raise ApiError(503, str(error)) from error
        return json_response(NewSetupCode(code))

    return Route(
        method="POST",
        path="/setup-code",
        role=Role.ADMINISTRATOR,
        handle=generate,
        summary="Generate the code for the first administrator, for `gateway console code`.",
        served=Listener.SOCKET,
        gives=NewSetupCode,
    )
