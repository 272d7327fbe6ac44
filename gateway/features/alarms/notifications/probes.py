"""Describes each recipient's settings and how to probe its server. See `Feature.probes`."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from gateway.change.component_settings import ComponentSettings, digest_of, file_signatures, probed_settings
from gateway.config.document_models import ProbeTarget
from gateway.config.site import Site
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.features.alarms.notifications.config import NotifySpec, port_error


def recipients(site: Site, _state: Path, _clock: Clock) -> Iterator[tuple[str, ComponentSettings]]:
    """Yield the component ID and the settings of each recipient."""
    notify = site.section(NotifySpec)
    if notify is None:
        return
    # only sites with notifications need SMTP
    from gateway.features.alarms.notifications.mail import check_server

    for name, recipient in notify.to.items():
        digest, channel, server = digest_of(dict(recipient)), recipient.channels[0], notify.server
        settings = ComponentSettings(digest, channel)
        if recipient.mail and server is not None:
            peer = digest_of(
                dict(server), file_signatures(server.password_file, server.secret_file, server.ca)
            )
            settings = ComponentSettings(
                digest_of(digest, peer), channel, peer, partial(check_server, server)
            )
        elif recipient.webhook is not None and (error := port_error(recipient.webhook)):
            settings = ComponentSettings(digest, channel, digest, partial(_fail, error))
        elif recipient.webhook is not None:
            url = urlsplit(recipient.webhook)
            has_tls = url.scheme == "https"
            port = url.port or (443 if has_tls else 80)
            target = ProbeTarget(
                url.hostname or "", port, has_tls, (recipient.ca, None, None), proxy=recipient.proxy
            )
            settings = probed_settings(digest, channel, target)
        yield f"recipient/{name}", settings


def _fail(reason: str) -> None:
    raise GatewayError(reason)
