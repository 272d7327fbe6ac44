"""The monitoring routes: health, metrics, status, and current and past values."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qs

import msgspec

from gateway.aio.threads import Worker
from gateway.api.handlers import settle
from gateway.api.questions import HistoryRowsQuery
from gateway.api.request import Answer, Listener, Refused, Request, answer
from gateway.api.route import ANYBODY, Route
from gateway.core.role import Role
from gateway.pipeline.views.history import HistoryAnswer, HistorySource, QuestionError, answer_of, question_of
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

    def _health(self, _request: Request) -> Answer:
        health = self._source.health()
        return answer(health, 200 if health.ok else 503)

    def _liveness(self, _request: Request) -> Answer:
        liveness = self._source.liveness()
        return answer(liveness, 200 if liveness.ok else 503)

    def _status(self, _request: Request) -> Answer:
        return answer(self._source.status())

    def _metrics(self, request: Request) -> Answer | Awaitable[Answer]:
        if self._exposition is None:
            return self._first_metrics(request)
        return Answer(200, *self._exposition.write(request.headers.get("accept", "")))

    async def _first_metrics(self, request: Request) -> Answer:
        exposition_type = await self._worker.run(_import_exposition)
        self._exposition = self._exposition or exposition_type(self._source)
        return Answer(200, *self._exposition.write(request.headers.get("accept", "")))

    def _points(self, request: Request) -> asyncio.Future[Answer]:
        fields = parse_qs(request.query, keep_blank_values=True)
        if unknown := sorted(set(fields) - {"since"}):
            raise Refused(400, f"unknown parameter {unknown[0]!r}, expected since")
        text = fields.get("since", ["0"])[-1]
        if not text.isascii() or not text.isdigit() or len(text) > 19:
            raise Refused(
                400, f"since: found {text!r}, expected the counter from an earlier response (an integer)"
            )
        future: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        _encode_in_thread(self._worker, self._source.points(int(text)), future)
        return future


class _QueryFuture(asyncio.Future[Answer]):
    """A future that cancels its query immediately when cancelled.

    A done callback could run after the worker has closed.
    """

    give_up: Callable[[], None]

    def cancel(self, msg: object = None) -> bool:
        is_cancelled = super().cancel(msg)
        if is_cancelled:
            self.give_up()
        return is_cancelled


def history_routes(
    source: HistorySource, worker: Worker, time_zone: Callable[[], str | None]
) -> tuple[Route, ...]:
    """Return the history routes.

    `worker` encodes the responses, and `time_zone` returns the site's time zone.
    """

    def rows(request: Request) -> asyncio.Future[Answer]:
        try:
            query = question_of(request.form(), source.wall_ns(), time_zone())
        except QuestionError as error:
            raise Refused(400, str(error)) from None
        future = _QueryFuture()
        cancel_query = source.ask(
            query,
            done=lambda page: _encode_in_thread(worker, partial(answer_of, query, page), future),
            failed=lambda status, reason: settle(future, Refused(status, reason)),
        )
        if cancel_query is None:
            reason = "too many history queries are running, retry later"
            raise Refused(503, reason, headers=(("Retry-After", "1"),))
        future.give_up = cancel_query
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


def _encode_in_thread(worker: Worker, make: Callable[[], object], future: asyncio.Future[Answer]) -> None:
    """Complete the future with the JSON of `make()`, which may be megabytes."""
    complete = partial(settle, future)
    worker.submit(lambda: answer(make()), done=complete, failed=complete)


def _import_exposition() -> type[Exposition]:
    """Import the metrics encoder lazily: the Prometheus library is slow to import, and many gateways are
    never scraped.
    """
    from gateway.api.metrics import Exposition

    return Exposition
