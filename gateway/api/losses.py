"""`/v1/losses`: lists the unacknowledged data losses, and acknowledges them."""

from __future__ import annotations

from typing import Annotated

import msgspec

from gateway.api.handlers import bad_request
from gateway.api.query import audit_name, parameters, printable_parameter
from gateway.api.query_types import about
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.errors import StorageError
from gateway.core.health.accounting import DataLoss, DataLosses
from gateway.core.role import Role
from gateway.pipeline.delivery.losses import LossRegister


class LossAcknowledgement(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """An acknowledgement of data losses, by default of all so far."""

    why: Annotated[str, about("A comment for the audit log.")] = ""
    shown: Annotated[
        tuple[DataLoss, ...] | None, about("Only these, as they were listed. Later losses remain.")
    ] = None


def loss_routes(losses: LossRegister) -> tuple[Route, ...]:
    """Return the routes for data losses."""

    async def acknowledge(request: Request) -> Response:
        with bad_request():
            fields = parameters(request.form(without="shown"), ("why", "by"), repeated=())
            by = audit_name(request.caller.name, printable_parameter(fields, "by"))
            why = printable_parameter(fields, "why")
        shown = request.json(LossAcknowledgement).shown
        try:
            return json_response(DataLosses(await losses.acknowledge(by=by, why=why, shown=shown)))
        except StorageError as error:
            raise ApiError(503, f"{error}; nothing was acknowledged") from error

    return (
        Route(
            method="GET",
            path="/losses",
            role=Role.VIEWER,
            handle=lambda _: json_response(DataLosses(losses.current())),
            summary="List the data losses that are not acknowledged.",
            served=Listener.API | Listener.V1,
            gives=DataLosses,
        ),
        Route(
            method="POST",
            path="/losses/acknowledge",
            role=Role.OPERATOR,
            handle=acknowledge,
            summary="Acknowledge data losses, by default all so far, and return them.",
            served=Listener.API | Listener.SOCKET,
            body=LossAcknowledgement,
            gives=DataLosses,
        ),
    )
