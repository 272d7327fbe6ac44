"""`/v1/alarms`: the list of alarms, and, over the socket of the state, what people do about them.

`GET` shows every alarm that is active, latched, not acknowledged, shelved or out of service.
`PUT …?do=acknowledge&name=tank/level:high&why=…` does something. `do` is one of `AlarmAction`, `shelve` comes
with `for=8h` and a reason in `why`, and `name` may come several times and have `*` in it. With `sequence`, an
alarm that became active since is not changed. The answer has the alarms as they are then, and why some were
refused.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Annotated, Literal, Protocol

import msgspec

from gateway.api.handlers import (
    bad_request,
    called_back,
    explain_list,
    not_served,
)
from gateway.api.ports import Ports
from gateway.api.questions import about
from gateway.api.request import Answer, Listener, Refused, Request, answer
from gateway.api.route import Fallback, Route
from gateway.core.alarms import Alarms
from gateway.core.role import Role
from gateway.features.alarms.history_routes import AlarmRecords, AlarmRoutes, Notifier
from gateway.features.alarms.payloads import PATH, AlarmList, AlarmsDone, AlarmSource, request_of


class AlarmBody(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What is to be done about alarms."""

    do: Literal["acknowledge", "confirm", "comment", "shelve", "unshelve", "out-of-service", "in-service"]
    name: Annotated[list[str], about("`tank/level:high`; `*` stands for any text.")]
    why: Annotated[str, about("A comment. Shelving needs one.")] = ""
    duration: Annotated[str, about("How long, with `shelve`: `8h`.")] = msgspec.field(default="", name="for")
    sequence: Annotated[
        int | None, about("That of the alarm as you saw it: one that came again since is not changed.")
    ] = None


class _AlarmService(AlarmSource, AlarmRecords, Alarms, Protocol):
    """The service `alarms`."""


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes of alarms and notifications."""

    def source(request: Request) -> AlarmSource:
        service = ports.service(_AlarmService)
        if service is None:
            raise not_served(request)
        return service

    def change(request: Request) -> asyncio.Future[Answer]:
        form, execute = request.form(), source(request).execute
        with bad_request():
            wanted = request_of(form, who=request.caller.name)
        return called_back(partial(execute, wanted))

    def explain(request: Request) -> Refused:
        return not_served(request) if ports.service(_AlarmService) is None else explain_list(request, PATH)

    others = AlarmRoutes(
        alarms=partial(ports.service, _AlarmService),
        notifying=partial(ports.service, Notifier, running_only=False),
        clock=ports.clock,
    )
    return (
        Route(
            method="GET",
            path="/alarms",
            role=Role.VIEWER,
            handle=lambda request: answer(source(request).listed()),
            summary="The list of alarms.",
            served=Listener.API | Listener.V1,
            gives=AlarmList,
        ),
        Route(
            method="PUT",
            path="/alarms",
            role=Role.OPERATOR,
            handle=change,
            summary="Acknowledge, confirm, shelve or comment alarms, or take them out of service.",
            served=Listener.API | Listener.SOCKET,
            body=AlarmBody,
            gives=AlarmsDone,
        ),
        Fallback(PATH, explain),
        *others.routes(),
    )
