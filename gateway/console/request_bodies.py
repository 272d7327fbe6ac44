"""Reads request bodies within limits: small before login, and within a shared memory budget after it."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import re
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

from starlette.requests import ClientDisconnect, Request

from gateway.api.request import NESTED_TOO_DEEPLY, ApiError
from gateway.console.visitors import api_path

# Limit (Console): Body of an API request without a login.
# Beyond: 413 on the routes that need no login (400 if it starts with JSON nested too deeply), 401 on
# all others.
ANONYMOUS_BYTES_MAX: Final = 20_000
# Limit (Console): Body of an API request with a login.
# Beyond: 413.
BODY_BYTES_MAX: Final = 16 << 20
SMALL_BYTES_MAX: Final = 64 << 10  # this much of each body is read without waiting for the budget
# Limit (Console): Received bytes of all API requests in progress, beyond the first 64 KiB of each body.
# Beyond: Reading pauses until there is space. 16 MiB are reserved for the largest body, so that it can always
# finish.
BUDGET_BYTES: Final = 32 << 20
# Limit (Console): Pause within the body of an API request.
# Beyond: 408.
PAUSE_S: Final = 30.0
# time to wait for the start of an oversized body, which only decides between 400 and 413
_START_S: Final = 1.0
_JSON_STRING: Final = re.compile(rb'"(?:[^"\\]|\\.)*+"?')  # the last one may be truncated
OPEN_ROUTES: Final = frozenset(
    {
        "GET /entry",
        "POST /first-administrator",
        "POST /session",
        "POST /openid/begin",
        "POST /openid/finish",
        "GET /openapi.json",
    }
)
"""The gateway's routes that need no login. A test compares them with the declarations."""


class RequestBodies:
    """The memory budget for the request bodies of one console.

    Only bytes that have arrived count, so a slow upload does not occupy the space that it has announced.
    """

    def __init__(self) -> None:
        self._held: Final[dict[object, int]] = {}  # bytes counted against the budget, by request
        self._released: Final = asyncio.Event()

    @contextlib.asynccontextmanager
    async def hold(self, request: Request, *, is_logged_in: bool) -> AsyncIterator[bytes]:
        """Read the body and count it against the budget until the block ends. Raises `ApiError`."""
        if not is_logged_in:
            yield await _read_anonymous(request)
            return
        key = object()
        try:
            yield await read_body(request, BODY_BYTES_MAX, functools.partial(self._grow, key))
        finally:
            if self._held.pop(key, None) is not None:
                self._released.set()

    async def _grow(self, key: object, size: int) -> None:
        """Wait until the budget allows a body to have `size` bytes."""
        if size <= SMALL_BYTES_MAX:
            return
        reservation = {key: size - SMALL_BYTES_MAX}
        while not _largest_can_finish(self._held | reservation):
            self._released.clear()
            await self._released.wait()
        self._held.update(reservation)


def _largest_can_finish(sizes: dict[object, int]) -> bool:
    """Return whether the budget leaves enough space for the largest body to reach the maximum size.

    Without this reserve, incomplete bodies could fill the budget and wait for each other forever.
    """
    return sum(sizes.values()) - max(sizes.values()) + BODY_BYTES_MAX <= BUDGET_BYTES


async def read_body(
    request: Request, bytes_max: int, reserve: Callable[[int], Awaitable[None]] | None = None
) -> bytes:
    """Return the body. Raises `ApiError` as soon as it exceeds `bytes_max` or stalls.

    `reserve` is awaited with the new size before the body grows.
    """
    _check_size(_declared_size(request), bytes_max)
    body, stream = bytearray(), request.stream()
    while True:
        try:
            async with asyncio.timeout(PAUSE_S):
                part = await anext(stream, None)
        except TimeoutError:
            raise ApiError(408, f"timed out reading the request body: no data for {PAUSE_S:g} s") from None
        if part is None:
            return bytes(body)
        _check_size(len(body) + len(part), bytes_max)
        if reserve is not None:
            await reserve(len(body) + len(part))
        body += part


async def _read_anonymous(request: Request) -> bytes:
    route = f"{request.method} {api_path(request)}"
    is_open = route in OPEN_ROUTES
    if is_open and _declared_size(request) > ANONYMOUS_BYTES_MAX and "expect" not in request.headers:
        await _check_nesting(request)
    try:
        return await read_body(request, ANONYMOUS_BYTES_MAX)
    except ApiError as error:
        if error.problem.status != 413 or is_open:
            raise
    # A page whose session has expired needs 401 to ask for the password and send the body again.
    raise ApiError(401, "log in, or send the header `Authorization: Bearer TOKEN`")


async def _check_nesting(request: Request) -> None:
    """Reject an oversized body with 400 if the part within the limit is already nested too deeply."""
    start = b""
    with contextlib.suppress(TimeoutError, ClientDisconnect):
        async with asyncio.timeout(_START_S):
            async for part in request.stream():
                start += part[: ANONYMOUS_BYTES_MAX - len(start)]
                if len(start) == ANONYMOUS_BYTES_MAX:
                    break
    # Counted here, because the depth at which a decoder fails depends on the Python version.
    depth = 0
    for byte in _JSON_STRING.sub(b"", start):
        depth += (byte in b"[{") - (byte in b"]}")
        if depth > sys.getrecursionlimit():
            raise ApiError(400, NESTED_TOO_DEEPLY)


def _declared_size(request: Request) -> int:
    length = request.headers.get("content-length", "")
    return int(length) if length.isdecimal() else 0


def _check_size(size: int, bytes_max: int) -> None:
    if size > bytes_max:
        raise ApiError(
            413, f"found a request body of more than {bytes_max} bytes", expected=f"at most {bytes_max}"
        )
