"""The TLS context for connections to the servers of an engine."""

from __future__ import annotations

import ssl

from gateway.aio.tls import verifying_context
from gateway.api.management.wire import EtcdSettings, NatsSettings
from gateway.disk.memory_file import create_memory_file


def build_tls_context(settings: EtcdSettings | NatsSettings) -> ssl.SSLContext | None:
    """Return the TLS context for connections to the servers, or None if TLS is not configured."""
    if not settings.ca:
        return None
    context = verifying_context(pem=settings.ca)
    if settings.certificate:
        # `ssl` loads certificates only from files
        with open(create_memory_file("certificate"), "w+b") as file:
            file.write(settings.certificate_key + b"\n" + settings.certificate)
            file.flush()
            context.load_cert_chain(f"/proc/self/fd/{file.fileno()}", password=lambda: b"")
    return context
