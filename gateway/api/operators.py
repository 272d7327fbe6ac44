"""`/v1/interventions`: lists the manual overrides of tags, and changes them over the control socket.

`GET` lists all active overrides. `PUT …/DEVICE/TAG?do=substitute&value=21.5&why=…&for=8h` overrides a tag
(`substitute`, `block`, `inhibit`), and `DELETE …/DEVICE/TAG` releases it. Both respond with the tag's
remaining overrides.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Annotated, Any, Final, Literal

import msgspec

from gateway.api.handlers import (
    SOCKET_ONLY,
    bad_request,
    future_from_callbacks,
    not_allowed,
)
from gateway.api.query import (
    audit_name,
    last_values,
    parse_duration_parameter,
    printable,
)
from gateway.api.query_types import about
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Fallback, Route
from gateway.core.role import Role
from gateway.core.shown_state import state_version
from gateway.pipeline.views.interventions import (
    InterventionList,
    OperatorSource,
    OverrideRequest,
)

PATH: Final = "/v1/interventions"
NAME_CHARACTERS_MAX: Final = 64
_KEYS: Final = ("do", "value", "why", "for", "by")


class InterventionBody(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A manual override to apply to a tag."""

    do: Literal["substitute", "block", "inhibit"]
    value: Annotated[Any, about("The substitute value. Only with `substitute`.")] = None
    why: str = ""
    duration: Annotated[str, about("Duration, such as `8h`. Default: until it is released.")] = msgspec.field(
        default="", name="for"
    )


def intervention_routes(source: OperatorSource) -> tuple[Route | Fallback, ...]:
    """Return the routes for manual overrides."""

    def change(request: Request) -> asyncio.Future[Response]:
        tag = "/".join(request.variables.values())  # two variables on `/api/v1`, one on `/v1`
        with bad_request():
            override = parse_override_request(request.method, tag, request.form(), who=request.caller.name)
        if request.if_match:
            active = [item for item in source.active_interventions().interventions if item.tag == tag]
            version = state_version([(item.kind, item.by, item.since) for item in active])
            request.require_version(version, f"the overrides of {tag} have changed meanwhile")
        return future_from_callbacks(partial(source.execute, override))

    of_tag = partial(
        Route,
        path="/interventions/{device}/{tag}",
        role=Role.OPERATOR,
        handle=change,
        served=Listener.API | Listener.SOCKET,
        gives=InterventionList,
        v1_path=PATH + "/{tag*}",
    )
    return (
        Route(
            method="GET",
            path="/interventions",
            role=Role.VIEWER,
            handle=lambda _: json_response(source.active_interventions()),
            summary="List the manual overrides of tags.",
            served=Listener.API | Listener.V1,
            gives=InterventionList,
        ),
        of_tag(
            method="PUT",
            summary="Substitute a value, take a tag out of service, or inhibit its commands.",
            body=InterventionBody,
        ),
        of_tag(method="DELETE", summary="Release the manual overrides of a tag."),
        Fallback(PATH, _fallback_error),
    )


def _fallback_error(request: Request) -> ApiError:
    if request.method not in {"PUT", "DELETE"}:
        expected = f"GET of {PATH}, or PUT or DELETE of a tag below it"
        return not_allowed(f"found {request.method}, expected {expected}", "PUT, DELETE")
    if request.listener is not Listener.SOCKET:
        return ApiError(403, SOCKET_ONLY)
    return ApiError(400, "found the tag '', expected device/tag")


def parse_override_request(method: str, tag: str, query: str, *, who: str) -> OverrideRequest:
    """Parse an override request for a tag from the user `who`. Raises `ValueError`."""
    fields = last_values(query)
    unknown = sorted(set(fields) - set(_KEYS))
    if unknown:
        raise ValueError(f"unknown parameter {unknown[0]!r}, expected {', '.join(_KEYS)}")
    if tag.count("/") != 1:
        raise ValueError(f"found the tag {tag!r}, expected device/tag")
    action = fields.get("do", "release" if method == "DELETE" else "")
    if action not in {"substitute", "block", "inhibit"} and not (method == "DELETE" and action == "release"):
        raise ValueError(f"do: found {action!r}, expected substitute, block or inhibit")
    if (action == "substitute") != ("value" in fields):
        raise ValueError("value: required with do=substitute, and not allowed otherwise")
    reason = printable("why", fields.get("why", ""))
    claimed = printable("by", fields.get("by", ""), NAME_CHARACTERS_MAX)
    return OverrideRequest(
        action="release" if method == "DELETE" else action,  # type: ignore[arg-type]  # validated above
        tag=tag,
        by=audit_name(who, claimed),
        value=fields.get("value"),
        why=reason,
        for_ns=parse_duration_parameter("for", fields["for"]) if "for" in fields else None,
    )
