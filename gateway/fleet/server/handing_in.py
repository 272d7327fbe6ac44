"""The fleet server's `hand-in` action, which accepts a report that arrived on a stick."""

from __future__ import annotations

from typing import Literal

import msgspec

from gateway.fleet.errors import FleetError
from gateway.fleet.local_socket import LocalRequest
from gateway.fleet.server.admission import check_admission
from gateway.fleet.server.coordinator import Coordinator
from gateway.fleet.stick.reports import is_fingerprint_of, open_report

Outcome = Literal[
    "taken",
    "admitted",  # and the report was accepted
    "old",  # the server already has this report, or a newer one
    "unknown",  # no gateway has this name: an operator must confirm its fingerprint
    "other_key",  # the gateway with this name has a different key: needs confirmation too
]


async def submit_report(coordinator: Coordinator, request: LocalRequest, now_ms: int) -> Outcome:
    """Verify and record a report from a stick. Raises `FleetError`.

    Arguments: `report` is the text of the report file. The optional `fingerprint` admits the gateway.
    """
    signed = open_report(request.argument("report").encode())
    name = signed.member.gateway
    member = coordinator.member(name)
    keys = signed.member.signing_key, signed.member.encryption_key
    is_known = member is not None and (member.signing_key, member.encryption_key) == keys
    if not is_known:
        if "fingerprint" not in request.arguments:
            return "unknown" if member is None else "other_key"
        if not is_fingerprint_of(signed.member, request.argument("fingerprint")):
            raise FleetError(
                f"{name} was not admitted: the fingerprint of its report differs from the one you specified"
            )
        check_admission(signed.member, coordinator.members(), may_replace=True)
        await coordinator.admit(
            msgspec.structs.replace(
                signed.member, admitted_ms=now_ms, admitted_by=request.by, is_shut_out=False
            )
        )
    serials = [report.serial for report in coordinator.reports() if report.gateway == name]
    await coordinator.check_in(name, signed.report, by_stick=True)
    if serials and signed.report.serial <= serials[0]:
        return "old"
    return "taken" if is_known else "admitted"
