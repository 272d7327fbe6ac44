"""The fleet server's side of a report that came on a stick: its action `hand-in`."""

from __future__ import annotations

from typing import Literal

import msgspec

from gateway.fleet.errors import FleetError
from gateway.fleet.local_socket import Question
from gateway.fleet.server.admission import check_admission
from gateway.fleet.server.coordinator import Coordinator
from gateway.fleet.stick.reports import is_fingerprint_of, open_report

Outcome = Literal[
    "taken",
    "admitted",  # and taken
    "old",  # the server has this report already, or a newer one
    "unknown",  # no gateway has this name: a person must confirm its fingerprint
    "other_key",  # the gateway of this name has another key: as above
]


async def hand_in(coordinator: Coordinator, question: Question, now_ms: int) -> Outcome:
    """Arguments: `report`, the text of its file; `fingerprint`, as a person typed it, to admit the gateway.

    Raises `FleetError`.
    """
    signed = open_report(question.argument("report").encode())
    name = signed.member.gateway
    known = coordinator.member(name)
    keys = signed.member.signing_key, signed.member.encryption_key
    is_known = known is not None and (known.signing_key, known.encryption_key) == keys
    if not is_known:
        if "fingerprint" not in question.arguments:
            return "unknown" if known is None else "other_key"
        if not is_fingerprint_of(signed.member, question.argument("fingerprint")):
            raise FleetError(
                f"{name} is not admitted: its report has another fingerprint than the one you gave"
            )
        check_admission(signed.member, coordinator.members(), may_replace=True)
        await coordinator.admit(
            msgspec.structs.replace(
                signed.member, admitted_ms=now_ms, admitted_by=question.by, is_shut_out=False
            )
        )
    serials = [report.serial for report in coordinator.reports() if report.gateway == name]
    await coordinator.check_in(name, signed.report, by_stick=True)
    if serials and signed.report.serial <= serials[0]:
        return "old"
    return "taken" if is_known else "admitted"
