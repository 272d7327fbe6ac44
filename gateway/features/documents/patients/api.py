"""`/v1/patients`: which devices measure whom, and what people at the bed say about it.

Only over the control socket: whoever may use it may know who the patients are.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, Literal, Protocol
from urllib.parse import parse_qs

import msgspec

from gateway.api.handlers import (
    bad_request,
    explain_list,
    not_served,
)
from gateway.api.query import (
    signed_by,
)
from gateway.api.request import Answer, Listener, Refused, Request, answer
from gateway.api.route import Fallback, Route
from gateway.config.time_parsing import moment_ns
from gateway.core.role import Role

if TYPE_CHECKING:  # the command line imports this module
    from gateway.api.ports import Ports

PATH: Final = "/v1/patients"
ACTIONS: Final = ("confirm", "release")
_KEYS: Final = ("do", "device", "number", "authority", "at", "by")


class DeviceView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One device that stands at a bed."""

    device: str
    bed: str
    patient: str = ""  # number of the patient whose values it measures; empty: nobody's
    authority: str = ""
    since: str = ""
    by: str = ""  # who said so
    in_bed: str = ""  # number of the patient who lies there, as admissions say it


class DeviceList(msgspec.Struct, frozen=True):
    """All of them."""

    devices: tuple[DeviceView, ...]


class PatientRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What somebody at the bed says."""

    action: Literal["confirm", "release"]
    device: str
    number: str = ""  # empty: of the patient who lies in the bed
    authority: str = ""
    at_ns: int  # since when
    by: str


class PatientSource(Protocol):
    """The assignments of devices to patients. Both methods write to the audit first, and raise `Refused`."""

    async def look(self, *, by: str) -> DeviceList:
        """Return the list."""
        ...

    async def execute(self, request: PatientRequest) -> DeviceList:
        """Change an assignment, and return the list."""
        ...


class _DocumentService(Protocol):
    """The service `documents`."""

    def patient_source(self) -> PatientSource | None: ...


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes."""

    def source(request: Request) -> PatientSource:
        service = ports.service(_DocumentService)
        patients = None if service is None else service.patient_source()
        if patients is None:
            raise not_served(request)
        return patients

    async def show(request: Request) -> Answer:
        return answer(await source(request).look(by=request.caller.name))

    async def change(request: Request) -> Answer:
        patients = source(request)
        with bad_request():
            wanted = request_of(request.query, ports.clock.wall_ns(), who=request.caller.name)
        return answer(await patients.execute(wanted))

    def explain(request: Request) -> Refused:
        source(request)
        if request.path == PATH and request.listener is not Listener.SOCKET:
            return Refused(
                403, "patients are known only to who comes by the socket `control` in the state directory"
            )
        return explain_list(request, PATH)

    route = partial(Route, path="/patients", role=Role.OPERATOR, served=Listener.SOCKET, gives=DeviceList)
    return (
        route(method="GET", handle=show, summary="Which device measures which patient."),
        route(method="PUT", handle=change, summary="Confirm or release the patient of a device."),
        Fallback(PATH, explain),
    )


def request_of(query: str, now_ns: int, *, who: str) -> PatientRequest:
    """Raises ValueError, for people."""
    found = parse_qs(query, keep_blank_values=True, max_num_fields=len(_KEYS))
    for key, texts in found.items():
        if key not in _KEYS or len(texts) > 1:
            raise ValueError(
                f"found {key} {len(texts)} times, expected each of {', '.join(_KEYS)} once at most"
            )
    fields = {key: texts[0].strip() for key, texts in found.items()}
    action = fields.get("do", "")
    if action not in ACTIONS:
        raise ValueError(f"do: found {action!r}, expected {' or '.join(ACTIONS)}")
    if not fields.get("device"):
        raise ValueError("device: found none, expected the name of a device")
    at_ns = moment_ns(fields["at"], now_ns) if fields.get("at") else now_ns
    if at_ns > now_ns:
        raise ValueError("at: found a time to come, expected one that has passed")
    claimed = fields.get("by", "")
    return PatientRequest(
        action="confirm" if action == "confirm" else "release",
        device=fields["device"],
        number=fields.get("number", ""),
        authority=fields.get("authority", ""),
        at_ns=at_ns,
        by=signed_by(who, claimed),
    )
