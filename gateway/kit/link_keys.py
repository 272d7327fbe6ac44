"""Converts common link and tag settings into TLS contexts, reconnect backoffs and range limits."""

from __future__ import annotations

import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Protocol

from gateway.aio.tasks.backoff import REJECTED_LIMIT_S, Backoff
from gateway.aio.tls import TlsFileError, TlsFiles, client_context, server_context
from gateway.config.keys.certificate_keys import CertificateKeys
from gateway.config.keys.reconnect import Reconnect
from gateway.config.site import DeviceSpec, LinkSpec, TagSpec
from gateway.config.tags.device_tags import per_template
from gateway.core.errors import Problem
from gateway.core.point import Layout
from gateway.core.values.limit import Limit


class TlsKeys(CertificateKeys, Protocol):
    """A link model that supports `transport: tls`."""

    @property
    def transport(self) -> str: ...


def named_files(model: CertificateKeys) -> TlsFiles:
    """Return the paths of the configured CA, certificate and key files."""
    named = {"ca": model.ca, "cert": model.cert, "key_file": model.key_file}
    return TlsFiles(**{key: None if name is None else Path(name) for key, name in named.items()})


def tls_files(model: TlsKeys) -> TlsFiles:
    """Return the configured TLS files, or no files if the link does not use TLS."""
    return named_files(model) if model.transport == "tls" else TlsFiles()


def open_tls(
    spec: LinkSpec, model: TlsKeys, *, is_server: bool = False
) -> tuple[ssl.SSLContext | None, list[Problem]]:
    """Load a link's certificates and return the TLS context and any problems.

    The context is None if the link does not use TLS or a file is invalid.
    """
    if model.transport != "tls":
        return None, []
    try:
        return (server_context if is_server else client_context)(tls_files(model)), []
    except TlsFileError as error:
        return None, [Problem((*spec.path, error.key), error.found, error.expected)]


def backoff_of(reconnect: Reconnect) -> Backoff:
    """Return the backoff between connection attempts for these reconnect settings."""
    first_s, limit_s = reconnect.min_ns / 1e9, max(reconnect.min_ns, reconnect.max_ns) / 1e9
    return Backoff(
        first_s=first_s, limit_s=limit_s, rejected_limit_s=0 if reconnect.has_max else REJECTED_LIMIT_S
    )


def limits_of(device: DeviceSpec, layout: Layout) -> dict[int, Limit]:
    """Return the range limits by column.

    Calculated tags are omitted; they are checked after their scale and expression.
    """
    limits = per_template(device.tags, _limits_by_tag)
    return {column: limits[tag] for tag, column in layout.index.items() if tag in limits}


def _limits_by_tag(specs: Mapping[str, TagSpec]) -> dict[str, Limit]:
    limits: dict[str, Limit] = {}
    for name, spec in specs.items():
        tag = spec.model
        if (limit := tag.range_limit()) is not None and not tag.is_calculated:
            limits[name] = limit
    return limits
