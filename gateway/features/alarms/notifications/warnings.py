"""Warnings about a valid `notify` section, for `gateway check` and the management API."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final
from urllib.parse import urlsplit

from gateway.core.errors import Problem
from gateway.features.alarms.notifications.config import MailServer, NotifySpec, Recipient, port_error
from gateway.features.alarms.notifications.coverage import Coverage
from gateway.features.alarms.notifications.template_check import TOKEN

_IMPLICIT_TLS_PORT: Final = 465  # RFC 8314 §7.3
_STARTTLS_PORTS: Final = (25, 587)


def notify_warnings(spec: NotifySpec, coverage: Coverage) -> Iterator[Problem]:
    """Yield all warnings, with paths from the root of the configuration."""
    yield from coverage.unreachable
    yield from coverage.unmatched.values()
    if spec.server is not None:
        yield from _server_warnings(spec.server)
    for name, recipient in spec.to.items():
        yield from _webhook_warnings(name, recipient)


def warning_text(problem: Problem) -> str:
    """Format a warning as `gateway check` does, without the file position."""
    return f"found {problem.found}, expected {problem.expected}"


def _server_warnings(server: MailServer) -> Iterator[Problem]:
    path, port = ("notify", "server", "server"), server.server.port
    description = f"a mail server on port {port} with tls: {server.tls}"
    if port == _IMPLICIT_TLS_PORT and server.tls != "always":
        yield Problem(path, description, "tls: always, because this port starts with a TLS handshake")
    elif port in _STARTTLS_PORTS and server.tls == "always":
        yield Problem(path, description, f"tls: starttls, or port {_IMPLICIT_TLS_PORT}")


def _webhook_warnings(name: str, recipient: Recipient) -> Iterator[Problem]:
    if recipient.webhook is None:
        return
    path, parts = ("notify", "to", name), urlsplit(recipient.webhook)
    if port_error(recipient.webhook):
        yield Problem((*path, "webhook"), f"an invalid port in the webhook of {name}", "1 to 65535")
    if recipient.ca is not None and parts.scheme == "http":
        yield Problem((*path, "ca"), f"ca, but the webhook of {name} uses http", "https, or no ca")
    if recipient.token_file is not None and parts.username is not None:
        yield Problem((*path, "token_file"), f"both a login and a token for {name}", "one of them")
    for header, value in recipient.headers.items():
        if header.lower() == "authorization" and TOKEN not in value:
            description = f"a secret in the headers of {name}, where backups and the console show it"
            yield Problem((*path, "headers", header), description, f"{TOKEN} and token_file")
