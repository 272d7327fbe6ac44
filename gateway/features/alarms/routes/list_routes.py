"""API routes for the filtered alarm list, "Acknowledge all" and the alarms of a tag."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, Protocol

import msgspec

from gateway.api.handlers import (
    bad_request,
)
from gateway.api.query import printable
from gateway.api.request import ApiError, Request, Response, json_response
from gateway.api.route import Route
from gateway.config.site import Site
from gateway.core.alarms import Alarms
from gateway.core.role import Role
from gateway.features.alarms.enabled import lacks_connection_alarms
from gateway.features.alarms.history_views import TAG_EVENTS_MAX, change_view
from gateway.features.alarms.operating.search import (
    AcknowledgeAll,
    Acknowledged,
    AlarmPage,
    AlarmQuery,
    AlarmSearch,
)
from gateway.features.alarms.routes.history_routes import AlarmRecords, Notifier
from gateway.features.alarms.tag_alarms import TagAlarms, tag_alarms


class SearchableAlarms(Alarms, AlarmRecords, Protocol):
    """The interface of the `alarms` service that these routes use."""

    def search(self) -> AlarmSearch:
        """Return the object that filters the alarm list."""
        ...


class AlarmListRoutes:
    """The routes `/alarms/list`, `/alarms/acknowledge` and `/alarms/tags`.

    A site without alarms has no alarm service, and its lists are empty.
    """

    def __init__(
        self,
        *,
        alarms: Callable[[], SearchableAlarms | None],
        notifying: Callable[[], Notifier | None],
        site: Callable[[], Site],
    ) -> None:
        self._alarms: Final = alarms
        self._notifying: Final = notifying
        self._site: Final = site

    def routes(self) -> tuple[Route, ...]:
        """Return the routes."""
        return (
            Route(
                method="GET",
                path="/alarms/list",
                role=Role.VIEWER,
                handle=self._list,
                summary="List the current alarms with filters and pagination, unacknowledged ones first.",
                query=AlarmQuery,
                gives=AlarmPage,
            ),
            Route(
                method="POST",
                path="/alarms/acknowledge",
                role=Role.OPERATOR,
                handle=self._acknowledge,
                summary="Acknowledge all alarms that matched a filter when you listed them.",
                body=AcknowledgeAll,
                gives=Acknowledged,
            ),
            Route(
                method="GET",
                path="/alarms/tags/{device}/{tag}",
                role=Role.VIEWER,
                handle=self._of_tag,
                summary="List the configured alarms of a tag, with their states, recipients and events.",
                gives=TagAlarms,
            ),
        )

    async def _list(self, request: Request) -> Response:
        query, alarms = request.fields(AlarmQuery), self._alarms()
        page = AlarmPage(alarms=(), count=0, sequence=0) if alarms is None else alarms.search().page(query)
        is_lacking = lacks_connection_alarms(self._site())
        return json_response(msgspec.structs.replace(page, lacks_connection_alarms=is_lacking))

    async def _acknowledge(self, request: Request) -> Response:
        body, alarms = request.json(AcknowledgeAll), self._alarms()
        with bad_request():
            body = msgspec.structs.replace(body, why=printable("why", body.why))
        if alarms is None:
            return json_response(Acknowledged(acknowledged=0))
        result = await alarms.search().acknowledge(body, by=request.caller.name)
        if result.refused and not result.acknowledged:
            raise ApiError(409, "; ".join(result.refused))
        return json_response(result)

    async def _of_tag(self, request: Request) -> Response:
        alarms, notifying = self._alarms(), self._notifying()
        if alarms is None:
            return json_response(TagAlarms(alarms=()))
        source = "{device}/{tag}".format_map(request.variables)
        statuses = () if notifying is None else notifying.recipients()
        result = tag_alarms(source, alarms, self._site(), statuses)
        if result.alarms:
            changes, actions = await alarms.history_since(0, source=source, newest=TAG_EVENTS_MAX)
            result = msgspec.structs.replace(
                result, changes=tuple(map(change_view, reversed(changes))), actions=tuple(reversed(actions))
            )
        return json_response(result)
