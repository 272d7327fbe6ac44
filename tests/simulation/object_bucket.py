"""An S3 server for the simulation of objects. It is wrong or half works for a part of the time.

It replaces only the HTTP connection, so the product's client reads its responses.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from random import Random
from types import SimpleNamespace
from unittest.mock import patch
from urllib.parse import parse_qsl, urlsplit

from gateway.aio.http.blocking import Reply
from gateway.api.management.wire import S3Settings
from gateway.cluster.storage.objects import s3_bucket

SETTINGS = S3Settings(url="http://s3.invalid", bucket="gateways", region="", access_key="", secret="")
FAULTS = (
    "start page",  # another service responds to everything with 200
    "file server",  # stores and returns files, but elsewhere, and lists them as HTML
    "not found",  # a proxy responds with a plain 404
    "forgets",  # confirms a write, and stores nothing
    "garbles",  # confirms a write, and stores something else
    "rejects",
    "throttles",
    "disconnects",  # after it has executed the request
    "ignores the prefix",
)


def error(status: int, code: str) -> tuple[int, bytes]:
    return status, f"<Error><Code>{code}</Code></Error>".encode()


class S3Server:
    """One bucket. Without `fault`, it does what S3 documents, including short and empty pages."""

    def __init__(self, chance: Random) -> None:
        self.objects: dict[str, bytes] = {}
        self.fault = ""
        self.share = 1.0  # of the requests that the fault affects
        self.requests: list[tuple[str, str, str]] = []  # method, host and target
        self._elsewhere: dict[str, bytes] = {}
        self._chance = chance

    @contextmanager
    def serving(self) -> Iterator[None]:
        connection = SimpleNamespace(fetch=self.fetch, close=lambda: None)
        with (
            patch.object(s3_bucket, "BoundedHttp", lambda *_, **__: connection),
            patch.object(s3_bucket.time, "sleep", lambda _: None),
        ):
            yield

    def fetch(self, method: str, target: str, data: bytes, headers: Mapping[str, str]) -> Reply:
        self.requests.append((method, headers["host"], target))
        fault = self.fault if self._chance.random() < self.share else ""
        status, body = self._respond(fault, method, target, data, headers)
        if fault == "disconnects":
            raise ConnectionResetError
        return Reply(status, "", body)

    def _respond(
        self, fault: str, method: str, target: str, data: bytes, headers: Mapping[str, str]
    ) -> tuple[int, bytes]:
        url, objects = urlsplit(target), self._elsewhere if fault == "file server" else self.objects
        is_virtual = headers["host"].startswith(f"{SETTINGS.bucket}.")
        name = url.path.removeprefix("" if is_virtual else f"/{SETTINGS.bucket}")[1:]
        if fault == "start page" or (fault == "file server" and not name):
            return 200, b"<html></html>"
        if fault == "not found":
            return 404, b"404 page not found"
        if fault == "rejects":
            return error(403, "AccessDenied")
        if fault == "throttles":
            return error(*self._chance.choice(((429, "Busy"), (400, "RequestTimeout"), (503, "SlowDown"))))
        if not name:
            query = dict(parse_qsl(url.query))
            return 200, self._page(query | {"prefix": ""} if fault == "ignores the prefix" else query)
        if method == "GET":
            return (200, objects[name]) if name in objects else error(404, "NoSuchKey")
        if method == "DELETE":
            objects.pop(name, None)
            return 204, b""
        checksum = base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()
        if headers.get("content-md5", checksum) != checksum:
            return error(400, "BadDigest")
        if source := headers.get("x-amz-copy-source", "").removeprefix(f"/{SETTINGS.bucket}/"):
            if source not in objects:
                return error(404, "NoSuchKey")
            data = objects[source]
        if fault != "forgets":
            objects[name] = data[:-1] if fault == "garbles" and "/chunks/" in name else data
        return 200, b""

    def _page(self, query: Mapping[str, str]) -> bytes:
        token = query.get("continuation-token")
        number, _, after = token.partition("&") if token else ("0", "", query.get("start-after", ""))
        names = sorted(name for name in self.objects if name.startswith(query["prefix"]) and name > after)
        page = names[: self._chance.choice((0, 1, 1000, 1000, 1000, 1000))]
        parts = [f"<Contents><Key>{name}</Key></Contents>" for name in page]
        parts.append(f"<IsTruncated>{str(page != names).lower()}</IsTruncated>")
        if page != names:
            token = f"{int(number) + 1}&amp;{page[-1] if page else after}"
            parts.append(f"<NextContinuationToken>{token}</NextContinuationToken>")
        return f"<ListBucketResult>{''.join(parts)}</ListBucketResult>".encode()
