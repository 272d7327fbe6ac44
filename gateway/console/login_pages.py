"""Login pages: name and password, the first administrator's setup code, OpenID Connect and display URLs."""

from __future__ import annotations

import hmac
from typing import Any, Final, Literal
from urllib.parse import parse_qs, quote, unquote

import msgspec
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from gateway.api.management.gateway_link import GatewayLink, GatewayUnavailableError
from gateway.api.management.wire import Reply
from gateway.api.request import ApiError
from gateway.console.frame import Frame
from gateway.console.page import retry_after_headers
from gateway.console.responses import to_http_response
from gateway.console.visitors import Visitors, client_address, is_same_origin

OPENID_RETURN_PATH: Final = "openid-return"  # must match `gateway.api.management.auth.openid`
_STATE_COOKIE: Final = "gateway-openid"  # cookie that proves that the returning browser started the login
_TARGET_COOKIE: Final = "gateway-openid-to"  # cookie with the page to open after that login
_TARGET_BYTES_MAX: Final = 2000  # proxies limit the size of headers; a longer target leads to the overview
_STATE_S: Final = 600
FORM_BYTES_MAX: Final = 20_000
DEVICE_COOKIE: Final = "gateway-device"  # cookie that identifies a browser from which the user has logged in
_DEVICE_S: Final = 400 * 86_400  # the longest cookie lifetime that browsers accept
_CROSS_SITE_MESSAGE: Final = "cross-site form submission rejected"


class LoginPages:
    """The login and logout routes. The forms work without JavaScript.

    A page whose session has ended logs in again in place, using JSON.
    """

    def __init__(self, frame: Frame, gateway: GatewayLink, visitors: Visitors) -> None:
        self._frame: Final = frame
        self._gateway: Final = gateway
        self._visitors: Final = visitors

    def routes(self) -> tuple[Route, ...]:
        """Return the routes.

        All are directly below the URL prefix, because cookies default to the page's path.
        """
        return (
            Route("/login", self._login, methods=["GET", "POST"]),
            Route("/first-login", self._first_login, methods=["POST"]),
            Route("/openid-login", self._to_provider),
            Route(f"/{OPENID_RETURN_PATH}", self._from_provider),
            Route("/display", self._display, methods=["GET", "POST"]),
            Route("/logout", self._logout, methods=["POST"]),
        )

    async def _login(self, request: Request) -> Response:
        if request.method == "GET":
            if _wants_json(request):
                return await self._current_user(request)
            params = request.query_params
            return await self._render_form(request, {name: params.get(name, "") for name in ("to", "as")})
        fields = await self._fields(request)
        body = {"name": fields.get("name", ""), "password": fields.get("password", "")}
        return await self._submit_login(request, "/session", body, fields)

    async def _first_login(self, request: Request) -> Response:
        fields = await self._fields(request)
        if fields.get("password") != fields.get("again"):
            return await self._render_form(request, fields, ApiError(400, "the passwords do not match"))
        body = {name: fields.get(name, "") for name in ("code", "name", "password")}
        return await self._submit_login(request, "/first-administrator", body, fields)

    async def _submit_login(
        self, request: Request, path: str, body: dict[str, str], fields: dict[str, str]
    ) -> Response:
        device = request.cookies.get(DEVICE_COOKIE, "")
        payload = body | {"agent": request.headers.get("user-agent", ""), "device": device}
        credential, _ = self._visitors.credential(request)
        try:
            reply = await self._gateway.request(
                "POST",
                path,
                peer=client_address(request),
                credential=credential,
                body=msgspec.json.encode(payload),
            )
        except GatewayUnavailableError as error:
            if _wants_json(request):
                raise
            return await self._render_form(request, fields, ApiError(503, str(error)))
        if reply.code != 200:
            if _wants_json(request):
                return to_http_response(reply)
            return await self._render_form(request, fields, _error_from_reply(reply))
        self._visitors.evict(credential)
        session = msgspec.json.decode(reply.body, type=dict[str, Any])
        response = (
            _user_response(session["name"], self._visitors.csrf(session["secret"]))
            if _wants_json(request)
            else RedirectResponse("./" + _local_target(fields.get("to", "")), 303)
        )
        self._set_cookie(request, response, self._visitors.cookie, session["secret"])
        self._set_cookie(request, response, DEVICE_COOKIE, session["device"], max_age=_DEVICE_S)
        return response

    async def _current_user(self, request: Request) -> Response:
        """Return the logged-in user, so that a page can detect a login from another tab."""
        visitor = await self._visitors.find(request)
        if visitor is None:
            raise ApiError(401, "not logged in")
        return _user_response(visitor.name, visitor.csrf)

    async def _render_form(
        self, request: Request, fields: dict[str, str], error: ApiError | None = None
    ) -> Response:
        """Render the login form, or the setup form if there is no administrator yet and no user login was
        requested.

        `error` is the error from the previous attempt.
        """
        has_administrator, has_users = True, True
        try:
            entry = await self._gateway.request("GET", "/entry", peer=client_address(request))
            if entry.code == 200:
                entry_state = msgspec.json.decode(entry.body)
                has_administrator, has_users = entry_state["has_administrator"], entry_state["has_users"]
            else:
                error = error or _error_from_reply(entry)
        except GatewayUnavailableError as unreachable:
            error = error or ApiError(503, str(unreachable))
        context = {
            "reason": "" if error is None else error.problem.detail,
            "name": fields.get("name", ""),
            "secret_code": fields.get("code", ""),
            "to": fields.get("to", ""),
            "has_users": has_users,
            "has_administrator": has_administrator,
        }
        is_first = not has_administrator and fields.get("as") != "user"
        template = "first_login.html" if is_first else "login.html"
        scripts = ("first-login.js",) if is_first else ()
        code, headers = (200, ()) if error is None else (error.problem.status, error.headers)
        return self._frame.render(request, template, context, code=code, scripts=scripts, headers=headers)

    # OpenID Connect

    async def _to_provider(self, request: Request) -> Response:
        """Redirect to the provider.

        This is reached by a link, because the content policy forbids cross-site forms.
        """
        reply = await self._gateway.request("POST", "/openid/begin", peer=client_address(request))
        to = request.query_params.get("to", "")
        if reply.code != 200:
            return await self._render_form(request, {"to": to}, _error_from_reply(reply))
        login = msgspec.json.decode(reply.body, type=dict[str, str])
        response = RedirectResponse(login["address"], 303)
        # SameSite=Lax, because the cookie must be sent when the provider redirects the browser back.
        self._set_cookie(request, response, _STATE_COOKIE, login["state"], max_age=_STATE_S, samesite="lax")
        target = quoted if len(quoted := quote(to, safe="")) <= _TARGET_BYTES_MAX else ""
        self._set_cookie(request, response, _TARGET_COOKIE, target, max_age=_STATE_S, samesite="lax")
        return response

    async def _from_provider(self, request: Request) -> Response:
        params = request.query_params
        fields = {"to": _local_target(unquote(request.cookies.get(_TARGET_COOKIE, "")))}
        if error := params.get("error_description") or params.get("error"):
            return await self._render_form(
                request, fields, ApiError(403, f"the identity provider reported an error: {error}")
            )
        state = params.get("state", "")
        if not state or not hmac.compare_digest(
            state.encode(), request.cookies.get(_STATE_COOKIE, "").encode()
        ):
            reason = "this login has expired or was started in another browser: try again"
            return await self._render_form(request, fields, ApiError(403, reason))
        payload = {
            "code": params.get("code", ""),
            "state": state,
            "agent": request.headers.get("user-agent", ""),
        }
        reply = await self._gateway.request(
            "POST", "/openid/finish", peer=client_address(request), body=msgspec.json.encode(payload)
        )
        if reply.code != 200:
            return await self._render_form(request, fields, _error_from_reply(reply))
        session = msgspec.json.decode(reply.body, type=dict[str, Any])
        # A redirect would still count as a cross-site request, so the browser would not send the new cookie.
        response = self._frame.render(request, "entered.html", {"name": session["name"], **fields})
        self._set_cookie(request, response, self._visitors.cookie, session["secret"])
        return response

    # Wall displays

    async def _display(self, request: Request) -> Response:
        """Log in a wall display.

        Its token is in the URL fragment, which browsers do not send, so a script posts it.
        """
        if request.method == "GET":
            return self._frame.render(request, "display.html", {}, scripts=("display.js",))
        fields = await self._fields(request)
        token = fields.get("token", "")
        reply = await self._gateway.request("GET", "/session", credential=token, peer=client_address(request))
        if reply.code != 200:
            return to_http_response(reply)
        if msgspec.json.decode(reply.body)["kind"] not in {"display", "guest"}:
            raise ApiError(403, "found an API token, expected a display token")
        response = Response(status_code=204)
        self._set_cookie(request, response, self._visitors.cookie, token)
        return response

    async def _logout(self, request: Request) -> Response:
        credential, has_cookie = self._visitors.credential(request)
        if has_cookie and not is_same_origin(request):
            raise ApiError(403, _CROSS_SITE_MESSAGE)
        # Fail if the gateway is unreachable: deleting only the cookie would leave the session valid.
        await self._gateway.request("DELETE", "/session", credential=credential, peer=client_address(request))
        self._visitors.evict(credential)
        response = RedirectResponse("login", 303)
        response.delete_cookie(self._visitors.cookie, path="")
        return response

    # Shared helpers

    async def _fields(self, request: Request) -> dict[str, str]:
        """Parse a submitted form. Reject it unless it comes from one of this console's pages."""
        if not is_same_origin(request):
            raise ApiError(403, _CROSS_SITE_MESSAGE)
        body = b""
        async for part in request.stream():
            body += part
            if len(body) > FORM_BYTES_MAX:
                raise ApiError(413, "this form is too large", expected=f"at most {FORM_BYTES_MAX} bytes")
        try:
            parsed = parse_qs(body.decode(errors="replace"), keep_blank_values=True, max_num_fields=10)
        except ValueError:
            raise ApiError(400, "too many form fields") from None
        return {name: texts[-1] for name, texts in parsed.items()}

    def _set_cookie(
        self,
        request: Request,
        response: Response,
        name: str,
        value: str,
        max_age: int | None = None,
        samesite: Literal["strict", "lax"] = "strict",
    ) -> None:
        response.set_cookie(
            name,
            value,
            max_age=max_age,
            # defaults to this page's directory, which limits the cookie to the console under any prefix
            path=None,
            httponly=True,
            samesite=samesite,
            secure=request.url.scheme == "https",
        )


def redirect_to_login(request: Request) -> Response:
    """Return a redirect to the login page that leads back to the requested page afterwards."""
    path = quote(request.scope["path"].removeprefix(request.scope.get("root_path", "")).lstrip("/"))
    if request.headers.get("hx-request"):  # an htmx fragment: the page itself prompts for the password
        return Response("login required", 401, media_type="text/plain")
    to = f"{path}?{request.url.query}" if request.url.query else path
    login = "../" * path.count("/") + "login"
    return RedirectResponse(f"{login}?to={quote(to, safe='')}" if to else login, 303)


def _local_target(to: str) -> str:
    """Sanitise a redirect target.

    The caller prefixes it with `./`, so that it cannot lead to another site.
    """
    return "" if any(letter < " " for letter in to) else to.lstrip("/\\")


def _wants_json(request: Request) -> bool:
    return request.headers.get("accept", "").startswith("application/json")


def _user_response(name: str, csrf: str) -> Response:
    return Response(msgspec.json.encode({"name": name, "csrf": csrf}), media_type="application/json")


def _error_from_reply(reply: Reply) -> ApiError:
    details: dict[str, Any] = msgspec.json.decode(reply.body)
    return ApiError(
        reply.code, str(details.get("detail") or details["title"]), headers=retry_after_headers(reply)
    )
