"""Authorises requests to `/api/v1` and passes them to their routes."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Awaitable, Iterable
from typing import Final, cast
from urllib.parse import unquote

import msgspec

from gateway.aio.tasks.cancellation import stray_cancellation_as_error
from gateway.aio.tasks.pacing import Pacer
from gateway.aio.tasks.threads import WorkerClosedError
from gateway.api.request import APPLICATION, VALUES_MAX, ApiError, Caller, Listener, Request, Response
from gateway.api.route import Fallback, Route, check_response
from gateway.api.route_table import API, FeatureRoutes, RouteTable
from gateway.api.unknown_keys import UnknownKeys, check_keys
from gateway.core.encoding.large_json import count_values
from gateway.core.errors import InvariantError
from gateway.core.role import Role

LOCKED: Final = "locked"  # pages check for this value, and resume after the password is entered
_WARNINGS_KEPT: Final = 100  # so that a program's every request is not logged
_log = logging.getLogger("gateway.management")


async def _has_too_many_values(body: bytes) -> bool:
    """Return whether a JSON body has too many values.

    It counts in slices, because decoding millions would block the event loop for seconds.
    """
    pacer, total = Pacer(), 0
    for values in count_values(body):
        total += values
        if total > VALUES_MAX:
            return True
        await pacer.pause()
    return False


class Router:
    """Checks each request against the declaration of its route. Never raises for invalid client input."""

    def __init__(
        self,
        routes: Iterable[Route | Fallback],
        of_features: Iterable[FeatureRoutes] = (),
        *,
        reserved: Iterable[str] = (),
    ) -> None:
        """The arguments are those of `RouteTable`."""
        self.table: Final = RouteTable(API, routes, of_features, reserved=reserved)
        self._warned: Final[deque[tuple[str, ...]]] = deque(maxlen=_WARNINGS_KEPT)

    async def respond(self, request: Request) -> Response:
        """Return the route's response, or an error response."""
        try:
            route, variables = self._find(request)
            if len(request.body) > VALUES_MAX and await _has_too_many_values(request.body):
                request = msgspec.structs.replace(request, has_too_many_values=True)
            headers = self._check_keys(route, request)
            result = route.handle(msgspec.structs.replace(request, variables=variables))
            if not isinstance(result, Response):
                if route.takes_upload:
                    raise TypeError(f"{route} takes an upload, which only the control socket can pass on")
                with stray_cancellation_as_error():
                    result = check_response(await cast("Awaitable[Response]", result))
            return msgspec.structs.replace(result, headers=result.headers + headers) if headers else result
        except ApiError as error:
            return error.to_response()
        except WorkerClosedError:
            return ApiError(503, "the service stopped during the request").to_response()
        except InvariantError:
            raise
        except (Exception, SystemExit):  # noqa: BLE001 - the traceback is logged; the console keeps working
            log_fields = {"method": request.method, "path": request.path}
            if feature := self.table.feature_of(API + request.path):
                log_fields["feature"] = feature
            _log.exception("request failed", extra=log_fields)
            return ApiError(500, "see the gateway log for details").to_response()

    def _check_keys(self, route: Route, request: Request) -> tuple[tuple[str, str], ...]:
        """Apply the route's rule for unknown keys, and return the header with a warning, if any."""
        if route.unknown_keys is UnknownKeys.AS_IN_BODY or request.has_too_many_values:
            return ()
        warning = check_keys(request.body, route.unknown_keys, kind=route.body, response=route.gives)
        if not warning:
            return ()
        facts = {"route": str(route), "by": request.caller.issuer, "reason": warning}
        if (key := tuple(facts.values())) not in self._warned:
            self._warned.append(key)
            _log.warning("a request has unknown keys", extra=facts)
        return (("Warning", f'299 - "{warning}"'),)

    def _find(self, request: Request) -> tuple[Route, dict[str, str]]:
        segments = [unquote(segment) for segment in f"{API}/{request.path.strip('/')}".split("/")[1:]]
        declared, values = next(iter(self.table.matches(segments)), ({}, []))
        visible = Listener.API | request.listener
        routes = {method: route for method, route in declared.items() if route.served & visible}
        if not routes:
            raise ApiError(404, f"nothing at {request.path:.200}")
        if request.method not in routes:
            allowed = ", ".join(routes)
            raise ApiError(
                405, f"{request.method} is not allowed here", expected=allowed, headers=(("Allow", allowed),)
            )
        route, caller = routes[request.method], request.caller
        if not (caller.is_locked and route.for_locked):
            _authorise(caller, route.role)
        _authorise_display(caller, route)
        if caller.kind == APPLICATION and Listener.APPLICATION not in route.served:
            raise ApiError(
                403, f"{caller.name} is an application: this route is not available to applications"
            )
        return route, self.table.variables(route, values)


def _authorise(caller: Caller, needed: Role | None) -> None:
    if needed is None:
        return
    if caller.is_locked:
        raise ApiError(401, "this session is locked: enter your password again", found=LOCKED)
    if caller.role is None:
        raise ApiError(401, "log in, or send the header `Authorization: Bearer TOKEN`")
    if caller.role < needed:
        role_name = caller.role.name.lower()
        raise ApiError(
            403,
            f"{caller.name} has the role {role_name}",
            found=role_name,
            expected=f"{needed.name.lower()} or above",
        )


def _authorise_display(caller: Caller, route: Route) -> None:
    """Reject changes from a display, because there is no user whom the audit log could name."""
    if caller.kind == "display" and route.method != "GET" and not route.for_displays:
        raise ApiError(
            403, f"{caller.name} is a display, which is view-only", found="display", expected="a person"
        )
