"""How people come in: name and password, the code of the first administrator, the address of a display."""

from __future__ import annotations

import hmac
from typing import Any, Final, Literal
from urllib.parse import parse_qs, quote

import msgspec
from starlette.requests import Request
from starlette.responses import RedirectResponse, Response
from starlette.routing import Route

from gateway.api.management.gateway_link import GatewayGone, GatewayLink
from gateway.api.management.wire import Reply
from gateway.api.request import Refused
from gateway.console.answers import response_of
from gateway.console.frame import Frame
from gateway.console.page import later_of
from gateway.console.visitors import Visitors, is_own_page, peer_of

RETURN: Final = "openid-return"  # as in `gateway.api.management.openid`
_STATE: Final = "gateway-openid"  # cookie: who comes back is who went
_STATE_S: Final = 600
FORM_BYTES_MAX: Final = 20_000
DEVICE: Final = "gateway-device"  # cookie by which a browser is known again
_DEVICE_S: Final = 400 * 86_400  # as long as browsers keep one
_ELSEWHERE: Final = "this form was sent by another site"


class LoginPages:
    """Forms work without scripts. A page whose session has ended logs in from where it is, with JSON."""

    def __init__(self, frame: Frame, gateway: GatewayLink, visitors: Visitors) -> None:
        self._frame: Final = frame
        self._gateway: Final = gateway
        self._visitors: Final = visitors

    def routes(self) -> tuple[Route, ...]:
        """All directly below the prefix: browsers give their cookies the path of the page."""
        return (
            Route("/login", self._login, methods=["GET", "POST"]),
            Route("/first-login", self._first_login, methods=["POST"]),
            Route("/openid-login", self._to_provider),
            Route(f"/{RETURN}", self._from_provider),
            Route("/display", self._display, methods=["GET", "POST"]),
            Route("/logout", self._logout, methods=["POST"]),
        )

    async def _login(self, request: Request) -> Response:
        if request.method == "GET":
            if _wants_json(request):
                return await self._who(request)
            asked = request.query_params
            return await self._ask(request, {name: asked.get(name, "") for name in ("to", "as")})
        fields = await self._fields(request)
        body = {"name": fields.get("name", ""), "password": fields.get("password", "")}
        return await self._enter(request, "/session", body, fields)

    async def _first_login(self, request: Request) -> Response:
        fields = await self._fields(request)
        if fields.get("password") != fields.get("again"):
            return await self._ask(request, fields, Refused(400, "the two passwords are not the same"))
        body = {name: fields.get(name, "") for name in ("code", "name", "password")}
        return await self._enter(request, "/first-administrator", body, fields)

    async def _enter(
        self, request: Request, path: str, body: dict[str, str], fields: dict[str, str]
    ) -> Response:
        device = request.cookies.get(DEVICE, "")
        said = body | {"agent": request.headers.get("user-agent", ""), "device": device}
        credential, _ = self._visitors.credential(request)
        try:
            reply = await self._gateway.ask(
                "POST", path, peer=peer_of(request), credential=credential, body=msgspec.json.encode(said)
            )
        except GatewayGone as gone:
            if _wants_json(request):
                raise
            return await self._ask(request, fields, Refused(503, str(gone)))
        if reply.code != 200:
            if _wants_json(request):
                return response_of(reply)
            return await self._ask(request, fields, _refused(reply))
        self._visitors.forget(credential)
        session = msgspec.json.decode(reply.body, type=dict[str, Any])
        response = (
            _known(session["name"], self._visitors.csrf(session["secret"]))
            if _wants_json(request)
            else RedirectResponse("./" + _inside(fields.get("to", "")), 303)
        )
        self._set_cookie(request, response, self._visitors.cookie, session["secret"])
        self._set_cookie(request, response, DEVICE, session["device"], max_age=_DEVICE_S)
        return response

    async def _who(self, request: Request) -> Response:
        """Whether another tab has logged in meanwhile."""
        visitor = await self._visitors.find(request)
        if visitor is None:
            raise Refused(401, "nobody is logged in in this browser")
        return _known(visitor.name, visitor.csrf)

    async def _ask(
        self, request: Request, fields: dict[str, str], refused: Refused | None = None
    ) -> Response:
        """The form: that of the first administrator while there is none, for who has no name yet.

        `refused`: why it is asked for again.
        """
        has_administrator, has_users = True, True
        try:
            entry = await self._gateway.ask("GET", "/entry", peer=peer_of(request))
            if entry.code == 200:
                said = msgspec.json.decode(entry.body)
                has_administrator, has_users = said["has_administrator"], said["has_users"]
            else:
                refused = refused or _refused(entry)
        except GatewayGone as gone:
            refused = refused or Refused(503, str(gone))
        context = {
            "reason": "" if refused is None else refused.problem.detail,
            "name": fields.get("name", ""),
            "secret_code": fields.get("code", ""),
            "to": fields.get("to", ""),
            "has_users": has_users,
            "has_administrator": has_administrator,
        }
        is_first = not has_administrator and fields.get("as") != "user"
        template = "first_login.html" if is_first else "login.html"
        if refused is None:
            return self._frame.fill(request, template, context)
        code, headers = refused.problem.status, refused.headers
        return self._frame.fill(request, template, context, code=code, headers=headers)

    # A provider of OpenID Connect

    async def _to_provider(self, request: Request) -> Response:
        """By a link: a form may lead to no other site, by the policy of these pages."""
        reply = await self._gateway.ask("POST", "/openid/begin", peer=peer_of(request))
        if reply.code != 200:
            return await self._ask(request, {}, _refused(reply))
        begun = msgspec.json.decode(reply.body, type=dict[str, str])
        response = RedirectResponse(begun["address"], 303)
        # Lax: it must come along when the provider sends the browser back.
        self._set_cookie(request, response, _STATE, begun["state"], max_age=_STATE_S, samesite="lax")
        return response

    async def _from_provider(self, request: Request) -> Response:
        asked = request.query_params
        if fault := asked.get("error_description") or asked.get("error"):
            return await self._ask(request, {}, Refused(403, f"the provider says: {fault}"))
        state = asked.get("state", "")
        if not state or not hmac.compare_digest(state.encode(), request.cookies.get(_STATE, "").encode()):
            reason = "this login was begun in another browser, or too long ago: try again"
            return await self._ask(request, {}, Refused(403, reason))
        said = {"code": asked.get("code", ""), "state": state, "agent": request.headers.get("user-agent", "")}
        reply = await self._gateway.ask(
            "POST", "/openid/finish", peer=peer_of(request), body=msgspec.json.encode(said)
        )
        if reply.code != 200:
            return await self._ask(request, {}, _refused(reply))
        session = msgspec.json.decode(reply.body, type=dict[str, Any])
        # A redirect would still count as coming from the provider, and go without the new cookie.
        response = self._frame.fill(request, "entered.html", {"name": session["name"]})
        self._set_cookie(request, response, self._visitors.cookie, session["secret"])
        return response

    # Displays

    async def _display(self, request: Request) -> Response:
        """The token stands behind `#`, which no browser sends: a script of the page hands it over."""
        if request.method == "GET":
            return self._frame.fill(request, "display.html", {}, scripts=("display.js",))
        fields = await self._fields(request)
        token = fields.get("token", "")
        reply = await self._gateway.ask("GET", "/session", credential=token, peer=peer_of(request))
        if reply.code != 200:
            return response_of(reply)
        if msgspec.json.decode(reply.body)["kind"] not in {"display", "guest"}:
            raise Refused(403, "this token is for a program, expected one of a display")
        response = Response(status_code=204)
        self._set_cookie(request, response, self._visitors.cookie, token)
        return response

    async def _logout(self, request: Request) -> Response:
        credential, has_cookie = self._visitors.credential(request)
        if has_cookie and not is_own_page(request):
            raise Refused(403, _ELSEWHERE)
        # Where the gateway is gone it is refused: the session would go on, whatever this browser forgets.
        await self._gateway.ask("DELETE", "/session", credential=credential, peer=peer_of(request))
        self._visitors.forget(credential)
        response = RedirectResponse("login", 303)
        response.delete_cookie(self._visitors.cookie, path="")
        return response

    # What they share

    async def _fields(self, request: Request) -> dict[str, str]:
        """Of a form of this console's own pages."""
        if not is_own_page(request):
            raise Refused(403, _ELSEWHERE)
        body = b""
        async for part in request.stream():
            body += part
            if len(body) > FORM_BYTES_MAX:
                raise Refused(413, "this form is too large", expected=f"{FORM_BYTES_MAX} bytes at most")
        try:
            found = parse_qs(body.decode(errors="replace"), keep_blank_values=True, max_num_fields=10)
        except ValueError:
            raise Refused(400, "found more fields than the form has") from None
        return {name: texts[-1] for name, texts in found.items()}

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
            path=None,  # that of this page: it holds below any prefix, and nowhere else
            httponly=True,
            samesite=samesite,
            secure=request.url.scheme == "https",
        )


def to_login(request: Request) -> Response:
    """From any page, and back to it afterwards."""
    path = quote(request.scope["path"].removeprefix(request.scope.get("root_path", "")).lstrip("/"))
    if request.headers.get("hx-request"):  # a part of a page: the page itself asks for the password
        return Response("log in", 401, media_type="text/plain")
    to = f"{path}?{request.url.query}" if request.url.query else path
    login = "../" * path.count("/") + "login"
    return RedirectResponse(f"{login}?to={quote(to, safe='')}" if to else login, 303)


def _inside(to: str) -> str:
    """An address of this console: it comes behind `./`, so that it cannot lead to another site."""
    return "" if any(letter < " " for letter in to) else to.lstrip("/\\")


def _wants_json(request: Request) -> bool:
    return request.headers.get("accept", "").startswith("application/json")


def _known(name: str, csrf: str) -> Response:
    return Response(msgspec.json.encode({"name": name, "csrf": csrf}), media_type="application/json")


def _refused(reply: Reply) -> Refused:
    said: dict[str, Any] = msgspec.json.decode(reply.body)
    return Refused(reply.code, str(said.get("detail") or said["title"]), headers=later_of(reply))
