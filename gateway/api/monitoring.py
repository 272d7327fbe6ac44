"""The monitoring routes: health, metrics, status, and current and past values."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qs

import msgspec

from gateway.aio.tasks.threads import Worker
from gateway.api.handlers import complete_future
from gateway.api.query_types import HistoryRowsQuery
from gateway.api.request import ApiError, Listener, Request, Response, json_response
from gateway.api.route import ANYBODY, Route
from gateway.core.role import Role
from gateway.pipeline.views.history import (
    HistoryAnswer,
    HistorySource,
    build_response,
    parse_query,
)
from gateway.pipeline.views.history_spans import HistoryQueryError
from gateway.pipeline.views.source import Status, StatusSource

if TYPE_CHECKING:
    from gateway.api.metrics import Exposition


class StatusResource:
    """The handlers of `/healthz`, `/livez`, `/metrics`, `/status` and `/points`."""

    def __init__(self, source: StatusSource, worker: Worker) -> None:
        """`worker` encodes large responses."""
        self._source: Final = source
        self._worker: Final = worker
        self._exposition: Exposition | None = None  # created on the first scrape

    def routes(self) -> tuple[Route, ...]:
        """Return the monitoring routes."""
        return (
            Route(
                method="GET",
                path="/healthz",
                role=ANYBODY,
                handle=self._health,
                summary="Check the gateway's health. Returns 503 if it is unhealthy.",
                served=Listener.V1,
                v1_path="/healthz",
            ),
            Route(
                method="GET",
                path="/livez",
                role=ANYBODY,
                handle=self._liveness,
                summary="Check the process's liveness. Returns 503 if it is not making progress.",
                served=Listener.V1,
                v1_path="/livez",
            ),
            Route(
                method="GET",
                path="/metrics",
                role=Role.VIEWER,
                handle=self._metrics,
                summary="Get the metrics in Prometheus text format. The scraper authenticates with a token.",
                served=Listener.V1 | Listener.API,
                v1_path="/metrics",
            ),
            Route(
                method="GET",
                path="/points",
                role=Role.VIEWER,
                handle=self._points,
                summary="Get the latest values, or those that changed since an earlier response.",
                served=Listener.V1,
            ),
            Route(
                method="GET",
                path="/status",
                role=Role.VIEWER,
                handle=self._status,
                summary="Get the gateway's status.",
                served=Listener.V1 | Listener.API,
                gives=Status,
            ),
        )

    def _health(self, _request: Request) -> Response:
        health = self._source.health()
        return json_response(health, 200 if health.ok else 503)

    def _liveness(self, _request: Request) -> Response:
        liveness = self._source.liveness()
        return json_response(liveness, 200 if liveness.ok else 503)

    def _status(self, _request: Request) -> Response:
        return json_response(self._source.status())

    def _metrics(self, request: Request) -> Response | Awaitable[Response]:
        if self._exposition is None:
            return self._first_metrics(request)
        return Response(200, *self._exposition.write(request.headers.get("accept", "")))

    async def _first_metrics(self, request: Request) -> Response:
        exposition_type = await self._worker.run(_import_exposition)
        self._exposition = self._exposition or exposition_type(self._source)
        return Response(200, *self._exposition.write(request.headers.get("accept", "")))

    def _points(self, request: Request) -> asyncio.Future[Response]:
        fields = parse_qs(request.query, keep_blank_values=True)
        if unknown := sorted(set(fields) - {"since"}):
            raise ApiError(400, f"unknown parameter {unknown[0]!r}, expected since")
        text = fields.get("since", ["0"])[-1]
        if not text.isascii() or not text.isdigit() or len(text) > 19:
            raise ApiError(
                400, f"since: found {text!r}, expected the counter from an earlier response (an integer)"
            )
        future: asyncio.Future[Response] = asyncio.get_running_loop().create_future()
        _encode_in_thread(self._worker, self._source.points(int(text)), future)
        return future


class _QueryFuture(asyncio.Future[Response]):
    """A future that cancels its query immediately when cancelled.

    A done callback could run after the worker has closed.
    """

    cancel_query: Callable[[], None]

    def cancel(self, msg: object = None) -> bool:
        is_cancelled = super().cancel(msg)
        if is_cancelled:
            self.cancel_query()
        return is_cancelled


def history_routes(
    source: HistorySource, worker: Worker, time_zone: Callable[[], str | None]
) -> tuple[Route, ...]:
    """Return the history routes.

    `worker` encodes the responses, and `time_zone` returns the site's time zone.
    """

    def rows(request: Request) -> asyncio.Future[Response]:
        try:
            query = parse_query(request.form(), source.wall_ns(), time_zone())
        except HistoryQueryError as error:
            raise ApiError(400, str(error)) from None
        future = _QueryFuture()
        cancel_query = source.query(
            query,
            done=lambda page: _encode_in_thread(worker, partial(build_response, query, page), future),
            failed=lambda status, reason: complete_future(future, ApiError(status, reason)),
        )
        if cancel_query is None:
            reason = "too many history queries are running, retry later"
            raise ApiError(503, reason, headers=(("Retry-After", "1"),))
        future.cancel_query = cancel_query
        return future

    route = Route(
        method="GET",
        path="/history/rows",
        role=Role.VIEWER,
        handle=rows,
        summary="Get past values or aggregates, paginated.",
        served=Listener.V1 | Listener.API | Listener.APPLICATION,
        query=HistoryRowsQuery,
        gives=HistoryAnswer,
        v1_path="/v1/history",
        is_slow=True,
    )
    in_journal = msgspec.structs.replace(
        route,
        path="/journal/values",
        summary="Get the journal's values by tag and time, paginated.",
        served=Listener.API,
    )
    return route, in_journal


def _encode_in_thread(worker: Worker, make: Callable[[], object], future: asyncio.Future[Response]) -> None:
    """Complete the future with the JSON of `make()`, which may be megabytes."""
    complete = partial(complete_future, future)
    worker.submit(lambda: json_response(make()), done=complete, failed=complete)


def _import_exposition() -> type[Exposition]:
    """Import the metrics encoder lazily: the Prometheus library is slow to import, and many gateways are
    never scraped.
    """
    from gateway.api.metrics import Exposition

    return Exposition
