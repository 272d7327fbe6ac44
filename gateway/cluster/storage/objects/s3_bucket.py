"""A bucket of an S3 store: the requests that chunks need, signed with AWS Signature Version 4. Blocking."""

from __future__ import annotations

import hashlib
import hmac
import re
import threading
import time
from collections.abc import Iterator, Mapping
from html import unescape
from typing import Final
from urllib.parse import quote, urlsplit

from gateway.aio.http.blocking import REQUEST_ERRORS, BoundedHttp
from gateway.aio.tls import trusting
from gateway.api.management.wire import S3Settings
from gateway.core.clock import Clock
from gateway.core.errors import StorageError, StorageFull

# Limit (Storage platform): Time by which a request to S3 may fall behind 1,000 bytes per second.
# Beyond: The attempt fails; the third failure is reported to the caller.
TIMEOUT_S: Final = 10.0
TRIES: Final = 3
# Limit (Storage platform): One response of S3.
# Beyond: The attempt fails; the third failure is reported to the caller.
ANSWER_BYTES_MAX: Final = 8 << 20
_BYTES_PER_S_MIN: Final = 1000
_FULL: Final = re.compile(rb"<Code>(QuotaExceeded|InsufficientStorage|InsufficientCapacity)</Code>")
_REASON: Final = re.compile(rb"<Code>([^<]*)</Code>(?:.*?<Message>([^<]*)</Message>)?", re.DOTALL)
_KEY: Final = re.compile(rb"<Key>([^<]+)</Key>")


class S3Bucket:
    """Names need no encoding: letters, digits, `-`, `.` and `/`. Every method raises `StorageError`."""

    def __init__(self, settings: S3Settings, clock: Clock) -> None:
        parts = urlsplit(settings.url)
        self._settings: Final = settings
        self._clock: Final = clock
        self._host: Final = parts.netloc
        self._tls: Final = trusting(pem=settings.ca) if parts.scheme == "https" else None
        self._connections: Final[dict[int, BoundedHttp]] = {}  # one for each thread

    def close(self) -> None:
        """Once no thread asks any more."""
        for connection in self._connections.values():
            connection.close()
        self._connections.clear()

    def put(self, name: str, data: bytes) -> None:
        """Durable once this returns, as far as the store keeps its word."""
        self._ask("PUT", name, data=data)

    def get(self, name: str) -> bytes | None:
        """None where there is none."""
        return self._ask("GET", name)

    def copy(self, source: str, name: str) -> bool:
        """Within the store; False where there is no `source`."""
        headers = {"x-amz-copy-source": f"/{self._settings.bucket}/{source}"}
        answer = self._ask("PUT", name, headers=headers)
        if answer is not None and b"<Error>" in answer:  # S3 may begin with 200 and fail later
            raise self._fault(200, answer)
        return answer is not None

    def remove(self, name: str) -> None:
        """Nothing happens where there is none."""
        self._ask("DELETE", name)

    def names(self, prefix: str, *, after: str = "") -> Iterator[str]:
        """All that begin so, in order; those behind `after`."""
        while True:
            query = {"list-type": "2", "prefix": prefix} | ({"start-after": after} if after else {})
            answer = self._ask("GET", "", query=query)
            if answer is None:
                raise StorageError(f"{self._settings.url}: found no bucket {self._settings.bucket}")
            found = [key.decode() for key in _KEY.findall(answer)]
            yield from found
            if b"<IsTruncated>true" not in answer or not found:
                return
            after = found[-1]

    def _ask(
        self,
        method: str,
        name: str,
        *,
        data: bytes = b"",
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> bytes | None:
        path = f"/{self._settings.bucket}" + (f"/{name}" if name else "")
        words = "&".join(f"{key}={quote(value, safe='-_.~')}" for key, value in sorted((query or {}).items()))
        for left in reversed(range(TRIES)):
            signed = self._signed(method, path, words, data, headers or {})
            try:
                status, answer = self._send(method, f"{path}?{words}" if words else path, data, signed)
            except REQUEST_ERRORS as error:
                self._drop()
                if not left:
                    raise StorageError(f"{self._settings.url} does not answer: {error}") from error
            else:
                if status < 300:
                    return answer
                if status == 404:
                    if b"NoSuchBucket" in answer:
                        raise self._fault(status, answer)
                    return None
                if status < 500 or not left or _FULL.search(answer):
                    raise self._fault(status, answer)
            time.sleep(0.1 * (TRIES - left))
        raise AssertionError

    def _send(self, method: str, target: str, data: bytes, headers: Mapping[str, str]) -> tuple[int, bytes]:
        connection = self._connections.get(threading.get_ident())
        if connection is None:
            connection = BoundedHttp(
                self._host,
                timeout_s=TIMEOUT_S,
                bytes_max=ANSWER_BYTES_MAX,
                context=self._tls,
                bytes_per_s_min=_BYTES_PER_S_MIN,
            )
            self._connections[threading.get_ident()] = connection
        reply = connection.fetch(method, target, data, headers)
        return reply.status, reply.body

    def _drop(self) -> None:
        connection = self._connections.pop(threading.get_ident(), None)
        if connection is not None:
            connection.close()

    def _fault(self, status: int, answer: bytes) -> StorageError:
        found = _REASON.search(answer)
        parts = [part.decode(errors="replace") for part in found.groups() if part] if found else []
        said = unescape(": ".join(parts))
        kind = StorageFull if status == 507 or _FULL.search(answer) else StorageError
        return kind(f"{self._settings.url} refuses it: {said or f'status {status}'}")

    def _signed(
        self, method: str, path: str, query: str, data: bytes, headers: Mapping[str, str]
    ) -> dict[str, str]:
        """The headers, and those that say who asks."""
        settings = self._settings
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(self._clock.wall_ns() // 1_000_000_000))
        digest = hashlib.sha256(data).hexdigest()
        found = {"host": self._host, "x-amz-content-sha256": digest, "x-amz-date": now, **headers}
        names = ";".join(sorted(found))
        lines = "".join(f"{name}:{found[name]}\n" for name in sorted(found))
        request = "\n".join((method, path, query, lines, names, digest))
        scope = f"{now[:8]}/{settings.region}/s3/aws4_request"
        text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        key = b"AWS4" + settings.secret.encode()
        for part in scope.split("/"):
            key = hmac.digest(key, part.encode(), "sha256")
        signature = hmac.digest(key, text.encode(), "sha256").hex()
        who = f"Credential={settings.access_key}/{scope}, SignedHeaders={names}, Signature={signature}"
        return found | {"authorization": f"AWS4-HMAC-SHA256 {who}"}
