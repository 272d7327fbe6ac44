"""`GET /watchlist`, on the HTTP service, the control socket and the console's API."""

from gateway.api.ports import Ports
from gateway.api.request import Answer, Listener, Refused, Request, answer
from gateway.api.route import Route
from gateway.core.role import Role
from watchlist.payloads import WatchedTag
from watchlist.service import Watchlist


def routes(ports: Ports) -> list[Route]:
    """Return the feature's routes."""

    def list_tags(_request: Request) -> Answer:
        watchlist = ports.service(Watchlist)
        if watchlist is None:
            raise Refused(404, "the configuration has no section 'watchlist'")
        return answer(watchlist.tags())

    return [
        Route(
            method="GET",
            path="/watchlist",
            role=Role.VIEWER,
            handle=list_tags,
            summary="List the watched tags with their last values.",
            served=Listener.API | Listener.V1,
            gives=list[WatchedTag],
        )
    ]
