"""Path → answer: health, metrics, points, status, history, frames, ways, and what people do to tags."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias
from urllib.parse import parse_qs, urlsplit

import msgspec

from gateway.aio.threads import Worker
from gateway.api.answers import Pending, Response, refusal
from gateway.api.http_frames import BadQuestion, frames, link_of
from gateway.api.operators import PATH as INTERVENTIONS_PATH
from gateway.api.operators import override_request_of
from gateway.core.history import Page
from gateway.features.explain.api import PATH as EXPLAIN_PATH
from gateway.features.explain.api import ExplainSource
from gateway.features.explain.api import question_of as explain_question_of
from gateway.pipeline.views.history import HistorySource, QuestionError, answer_of, question_of
from gateway.pipeline.views.interventions import InterventionList, OperatorSource
from gateway.pipeline.views.source import StatusSource

if TYPE_CHECKING:
    from gateway.api.metrics import Exposition

_log = logging.getLogger("gateway.api")

FRAMES_PATH: Final = "/v1/links/NAME/frames"
Others: TypeAlias = Callable[[bytes, str, str, str], Response | Pending | None]
"""As `Handler`; None: the request is for nobody of them."""
_METHODS: Final = frozenset({b"GET", b"HEAD"})


def nobody(_method: bytes, _path: str, _query: str, _who: str) -> None:
    """There are no others."""


class Routes:
    """Path → answer, from one source."""

    def __init__(
        self,
        source: StatusSource,
        history: HistorySource | None = None,
        explain: ExplainSource | None = None,
        operators: OperatorSource | None = None,
        *,
        worker: Worker,
        others: Others = nobody,
        time_zone: Callable[[], str | None] = lambda: None,
    ) -> None:
        self._time_zone: Final = time_zone
        self._operators: Final = operators
        self._others: Final = others
        self._worker: Final = worker
        self._source: Final = source
        self._history_source: Final = history
        self._exposition: Exposition | None = None  # until somebody scrapes
        self._paths: Final[dict[str, Callable[[str, str], Response | Pending]]] = {
            "/healthz": self._health,
            "/livez": self._liveness,
            "/metrics": self._metrics,
            "/v1/points": self._points,
            "/v1/status": self._status,
        }
        if history is not None:
            self._paths["/v1/history"] = self._history
        if explain is not None:
            self._paths[EXPLAIN_PATH] = partial(_explained, explain)

    def answer(
        self, method: bytes, target: bytes, accept: str, *, is_local: bool = True, who: str = ""
    ) -> Response | Pending:
        """The answer to one request; never raises. `is_local`: asked from this machine.

        `who` may change things; empty for who may only look.
        """
        try:
            url = urlsplit(target.decode("ascii"))
        except ValueError:
            return refusal(400, "the request target is not a path")
        if self._operators is not None and url.path.startswith(INTERVENTIONS_PATH):
            return _intervened(self._operators, method, url.path, url.query, who)
        if (answer := self._others(method, url.path, url.query, who)) is not None:
            return answer
        link = link_of(url.path)
        if method not in _METHODS and not (link is not None and method == b"PUT"):
            allowed = "GET, HEAD" if link is None else "GET, HEAD, PUT"
            expected = "GET" if link is None else "GET or PUT"
            return refusal(
                405,
                f"{method.decode('ascii')} is not served here, expected {expected}",
                ("Allow", allowed),
            )
        if link is not None:
            return self._frames(method, link, url.query, is_local=is_local)
        handler = self._paths.get(url.path)
        if handler is None:
            return refusal(404, f"nothing at {url.path}; there are {', '.join((*self._paths, FRAMES_PATH))}")
        try:
            return handler(url.query, accept)
        except Exception:  # noqa: BLE001 - a fault of one page must not stop the gateway; it is logged
            _log.exception("cannot answer a request", extra={"path": url.path})
            return refusal(500, f"{url.path} failed; the log of the gateway has the details")

    def _health(self, _query: str, _accept: str) -> Response:
        health = self._source.health()
        return Response(200 if health.ok else 503, msgspec.json.encode(health))

    def _liveness(self, _query: str, _accept: str) -> Response:
        liveness = self._source.liveness()
        return Response(200 if liveness.ok else 503, msgspec.json.encode(liveness))

    def _metrics(self, _query: str, accept: str) -> Response | Pending:
        if self._exposition is not None:
            return _scraped(self._exposition, accept)
        pending = Pending(is_brief=True)

        def loaded(kind: type[Exposition]) -> None:
            self._exposition = self._exposition or kind(self._source)
            try:
                pending.answer(_scraped(self._exposition, accept))
            except Exception as error:  # noqa: BLE001 - as in `answer`
                self._failed("/metrics", pending, error)

        self._worker.submit(_load_exposition, done=loaded, failed=partial(self._failed, "/metrics", pending))
        return pending

    def _points(self, query: str, _accept: str) -> Response | Pending:
        fields = parse_qs(query, keep_blank_values=True)
        unknown = sorted(set(fields) - {"since"})
        if unknown:
            return refusal(400, f"unknown parameter {unknown[0]!r}, expected since")
        text = fields.get("since", ["0"])[-1]
        if not text.isascii() or not text.isdigit() or len(text) > 19:
            return refusal(
                400, f"since: found {text!r}, expected the counter of an earlier answer, a whole number"
            )
        pending = Pending(is_brief=True)
        self._make_aside("/v1/points", self._source.points(int(text)), pending)
        return pending

    def _make_aside(self, path: str, make: Callable[[], object], pending: Pending) -> None:
        """Answer with what `make()` returns, worked out and encoded on the thread: it may be megabytes."""
        failed = partial(self._failed, path, pending)
        self._worker.submit(
            lambda: Response(200, msgspec.json.encode(make())), done=pending.answer, failed=failed
        )

    def _failed(self, path: str, pending: Pending, error: BaseException) -> None:
        _log.error("cannot answer a request", extra={"path": path}, exc_info=error)
        pending.answer(refusal(500, f"{path} failed; the log of the gateway has the details"))

    def _frames(self, method: bytes, link: str, query: str, *, is_local: bool) -> Response:
        if not is_local:
            return refusal(403, "the frames of a link are shown on the gateway itself only, at 127.0.0.1")
        try:
            return Response(200, frames(self._source, method=method, link=link, query=query))
        except BadQuestion as question:
            return refusal(question.code, question.error)
        except Exception:  # noqa: BLE001 - as above
            _log.exception("cannot show the frames of a link", extra={"link": link})
            return refusal(500, "the frames cannot be shown; the log of the gateway has the details")

    def _status(self, _query: str, _accept: str) -> Response:
        return Response(200, msgspec.json.encode(self._source.status()))

    def _history(self, query: str, _accept: str) -> Response | Pending:
        source = self._history_source
        assert source is not None
        try:
            question = question_of(query, source.wall_ns(), self._time_zone())
        except QuestionError as error:
            return refusal(400, str(error))
        pending = Pending()

        def done(page: Page) -> None:
            self._make_aside("/v1/history", lambda: answer_of(question, page), pending)

        def failed(code: int, reason: str) -> None:
            pending.answer(refusal(code, reason))

        give_up = source.ask(question, done=done, failed=failed)
        if give_up is None:
            return refusal(
                503, "enough questions about the past are at work, try again", ("Retry-After", "1")
            )
        pending.give_up = give_up
        return pending


def _load_exposition() -> type[Exposition]:
    """On a thread: Prometheus' library takes a while, and many gateways are never scraped."""
    from gateway.api.metrics import Exposition

    return Exposition


def _scraped(exposition: Exposition, accept: str) -> Response:
    body, content_type = exposition.write(accept)
    return Response(200, body, content_type)


def _intervened(source: OperatorSource, method: bytes, path: str, query: str, who: str) -> Response | Pending:
    if method in _METHODS and path == INTERVENTIONS_PATH:
        return Response(200, msgspec.json.encode(source.held()))
    if method not in {b"PUT", b"DELETE"}:
        expected = f"GET of {INTERVENTIONS_PATH}, or PUT or DELETE of a tag below it"
        return refusal(405, f"found {method.decode('ascii')}, expected {expected}", ("Allow", "PUT, DELETE"))
    if not who:
        return refusal(403, "who changes things comes by the socket `control` in the state directory")
    try:
        override = override_request_of(method, path, query, who=who)
    except ValueError as wrong:
        return refusal(400, str(wrong))
    pending = Pending(is_brief=True)

    def done(held: InterventionList) -> None:
        pending.answer(Response(200, msgspec.json.encode(held)))

    source.execute(override, done=done, refused=lambda code, why: pending.answer(refusal(code, why)))
    return pending


def _explained(source: ExplainSource, query: str, _accept: str) -> Response:
    try:
        return Response(200, msgspec.json.encode(source.explain(explain_question_of(query))))
    except ValueError as error:
        return refusal(400, str(error))
