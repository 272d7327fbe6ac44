"""What the console answers of the API by itself besides tags, for the description of the API."""

from __future__ import annotations

from typing import Final

from gateway.api.certificates import CertificateInfo
from gateway.api.questions import HistoryRowsQuery
from gateway.api.request import Answer, Request
from gateway.api.route import Route
from gateway.console.certificate_pages import Upload
from gateway.core.errors import InvariantError
from gateway.core.role import Role


async def _elsewhere(request: Request) -> Answer:
    raise InvariantError(f"{request.path} is served by `gateway.console.app`")


OWN_ROUTES: Final = (
    Route(
        method="GET",
        path="/history.csv",
        role=Role.VIEWER,
        handle=_elsewhere,
        summary="Past values as a table for spreadsheets, in the plant's time, however many there are.",
        query=HistoryRowsQuery,
    ),
    Route(
        method="GET",
        path="/certificate",
        role=Role.VIEWER,
        handle=_elsewhere,
        summary="The certificate that browsers get; null without TLS.",
        gives=CertificateInfo | None,
    ),
    Route(
        method="PUT",
        path="/certificate",
        role=Role.ADMINISTRATOR,
        handle=_elsewhere,
        summary="Use the site's own certificate from the next connection on.",
        body=Upload,
        gives=CertificateInfo,
    ),
    Route(
        method="DELETE",
        path="/certificate",
        role=Role.ADMINISTRATOR,
        handle=_elsewhere,
        summary="Go back to the certificate that the console makes for itself.",
        gives=CertificateInfo,
    ),
)
