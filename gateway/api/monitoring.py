"""The routes that monitor a gateway: health, metrics, status, and present and past values."""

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
    """`/healthz`, `/livez`, `/metrics`, `/status` and `/points`."""

    def __init__(self, source: StatusSource, worker: Worker) -> None:
        """`worker` encodes large responses."""
        self._source: Final = source
        self._worker: Final = worker
        self._exposition: Exposition | None = None  # until the first scrape

    def routes(self) -> tuple[Route, ...]:
        """Return the routes."""
        return (
            Route(
                method="GET",
                path="/healthz",
                role=ANYBODY,
                handle=self._health,
                summary="Whether the gateway does its work. 503: it does not.",
                served=Listener.V1,
                v1_path="/healthz",
            ),
            Route(
                method="GET",
                path="/livez",
                role=ANYBODY,
                handle=self._liveness,
                summary="Whether the process makes progress. 503: it does not.",
                served=Listener.V1,
                v1_path="/livez",
            ),
            Route(
                method="GET",
                path="/metrics",
                role=Role.VIEWER,
                handle=self._metrics,
                summary="Metrics as text for Prometheus, which sends a token.",
                served=Listener.V1 | Listener.API,
                v1_path="/metrics",
            ),
            Route(
                method="GET",
                path="/points",
                role=Role.VIEWER,
                handle=self._points,
                summary="The newest values, or those that changed since an earlier response.",
                served=Listener.V1,
            ),
            Route(
                method="GET",
                path="/status",
                role=Role.VIEWER,
                handle=self._status,
                summary="The gateway at a glance.",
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
                400, f"since: found {text!r}, expected the counter of an earlier answer, a whole number"
            )
        future: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        _encode_in_thread(self._worker, self._source.points(int(text)), future)
        return future


class _QueryFuture(asyncio.Future[Answer]):
    """Ends the query as soon as it is cancelled. A done callback could come after the worker has closed."""

    give_up: Callable[[], None]

    def cancel(self, msg: object = None) -> bool:
        is_cancelled = super().cancel(msg)
        if is_cancelled:
            self.give_up()
        return is_cancelled


def history_routes(
    source: HistorySource, worker: Worker, time_zone: Callable[[], str | None]
) -> tuple[Route, ...]:
    """Return the routes for past values. `worker` encodes them. `time_zone` returns that of the site."""

    def rows(request: Request) -> asyncio.Future[Answer]:
        try:
            question = question_of(request.form(), source.wall_ns(), time_zone())
        except QuestionError as error:
            raise Refused(400, str(error)) from None
        future = _QueryFuture()
        give_up = source.ask(
            question,
            done=lambda page: _encode_in_thread(worker, partial(answer_of, question, page), future),
            failed=lambda status, reason: settle(future, Refused(status, reason)),
        )
        if give_up is None:
            reason = "enough questions about the past are at work, try again"
            raise Refused(503, reason, headers=(("Retry-After", "1"),))
        future.give_up = give_up
        return future

    route = Route(
        method="GET",
        path="/history/rows",
        role=Role.VIEWER,
        handle=rows,
        summary="Past values one by one, or aggregates, in pages.",
        served=Listener.V1 | Listener.API | Listener.APPLICATION,
        query=HistoryRowsQuery,
        gives=HistoryAnswer,
        v1_path="/v1/history",
        is_slow=True,
    )
    in_journal = msgspec.structs.replace(
        route, path="/journal/values", summary="Its values by tag and time, in pages.", served=Listener.API
    )
    return route, in_journal


def _encode_in_thread(worker: Worker, make: Callable[[], object], future: asyncio.Future[Answer]) -> None:
    """Complete the future with the JSON of `make()`, which may be megabytes."""
    complete = partial(settle, future)
    worker.submit(lambda: answer(make()), done=complete, failed=complete)


def _import_exposition() -> type[Exposition]:
    """Prometheus' library takes a while to import, and many gateways are never scraped."""
    from gateway.api.metrics import Exposition

    return Exposition
