"""`/servers`: the clients of a server, and the table of its addresses."""

from __future__ import annotations

import codecs
from functools import partial
from typing import Annotated, Final
from urllib.parse import quote

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.ports import Ports
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.core.health.components import ComponentKind, ListenerAccess
from gateway.core.role import Role
from gateway.pipeline.plan.address_table import AddressTable, address_table
from gateway.pipeline.plan.tables.spreadsheet import csv_table, workbook
from gateway.pipeline.status.status import Status

_FILE_FORMATS: Final = {
    "csv": "text/csv; charset=utf-8",
    "xlsx": "application/vnd.openxmlformats-officedocument.spreadsheetml.sheet",
}


class AddressQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The filter and the page of an address table."""

    find: Annotated[str, msgspec.Meta(max_length=200)] = ""  # words that a row must contain
    offset: Annotated[int, msgspec.Meta(ge=0)] = 0
    limit: Annotated[int, msgspec.Meta(ge=1, le=10_000)] = 100


class ServerResource:
    """The routes under `/servers`."""

    def __init__(self, ports: Ports, worker: Worker) -> None:
        self._ports: Final = ports
        self._worker: Final = worker

    def routes(self) -> tuple[Route, ...]:
        """Return the routes."""
        return (
            Route(
                method="GET",
                path="/servers/{server}/clients",
                role=Role.ENGINEER,
                handle=self._clients,
                summary="List a server's recent and rejected clients; null if it does not listen on a port.",
                gives=ListenerAccess | None,
            ),
            Route(
                method="GET",
                path="/servers/{server}/addresses",
                role=Role.VIEWER,
                handle=self._addresses,
                summary="List the addresses at which a server offers its tags.",
                query=AddressQuery,
                gives=AddressTable,
            ),
            *(
                Route(
                    method="GET",
                    path=f"/servers/{{server}}/addresses.{suffix}",
                    role=Role.VIEWER,
                    handle=partial(self._export, suffix),
                    summary=f"Export all addresses of a server as {suffix.upper()}.",
                )
                for suffix in _FILE_FORMATS
            ),
        )

    def _server_name(self, request: Request) -> str:
        name = request.variables["server"]
        link = self._ports.site().links.get(name)
        if link is None or not link.is_server:
            raise ApiError(404, f"there is no server {name:.100}")
        return name

    def _clients(self, request: Request) -> Response:
        name = self._server_name(request)
        for verdict in self._ports.host(Status).model.report().verdicts:
            facts = verdict.facts
            if (facts.kind, facts.name) == (ComponentKind.SERVER, name) and facts.listener is not None:
                return json_response(facts.listener.entrance)
        return json_response(None)

    async def _addresses(self, request: Request) -> Response:
        name, site, query = self._server_name(request), self._ports.site(), request.fields(AddressQuery)

        def respond() -> Response:
            table = address_table(site, name, find=query.find)
            rows = table.rows[query.offset : query.offset + query.limit]
            return json_response(msgspec.structs.replace(table, rows=rows))

        return await self._worker.run(respond)

    async def _export(self, suffix: str, request: Request) -> Response:
        name, site = self._server_name(request), self._ports.site()

        def encode() -> bytes:
            table = address_table(site, name, is_file=True)
            if suffix == "csv":
                return codecs.BOM_UTF8 + csv_table(table.columns, table.rows)  # Excel needs the mark
            return workbook("Addresses", table.columns, table.rows)

        disposition = f"attachment; filename*=UTF-8''{quote(name, safe='')}-addresses.{suffix}"
        data = await self._worker.run(encode)
        return Response(200, data, _FILE_FORMATS[suffix], (("Content-Disposition", disposition),))
