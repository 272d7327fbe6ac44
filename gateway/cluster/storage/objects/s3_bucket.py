"""A minimal blocking S3 client with the requests that chunks need, signed with AWS Signature Version 4."""

from __future__ import annotations

import base64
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
from gateway.aio.tls import verifying_context
from gateway.api.management.wire import S3Settings
from gateway.core.clock import Clock
from gateway.core.errors import StorageError, StorageFull

# Limit (Storage platform): Time by which a request to S3 may fall behind 1,000 bytes per second.
# Beyond: The attempt fails; the third failure is reported to the caller.
TIMEOUT_S: Final = 10.0
TRIES: Final = 3
# Limit (Storage platform): Size of one response from S3.
# Beyond: The attempt fails; the third failure is reported to the caller.
RESPONSE_BYTES_MAX: Final = 8 << 20
_BYTES_PER_S_MIN: Final = 1000
_FULL: Final = re.compile(rb"<Code>(QuotaExceeded|InsufficientStorage|InsufficientCapacity)</Code>")
_REASON: Final = re.compile(rb"<Code>([^<]*)</Code>(?:.*?<Message>([^<]*)</Message>)?", re.DOTALL)
_KEY: Final = re.compile(rb"<Key>([^<]+)</Key>")
_NEXT_PAGE: Final = re.compile(rb"<NextContinuationToken>([^<]+)<")
_RETRIED_STATUSES: Final = frozenset({408, 429, *range(500, 600)})


class S3Bucket:
    """A client for one S3 bucket. Every method raises `StorageError`.

    Object names are not URL-encoded, so they may contain only letters, digits, `-`, `.` and `/`.
    """

    def __init__(
        self, settings: S3Settings, clock: Clock, *, timeout_s: float | None = None, tries: int = TRIES
    ) -> None:
        parts = urlsplit(settings.url)
        self._timeout_s: Final = timeout_s or TIMEOUT_S
        self._tries: Final = tries
        self._settings: Final = settings
        self._clock: Final = clock
        self._host: Final = f"{settings.bucket}.{parts.netloc}" if settings.virtual_hosted else parts.netloc
        self._root: Final = "" if settings.virtual_hosted else f"/{settings.bucket}"
        self._tls: Final = verifying_context(pem=settings.ca) if parts.scheme == "https" else None
        self._connections: Final[dict[int, BoundedHttp]] = {}  # one per thread

    def close(self) -> None:
        """Close all connections. Call this only when no thread is making requests."""
        for connection in self._connections.values():
            connection.close()
        self._connections.clear()

    def put(self, name: str, data: bytes) -> None:
        """Store an object. It is durable on return, provided that the S3 store honours its guarantees."""
        checksum = base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()
        self._request("PUT", name, data=data, headers={"content-md5": checksum})

    def get(self, name: str) -> bytes | None:
        """Return an object's content, or None if it does not exist."""
        return self._request("GET", name, may_be_absent=True)

    def copy(self, source: str, name: str) -> bool:
        """Copy an object within the bucket. Return False if `source` does not exist."""
        headers = {"x-amz-copy-source": f"/{self._settings.bucket}/{source}"}
        body = self._request("PUT", name, headers=headers, may_be_absent=True)
        # S3 may send status 200 and then report an error in the body
        if body is not None and b"<Error>" in body:
            raise self._error_for("PUT", 200, body)
        return body is not None

    def remove(self, name: str) -> None:
        """Delete an object, if it exists."""
        self._request("DELETE", name, may_be_absent=True)

    def names(self, prefix: str, *, after: str = "") -> Iterator[str]:
        """Yield the object names that start with `prefix` and sort after `after`, in order."""
        query = {"list-type": "2", "prefix": prefix} | ({"start-after": after} if after else {})
        while True:
            body = self._request("GET", "", query=query) or b""
            names = [key.decode(errors="replace") for key in _KEY.findall(body)]
            if b"</ListBucketResult>" not in body or not all(name.startswith(prefix) for name in names):
                raise StorageError(
                    f"{self._settings.url} did not list the bucket {self._settings.bucket} as S3 does: "
                    "check the address and the port"
                )
            yield from names
            if b"<IsTruncated>true" not in body:
                return
            matched = _NEXT_PAGE.search(body)  # also after an empty page
            token = unescape(matched[1].decode(errors="replace")) if matched else ""
            if token in {"", query.get("continuation-token")}:
                raise StorageError(f"{self._settings.url} sent a partial listing without a new page token")
            query["continuation-token"] = token

    def _request(
        self,
        method: str,
        name: str,
        *,
        data: bytes = b"",
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        may_be_absent: bool = False,
    ) -> bytes | None:
        """Return the response's body, or None if `may_be_absent` and S3 itself reports a missing object."""
        path = f"{self._root}/{name}" if name else self._root or "/"
        query_string = "&".join(
            f"{key}={quote(value, safe='-_.~')}" for key, value in sorted((query or {}).items())
        )
        for retries_left in reversed(range(self._tries)):
            signed = self._sign_headers(method, path, query_string, data, headers or {})
            try:
                status, body = self._send(
                    method, f"{path}?{query_string}" if query_string else path, data, signed
                )
            except REQUEST_ERRORS as error:
                self._drop_connection()
                if not retries_left:
                    raise StorageError(f"no response from {self._settings.url}: {error}") from error
            else:
                if status < 300:
                    return body
                if status == 404 and may_be_absent and b"<Code>NoSuchKey</Code>" in body:
                    return None
                is_transient = status in _RETRIED_STATUSES or b"<Code>RequestTimeout</Code>" in body
                if not is_transient or not retries_left or _FULL.search(body):
                    raise self._error_for(method if name else "LIST", status, body)
                self._drop_connection()  # the server may not have read the whole request
            time.sleep(0.1 * (self._tries - retries_left))
        raise AssertionError

    def _send(self, method: str, target: str, data: bytes, headers: Mapping[str, str]) -> tuple[int, bytes]:
        connection = self._connections.get(threading.get_ident())
        if connection is None:
            connection = BoundedHttp(
                self._host,
                timeout_s=self._timeout_s,
                bytes_max=RESPONSE_BYTES_MAX,
                tls=self._tls,
                bytes_per_s_min=_BYTES_PER_S_MIN,
            )
            self._connections[threading.get_ident()] = connection
        reply = connection.fetch(method, target, data, headers)
        return reply.status, reply.body

    def _drop_connection(self) -> None:
        connection = self._connections.pop(threading.get_ident(), None)
        if connection is not None:
            connection.close()

    def _error_for(self, action: str, status: int, body: bytes) -> StorageError:
        matched = _REASON.search(body)
        parts = [part.decode(errors="replace") for part in matched.groups() if part] if matched else []
        reason = unescape(": ".join(parts))
        kind = StorageFull if status == 507 or _FULL.search(body) else StorageError
        return kind(f"{self._settings.url} rejected a {action} request: {reason or f'status {status}'}")

    def _sign_headers(
        self, method: str, path: str, query: str, data: bytes, headers: Mapping[str, str]
    ) -> dict[str, str]:
        """Return `headers` plus the headers that authenticate the request."""
        settings = self._settings
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(self._clock.wall_ns() // 1_000_000_000))
        digest = hashlib.sha256(data).hexdigest()
        signed_headers = {"host": self._host, "x-amz-content-sha256": digest, "x-amz-date": now, **headers}
        names = ";".join(sorted(signed_headers))
        lines = "".join(f"{name}:{signed_headers[name]}\n" for name in sorted(signed_headers))
        request = "\n".join((method, path, query, lines, names, digest))
        scope = f"{now[:8]}/{settings.region}/s3/aws4_request"
        text = f"AWS4-HMAC-SHA256\n{now}\n{scope}\n{hashlib.sha256(request.encode()).hexdigest()}"
        key = b"AWS4" + settings.secret.encode()
        for part in scope.split("/"):
            key = hmac.digest(key, part.encode(), "sha256")
        signature = hmac.digest(key, text.encode(), "sha256").hex()
        credentials = (
            f"Credential={settings.access_key}/{scope}, SignedHeaders={names}, Signature={signature}"
        )
        return signed_headers | {"authorization": f"AWS4-HMAC-SHA256 {credentials}"}


def probe_bucket(bucket: S3Bucket, *, cluster: str, member: str) -> tuple[str, ...]:
    """Make the requests that an upload and a download need. Return the members that have done so.

    Raises `StorageError`.
    """
    prefix = f"{cluster}/probes/"
    bucket.put(prefix + member, b"probe")
    members = tuple([name.removeprefix(prefix) for name in bucket.names(prefix)])
    if member not in members or bucket.get(prefix + member) != b"probe":
        raise StorageError(f"{prefix}{member} was written, but cannot be read back")
    return members
