"""`/v1/alarms`: the alarm list and, on the state directory's socket, operator actions on alarms.

`GET` returns every alarm that is active, latched, unacknowledged, shelved or out of service.

`PUT …?do=acknowledge&name=tank/level:high&why=…` performs an action. `do` is an `AlarmAction`; `shelve` needs
`for=8h` and a reason in `why`. `name` can be repeated and can contain `*`. With `sequence`, an alarm that has
become active again since then is not changed. The response contains the updated alarms and the reasons for
any rejections.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Annotated, Literal, Protocol

import msgspec

from gateway.api.handlers import (
    bad_request,
    check_running,
    configured_service,
    future_from_callbacks,
    list_fallback_error,
    not_served,
)
from gateway.api.management.tags.catalogue import machine_zone
from gateway.api.ports import Ports
from gateway.api.query_types import about
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Fallback, Route
from gateway.config.resolve.field_points import FieldPoints
from gateway.core.alarms import Alarms
from gateway.core.role import Role
from gateway.features.alarms.enabled import has_loss_alarm
from gateway.features.alarms.payloads import PATH, AlarmList, AlarmsDone, AlarmSource, parse_request
from gateway.features.alarms.routes.history_routes import AlarmRecords, AlarmRoutes, Notifier
from gateway.features.alarms.routes.list_routes import AlarmListRoutes, SearchableAlarms
from gateway.features.alarms.system.loss_list import LossList
from gateway.pipeline.delivery.losses import LossRegister


class AlarmBody(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An action to perform on one or more alarms."""

    do: Literal["acknowledge", "confirm", "comment", "shelve", "unshelve", "out-of-service", "in-service"]
    name: Annotated[list[str], about("Alarm names, such as `tank/level:high`; `*` matches any text.")]
    why: Annotated[str, about("A comment. Required for shelving.")] = ""
    duration: Annotated[str, about("The duration for `shelve`, such as `8h`.")] = msgspec.field(
        default="", name="for"
    )
    sequence: Annotated[
        int | None,
        about(
            "The sequence number of the alarm as you saw it. An alarm that has become active again since is "
            "not changed."
        ),
    ] = None


class _AlarmService(AlarmSource, AlarmRecords, Alarms, Protocol):
    """The interface of the `alarms` service that these routes use."""


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the alarm and notification routes."""

    def source(request: Request) -> AlarmSource:
        service = ports.service(_AlarmService)
        if service is not None:
            return service
        losses, site = ports.host(LossRegister), ports.site()
        if not losses.has_findings or not has_loss_alarm(site):
            check_running(ports, "alarms")
            raise not_served(request)
        return LossList(
            losses, gateway=site.name, now_ns=ports.clock.wall_ns(), launch=ports.supervisor.launch
        )

    def change(request: Request) -> asyncio.Future[Response]:
        form, execute = request.form(), source(request).execute
        with bad_request():
            alarm_request = parse_request(form, who=request.caller.name)
        alarm_request = msgspec.structs.replace(alarm_request, if_match=request.if_match)
        return future_from_callbacks(partial(execute, alarm_request))

    def explain(request: Request) -> ApiError:
        return (
            not_served(request)
            if configured_service(ports, "alarms", _AlarmService) is None
            else list_fallback_error(request, PATH)
        )

    def labels(source: str) -> dict[int, str]:
        tag = FieldPoints(ports.site()).tag(source)
        return {} if tag is None else dict(tag.point.labels or tag.point.states)

    others = AlarmRoutes(
        alarms=partial(configured_service, ports, "alarms", _AlarmService),
        notifying=partial(ports.service, Notifier, running_only=False),
        clock=ports.clock,
        labels=labels,
        zone=lambda: ports.site().time_zone or machine_zone(),
    )
    lists = AlarmListRoutes(
        alarms=partial(configured_service, ports, "alarms", SearchableAlarms),
        notifying=partial(ports.service, Notifier),
        site=ports.site,
    )
    return (
        Route(
            method="GET",
            path="/alarms",
            role=Role.VIEWER,
            handle=lambda request: json_response(source(request).list_page()),
            summary="List the current alarms.",
            served=Listener.API | Listener.V1,
            gives=AlarmList,
        ),
        Route(
            method="PUT",
            path="/alarms",
            role=Role.OPERATOR,
            handle=change,
            summary="Acknowledge, confirm, shelve or comment on alarms, or take them out of service.",
            served=Listener.API | Listener.SOCKET,
            body=AlarmBody,
            gives=AlarmsDone,
        ),
        Fallback(PATH, explain),
        *others.routes(),
        *lists.routes(),
    )
