"""A logged-in client of the console's API that behaves like a program or a page script."""

from __future__ import annotations

import re
from http.cookiejar import CookieJar
from typing import Any, Final, NamedTuple, Protocol
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, Request, build_opener

import msgspec

from tests.support.timeouts import scaled_timeout

PASSWORD: Final = "long enough 1"  # shared by all test users


class _Site(Protocol):
    """Any object with a console's URL."""

    url: str


class ApiResponse(NamedTuple):
    """An HTTP response."""

    code: int
    body: bytes

    @property
    def json(self) -> Any:
        return msgspec.json.decode(self.body)


class Address(NamedTuple):
    """An alternative address of a console, such as that of a proxy."""

    url: str


class ApiClient:
    """An API client with its own login session."""

    def __init__(self, console: _Site, name: str) -> None:
        self._url = console.url
        self.cookies = CookieJar()
        self._opener = build_opener(HTTPCookieProcessor(self.cookies))
        form = urlencode({"name": name, "password": PASSWORD}).encode()
        page = self._send(Request(f"{self._url}/login", form)).body.decode()
        match = re.search(r'data-csrf="(\w+)"', page)
        assert match is not None, page
        self._csrf = match[1]

    def __call__(self, method: str, path: str, content: object = None) -> ApiResponse:
        """Send a request. `path` is relative to `/api/v1/`. Content of type bytes is sent unchanged."""
        body = content if isinstance(content, bytes | None) else msgspec.json.encode(content)
        headers = {"X-CSRF-Token": self._csrf, "Content-Type": "application/json"}
        return self._send(Request(f"{self._url}/api/v1/{path}", body, headers, method=method))

    def page(self, path: str) -> ApiResponse:
        """Get a page; `path` starts with a slash."""
        return self._send(Request(f"{self._url}{path}"))

    def _send(self, request: Request) -> ApiResponse:
        try:
            with self._opener.open(request, timeout=scaled_timeout(30)) as response:
                return ApiResponse(response.status, response.read())
        except HTTPError as error:
            with error:
                return ApiResponse(error.code, error.read())
