"""What the common keys of links and tags come to: certificates, waits between connections, ranges."""

from __future__ import annotations

import ssl
from pathlib import Path
from typing import Protocol

from gateway.aio.backoff import Backoff
from gateway.aio.tls import TlsFault, TlsFiles, client_context, server_context
from gateway.config.certificate_keys import CertificateKeys
from gateway.config.reconnect import Reconnect
from gateway.config.site import DeviceSpec, LinkSpec
from gateway.core.errors import Problem
from gateway.core.limit import BEYOND, Limit
from gateway.core.point import Layout


class TlsKeys(CertificateKeys, Protocol):
    """A link's model that may have `transport: tls`."""

    @property
    def transport(self) -> str: ...


def named_files(model: CertificateKeys) -> TlsFiles:
    """Those that the configuration names."""
    named = {"ca": model.ca, "cert": model.cert, "key_file": model.key_file}
    return TlsFiles(**{key: None if name is None else Path(name) for key, name in named.items()})


def tls_files(model: TlsKeys) -> TlsFiles:
    """Those that the configuration names; none without TLS."""
    return named_files(model) if model.transport == "tls" else TlsFiles()


def open_tls(
    spec: LinkSpec, model: TlsKeys, *, is_server: bool = False
) -> tuple[ssl.SSLContext | None, list[Problem]]:
    """The certificates of a link read and tried; None where it has no TLS, or with a fault in its files."""
    if model.transport != "tls":
        return None, []
    try:
        return (server_context if is_server else client_context)(tls_files(model)), []
    except TlsFault as fault:
        return None, [Problem((*spec.path, fault.key), fault.found, fault.expected)]


def backoff_of(reconnect: Reconnect) -> Backoff:
    """How long to wait before the next attempt to connect."""
    return Backoff(first_s=reconnect.min_ns / 1e9, limit_s=reconnect.max_ns / 1e9)


def limits_of(device: DeviceSpec, layout: Layout) -> dict[int, Limit]:
    """Ranges by column, of tags that are shown as they are: others are judged behind their expression."""
    found: dict[int, Limit] = {}
    for column, point in enumerate(layout.points):
        tag = device.tags[point.tag].model
        if tag.range is not None and not tag.is_calculated:
            beyond = tag.out_of_range
            found[column] = Limit(*tag.range, BEYOND[beyond.below], BEYOND[beyond.above])
    return found
