"""The console's API as a program or script of a page uses it, logged in as somebody."""

from __future__ import annotations

import re
from http.cookiejar import CookieJar
from typing import Any, Final, NamedTuple, Protocol
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, Request, build_opener

import msgspec

from tests.patience import patience

PASSWORD: Final = "long enough 1"  # of everybody


class _Site(Protocol):
    """A console."""

    url: str


class Said(NamedTuple):
    """An answer."""

    code: int
    body: bytes

    @property
    def json(self) -> Any:
        return msgspec.json.decode(self.body)


class Address(NamedTuple):
    """Of a console that is reached by another way than its own."""

    url: str


class ApiClient:
    """One session."""

    def __init__(self, console: _Site, name: str) -> None:
        self._url = console.url
        self.cookies = CookieJar()
        self._opener = build_opener(HTTPCookieProcessor(self.cookies))
        form = urlencode({"name": name, "password": PASSWORD}).encode()
        page = self._send(Request(f"{self._url}/login", form)).body.decode()
        found = re.search(r'data-csrf="(\w+)"', page)
        assert found is not None, page
        self._csrf = found[1]

    def __call__(self, method: str, path: str, content: object = None) -> Said:
        """`path` begins behind `/api/v1/`. Bytes are sent as they are."""
        body = content if isinstance(content, bytes | None) else msgspec.json.encode(content)
        headers = {"X-CSRF-Token": self._csrf, "Content-Type": "application/json"}
        return self._send(Request(f"{self._url}/api/v1/{path}", body, headers, method=method))

    def page(self, path: str) -> Said:
        """Get a page; `path` starts with a slash."""
        return self._send(Request(f"{self._url}{path}"))

    def _send(self, request: Request) -> Said:
        try:
            with self._opener.open(request, timeout=patience(30)) as answer:
                return Said(answer.status, answer.read())
        except HTTPError as error:
            return Said(error.code, error.read())
