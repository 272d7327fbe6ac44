"""Converts requests into manual overrides, and those into views and audit records."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

import msgspec

from gateway.core.clock import Clock
from gateway.core.contracts.address_doubts import AddressDoubt
from gateway.core.point import Point, Value
from gateway.pipeline.commands.audit import InterventionRecord
from gateway.pipeline.commands.interventions import (
    Intervention,
    Kind,
    format_time,
    is_substitutable,
)
from gateway.pipeline.commands.override_targets import OverrideTargets
from gateway.pipeline.flow.hub import Hub
from gateway.pipeline.translate.command_value import InvalidPayloadError, value_from_text
from gateway.pipeline.translate.payload import rfc3339
from gateway.pipeline.views.interventions import (
    InterventionList,
    InterventionView,
    OverrideRequest,
)

_KINDS: Final = {
    "substitute": Kind.SUBSTITUTED,
    "block": Kind.OUT_OF_SERVICE,
    "inhibit": Kind.INHIBITED,
}


class OverrideRejectedError(Exception):
    """A rejected override request, with an HTTP status code and a reason."""

    def __init__(self, code: int, reason: str) -> None:
        super().__init__(reason)
        self.code: Final = code


def requested_override(
    request: OverrideRequest, hub: Hub, targets: OverrideTargets, clock: Clock
) -> Intervention:
    """Return the override that a request asks for. Raises `OverrideRejectedError`."""
    point = hub.image.point(*request.tag.split("/"))
    if point is None:
        raise OverrideRejectedError(404, f"unknown tag {request.tag}")
    if any(layout.device == point.device for layout in hub.supplied):
        reason = f"{request.tag} is part of a record, which cannot be changed: override its source instead"
        raise OverrideRejectedError(409, reason)
    kind = _KINDS[request.action]
    if kind is Kind.INHIBITED and not point.writable:
        raise OverrideRejectedError(409, f"{request.tag} is read-only: there is no control to inhibit")
    now_ns = clock.wall_ns()
    return Intervention(
        tag=targets.identity(request.tag),
        unit="" if request.value is None else point.unit,
        kind=kind,
        value=_value(point, request.value) if request.value is not None else None,  # type: ignore[arg-type]  # `_value` never returns bytes
        by=request.by,
        why=request.why,
        since_ns=now_ns,
        until_ns=None if request.for_ns is None else now_ns + request.for_ns,
        is_time_uncertain=request.for_ns is not None and not clock.is_synchronised(),
    )


def override_view(
    intervention: Intervention, name: str, targets: OverrideTargets, unconfirmed: str
) -> InterventionView:
    """Return an override as it is listed for the tag `name`."""
    shown = targets.substitute(intervention)
    return InterventionView(
        tag=name,
        kind=intervention.kind.value,
        value=shown if isinstance(shown, int | float) else intervention.value,
        by=intervention.by,
        why=intervention.why,
        since=format_time(intervention.since_ns),
        until=None if intervention.until_ns is None else format_time(intervention.until_ns),
        is_known=bool(targets.of(intervention).names),
        unconfirmed=unconfirmed or msgspec.UNSET,
    )


def doubt_views(
    doubts: Iterable[AddressDoubt], targets: OverrideTargets, by: str
) -> Iterator[InterventionView]:
    """List the tags whose addresses are in doubt as inhibited, because they are released in the same way."""
    for doubt in doubts:
        since = format_time(doubt.since_ns)
        for name in doubt.tags:
            effect = (
                "removes its other override instead"
                if targets.releasable_as(name)
                else "confirms all of them"
            )
            why = f"{doubt.reason}. A release of this tag {effect}."
            yield InterventionView(tag=name, kind=Kind.INHIBITED.value, by=by, why=why, since=since)


def confirmation_record(request: OverrideRequest, doubt: AddressDoubt, now_ns: int) -> InterventionRecord:
    """Return the record of a release that confirms addresses."""
    time, why = rfc3339(now_ns) or str(now_ns), "; ".join(filter(None, (request.why, doubt.reason)))
    return InterventionRecord(time=time, by=request.by, tag=request.tag, did="confirmed addresses", why=why)


def override_response(
    request: OverrideRequest, views: list[InterventionView], *, is_pair: bool
) -> InterventionList:
    """Return the response to a request that is in effect on this gateway. `views` are those of its tag."""
    is_unconfirmed = (
        is_pair
        and request.action in {"inhibit", "block"}
        and any(
            view.kind == _KINDS[request.action].value and isinstance(view.unconfirmed, str) for view in views
        )
    )
    return InterventionList(interventions=tuple(views), partner_may_write=is_unconfirmed or msgspec.UNSET)


def _value(point: Point, text: str) -> Value:
    try:
        value = value_from_text(point, text.encode())
    except InvalidPayloadError as error:
        raise OverrideRejectedError(400, f"{point.name}: {error}") from None
    if not is_substitutable(value):
        raise OverrideRejectedError(
            409, f"{point.name} is of type {point.type.value}, which cannot be substituted"
        )
    return value


def audit_record(
    name: str, intervention: Intervention, did: str, *, by: str, why: str, now_ns: int
) -> InterventionRecord:
    """Return the record of a change to the override of the tag `name`."""
    return InterventionRecord(
        time=rfc3339(now_ns) or str(now_ns),
        by=by,
        tag=name,
        did=did,
        value=intervention.value,
        why=why,
        until=None if intervention.until_ns is None else format_time(intervention.until_ns),
    )
