"""HTTP/2 and HTTP/3 to a plain web server, by libcurl. Only the process that fetches loads it. Blocks."""

from __future__ import annotations

import ssl
from http import HTTPStatus
from pathlib import Path
from typing import Final
from urllib.parse import quote

import pycurl

from gateway.fleet.agent.web import (
    EXPLANATION_BYTES_MAX,
    HEADER_BYTES_MAX,
    Reply,
    Sink,
    StallLimits,
    first_byte,
    too_long,
)
from gateway.fleet.errors import FleetError, SourceUnavailable
from gateway.fleet.settings import ProxySettings

_PROTOCOLS: Final = {pycurl.CURL_HTTP_VERSION_2_0: "HTTP/2", pycurl.CURL_HTTP_VERSION_3: "HTTP/3"}


class CurlClient:
    """Tries QUIC and TCP side by side, and keeps the one that answers first. Implements `Downloader`."""

    def __init__(
        self,
        url: str,
        *,
        authority: Path | None,
        proxy: ProxySettings | None,
        patience: StallLimits = StallLimits(),  # noqa: B008 - it is frozen
    ) -> None:
        """`url`: with https. `authority`: None for the certificates that Python trusts."""
        self.url = url.rstrip("/")
        self.protocol = ""
        self.received_bytes = 0
        self._authority: Final = authority
        self._proxy: Final = proxy
        self._patience: Final = patience
        self._handle: pycurl.Curl | None = None

    def download(self, path: str, sink: Sink, *, offset: int, bytes_max: int) -> Reply:
        """As `Downloader.download`."""
        handle = self._handle = self._handle or self._open()
        answer = _Answer(f"{self.url}/{path}", sink, offset, bytes_max)
        handle.setopt(pycurl.URL, f"{self.url}/{quote(path)}")
        handle.setopt(pycurl.HTTPHEADER, [f"Range: bytes={offset}-"] if offset else [])
        handle.setopt(pycurl.HEADERFUNCTION, answer.take_header_line)
        handle.setopt(pycurl.WRITEFUNCTION, answer.take_body)
        try:
            handle.perform()
        except pycurl.error as error:
            raise answer.error or SourceUnavailable(f"{self.url}: {error.args[-1]}") from error
        finally:
            self.received_bytes += answer.received_bytes
        self.protocol = _PROTOCOLS.get(handle.getinfo(pycurl.INFO_HTTP_VERSION), "HTTP/1.1")
        return answer.reply()

    def close(self) -> None:
        """As `Downloader.close`."""
        if self._handle is not None:
            self._handle.close()
            self._handle = None

    def _open(self) -> pycurl.Curl:
        handle = pycurl.Curl()
        has_quic = pycurl.version_info()[4] & pycurl.VERSION_HTTP3 and self._proxy is None
        handle.setopt(
            pycurl.HTTP_VERSION, pycurl.CURL_HTTP_VERSION_3 if has_quic else pycurl.CURL_HTTP_VERSION_2TLS
        )
        handle.setopt(pycurl.CONNECTTIMEOUT, round(self._patience.silent_s))
        handle.setopt(pycurl.LOW_SPEED_TIME, round(self._patience.silent_s))
        handle.setopt(pycurl.LOW_SPEED_LIMIT, round(self._patience.bytes_per_s_min))
        authorities = self._authority or ssl.get_default_verify_paths().cafile
        if authorities is not None:
            handle.setopt(pycurl.CAINFO, str(authorities))
            handle.unsetopt(pycurl.CAPATH)
        # An empty proxy keeps libcurl from looking into the environment.
        handle.setopt(pycurl.PROXY, "" if self._proxy is None else f"http://{self._proxy.address}")
        handle.setopt(pycurl.NOPROXY, "")
        if self._proxy is not None and self._proxy.username:
            handle.setopt(pycurl.PROXYUSERNAME, self._proxy.username.encode())
            handle.setopt(pycurl.PROXYPASSWORD, self._proxy.password.encode())
        return handle


class _Answer:
    """Takes what libcurl receives. An exception cannot pass through libcurl, so it is kept in `error`."""

    def __init__(self, url: str, sink: Sink, offset: int, bytes_max: int) -> None:
        self._url: Final = url
        self._sink: Final = sink
        self._offset: Final = offset
        self._bytes_max: Final = bytes_max
        self._status = 0
        self._header_bytes = 0
        self._fields: dict[str, str] = {}
        self._explanation = b""
        self._position: int | None = None
        self.received_bytes = 0
        self.error: FleetError | None = None

    def reply(self) -> Reply:
        return Reply(self._status, self._explanation, self._fields)

    def take_header_line(self, line: bytes) -> int | None:
        """0 ends the transfer."""
        self.received_bytes += len(line)
        self._header_bytes += len(line)
        if self._header_bytes > HEADER_BYTES_MAX:
            self.error = SourceUnavailable(
                f"{self._url}: found headers of more than {HEADER_BYTES_MAX:,} bytes"
            )
            return 0
        text = line.decode("latin-1")
        if text.startswith("HTTP/"):  # also after the answer of a proxy
            self._status, self._fields = int(text.split()[1]), {}
        else:
            name, _, value = text.partition(":")
            self._fields[name.lower()] = value.strip()
        return None

    def take_body(self, data: bytes) -> int | None:
        """0 ends the transfer."""
        self.received_bytes += len(data)
        try:
            if self._status not in {HTTPStatus.OK, HTTPStatus.PARTIAL_CONTENT}:
                self._explanation += data
                if len(self._explanation) > EXPLANATION_BYTES_MAX:
                    raise SourceUnavailable(f"{self._url}: found the status {self._status}, expected 200")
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
