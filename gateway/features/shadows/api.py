"""`/v1/shadow`: what is wanted of devices and what they show.

`GET` shows every shared tag. Over the socket of the state, `PUT …?do=confirm&name=press/sp` writes a wanted
value that was too old to be written by itself, and `value=80` chooses where several are wanted. After
`do=discard` nothing is wanted any more.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final, Protocol, runtime_checkable

import msgspec

from gateway.api.handlers import (
    bad_request,
    called_back,
    explain_list,
    not_served,
)
from gateway.api.query import (
    parameters,
)
from gateway.api.request import Answer, Listener, Refused, Request, answer
from gateway.api.route import Fallback, Route
from gateway.core.role import Role

if TYPE_CHECKING:  # the command line imports this module
    from gateway.api.ports import Ports

PATH: Final = "/v1/shadow"
_KEYS: Final = ("do", "name", "value")
ACTIONS: Final = ("confirm", "discard")


class ShadowView(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One tag. What is not there is left out."""

    name: str  # device/tag
    desired: Any = None
    reported: Any = None
    quality: str = ""  # why it has no value, or a doubtful one
    delta: str = ""  # why what is wanted is not what the device shows
    choices: tuple[Any, ...] = ()  # several are wanted: somebody must choose
    by: str = ""  # who wanted it
    wanted: str = ""  # when
    uplink: str
    topic: str


class Shadows(msgspec.Struct, frozen=True, kw_only=True):
    """The answer to `GET`, and to `PUT` with those that were changed."""

    tags: tuple[ShadowView, ...]
    refused: tuple[str, ...] = ()  # why something was not done


class ShadowRequest(msgspec.Struct, frozen=True, kw_only=True):
    """What somebody wants done."""

    action: str  # one of `ACTIONS`
    names: tuple[str, ...]
    value: Any = msgspec.UNSET
    by: str


@runtime_checkable
class ShadowSource(Protocol):
    """Who knows the shadows."""

    def listed(self) -> Shadows:
        """As they are now."""
        ...

    def execute(
        self, request: ShadowRequest, *, done: Callable[[Shadows], None], refused: Callable[[int, str], None]
    ) -> None:
        """Calls back exactly one, once it is done."""
        ...


class _ShadowService(Protocol):
    """The service `sync`."""

    def shadow_source(self) -> ShadowSource: ...


def routes(ports: Ports) -> tuple[Route | Fallback, ...]:
    """Return the routes."""

    def source(request: Request) -> ShadowSource:
        service = ports.service(_ShadowService)
        if service is None:
            raise not_served(request)
        return service.shadow_source()

    def change(request: Request) -> asyncio.Future[Answer]:
        execute = source(request).execute
        with bad_request():
            wanted = request_of(request.query, who=request.caller.name)
        return called_back(partial(execute, wanted))

    def explain(request: Request) -> Refused:
        return not_served(request) if ports.service(_ShadowService) is None else explain_list(request, PATH)

    return (
        Route(
            method="GET",
            path="/shadow",
            role=Role.VIEWER,
            handle=lambda request: answer(source(request).listed()),
            summary="The desired and reported value of every shared tag.",
            served=Listener.V1,
            gives=Shadows,
        ),
        Route(
            method="PUT",
            path="/shadow",
            role=Role.OPERATOR,
            handle=change,
            summary="Confirm or discard desired values.",
            served=Listener.SOCKET,
            gives=Shadows,
            is_slow=True,
        ),
        Fallback(PATH, explain),
    )


def request_of(query: str, *, who: str) -> ShadowRequest:
    """What is asked for. Raises `ValueError`, for people."""
    fields = parameters(query, _KEYS, repeated={"name"})
    action, names = fields.get("do", [""])[0], tuple(filter(None, fields.get("name", ())))
    if action not in ACTIONS:
        raise ValueError(f"do: found {action!r}, expected {' or '.join(ACTIONS)}")
    if not names:
        raise ValueError("name: found none, expected that of a tag, such as press/sp")
    value: Any = msgspec.UNSET
    if "value" in fields:
        if action == "discard" or len(names) > 1:
            raise ValueError("value: goes with do=confirm and one name")
        value = value_of(fields["value"][0])
    return ShadowRequest(action=action, names=names, value=value, by=who)


def text_of(value: Any) -> str:
    """A value as it can be typed; empty where there is none."""
    if value is None or isinstance(value, str):
        return value or ""
    return msgspec.json.encode(value).decode()


def value_of(text: str) -> Any:
    """JSON, or the text itself: 80, true, auto."""
    try:
        return msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError):
        return text
