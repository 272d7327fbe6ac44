"""A blocking HTTP/2 and HTTP/3 client for plain web servers, using libcurl.

Only the download process imports it.
"""

from __future__ import annotations

import ssl
from http import HTTPStatus
from pathlib import Path
from typing import Final
from urllib.parse import quote

import pycurl

from gateway.fleet.agent.transport.web import (
    ERROR_BODY_BYTES_MAX,
    HEADER_BYTES_MAX,
    Reply,
    Sink,
    StallLimits,
    first_byte,
    too_long,
)
from gateway.fleet.errors import FleetError, SourceUnavailableError
from gateway.fleet.settings import ProxySettings

_PROTOCOLS: Final = {pycurl.CURL_HTTP_VERSION_2_0: "HTTP/2", pycurl.CURL_HTTP_VERSION_3: "HTTP/3"}


class CurlClient:
    """A `Downloader` that tries QUIC and TCP concurrently, and uses whichever responds first."""

    def __init__(
        self,
        url: str,
        *,
        authority: Path | None,
        proxy: ProxySettings | None,
        stall_limits: StallLimits = StallLimits(),  # noqa: B008 - immutable
    ) -> None:
        """Create the client.

        `url` must be HTTPS. If `authority` is None, Python's default CA certificates are used.
        """
        self.url = url.rstrip("/")
        self.protocol = ""
        self.received_bytes = 0
        self._authority: Final = authority
        self._proxy: Final = proxy
        self._stall_limits: Final = stall_limits
        self._handle: pycurl.Curl | None = None

    def download(self, path: str, sink: Sink, *, offset: int, bytes_max: int) -> Reply:
        """Download a file from `offset` into `sink`. See `Downloader.download`."""
        handle = self._handle = self._handle or self._open()
        response = _ResponseHandler(f"{self.url}/{path}", sink, offset, bytes_max)
        handle.setopt(pycurl.URL, f"{self.url}/{quote(path)}")
        handle.setopt(pycurl.HTTPHEADER, [f"Range: bytes={offset}-"] if offset else [])
        handle.setopt(pycurl.HEADERFUNCTION, response.on_header_line)
        handle.setopt(pycurl.WRITEFUNCTION, response.on_body)
        try:
            handle.perform()
        except pycurl.error as error:
            raise response.error or SourceUnavailableError(f"{self.url}: {error.args[-1]}") from error
        finally:
            self.received_bytes += response.received_bytes
        self.protocol = _PROTOCOLS.get(handle.getinfo(pycurl.INFO_HTTP_VERSION), "HTTP/1.1")
        return response.reply()

    def close(self) -> None:
        """Close the connection. The next request reconnects."""
        if self._handle is not None:
            self._handle.close()
            self._handle = None

    def _open(self) -> pycurl.Curl:
        handle = pycurl.Curl()
        has_quic = pycurl.version_info()[4] & pycurl.VERSION_HTTP3 and self._proxy is None
        handle.setopt(
            pycurl.HTTP_VERSION, pycurl.CURL_HTTP_VERSION_3 if has_quic else pycurl.CURL_HTTP_VERSION_2TLS
        )
        handle.setopt(pycurl.CONNECTTIMEOUT, round(self._stall_limits.silent_s))
        handle.setopt(pycurl.LOW_SPEED_TIME, round(self._stall_limits.silent_s))
        handle.setopt(pycurl.LOW_SPEED_LIMIT, round(self._stall_limits.bytes_per_s_min))
        authorities = self._authority or ssl.get_default_verify_paths().cafile
        if authorities is not None:
            handle.setopt(pycurl.CAINFO, str(authorities))
            handle.unsetopt(pycurl.CAPATH)
        # An empty proxy stops libcurl from using the proxy environment variables.
        handle.setopt(pycurl.PROXY, "" if self._proxy is None else f"http://{self._proxy.address}")
        handle.setopt(pycurl.NOPROXY, "")
        if self._proxy is not None and self._proxy.username:
            handle.setopt(pycurl.PROXYUSERNAME, self._proxy.username.encode())
            handle.setopt(pycurl.PROXYPASSWORD, self._proxy.password.encode())
        return handle


class _ResponseHandler:
    """The receiver of libcurl's callbacks.

    Exceptions cannot pass through libcurl, so they are stored in `error`.
    """

    def __init__(self, url: str, sink: Sink, offset: int, bytes_max: int) -> None:
        self._url: Final = url
        self._sink: Final = sink
        self._offset: Final = offset
        self._bytes_max: Final = bytes_max
        self._status = 0
        self._header_bytes = 0
        self._fields: dict[str, str] = {}
        self._error_body = b""
        self._position: int | None = None
        self.received_bytes = 0
        self.error: FleetError | None = None

    def reply(self) -> Reply:
        return Reply(self._status, self._error_body, self._fields)

    def on_header_line(self, line: bytes) -> int | None:
        """Handle one header line. Return 0 to abort the transfer."""
        self.received_bytes += len(line)
        self._header_bytes += len(line)
        if self._header_bytes > HEADER_BYTES_MAX:
            self.error = SourceUnavailableError(
                f"{self._url}: found headers of more than {HEADER_BYTES_MAX:,} bytes"
            )
            return 0
        text = line.decode("latin-1")
        if text.startswith("HTTP/"):  # a new status line also follows a proxy's response
            self._status, self._fields = int(text.split()[1]), {}
        else:
            name, _, value = text.partition(":")
            self._fields[name.lower()] = value.strip()
        return None

    def on_body(self, data: bytes) -> int | None:
        """Handle a chunk of the body. Return 0 to abort the transfer."""
        self.received_bytes += len(data)
        try:
            if self._status not in {HTTPStatus.OK, HTTPStatus.PARTIAL_CONTENT}:
                self._error_body += data
                if len(self._error_body) > ERROR_BODY_BYTES_MAX:
                    raise SourceUnavailableError(
                        f"{self._url}: found the status {self._status}, expected 200"
                    )
                return None
            if self._position is None:
                self._position = first_byte(self.reply(), self._url, self._offset)
            if self._position + len(data) > self._bytes_max:
                raise too_long(self._url, self._bytes_max)
            self._sink(self._position, data)
        except FleetError as error:
            self.error = error
            return 0
        self._position += len(data)
        return None
