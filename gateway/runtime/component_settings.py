"""The configuration of each component: a digest of its settings, and how to test its peer."""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from gateway.change.snapshot import FLEET_PROXY, FLEET_SERVER
from gateway.config.document_models import DocumentsSpec, ProbeTarget
from gateway.config.site import Site
from gateway.core.clock import Clock
from gateway.core.errors import GatewayError
from gateway.features.alarms.notifications.config import NotifySpec, port_fault
from gateway.fleet.locations import Locations
from gateway.runtime.probes import Check, check_target


class Settings(NamedTuple):
    """One component. Components that have the same `peer` share one probe."""

    digest: str
    driver: str = ""
    peer: str = ""  # a digest of everything that `check` depends on
    check: Check | None = None


def component_settings(site: Site, state: Path, clock: Clock) -> dict[str, Settings]:
    """Return the settings by component id. Blocks."""
    found: dict[str, Settings] = {}
    for name, link in site.links.items():
        kind = "server" if link.is_server else "link"
        found[f"{kind}/{name}"] = Settings(_digest(dict(link.model)), link.driver)
    for name, uplink in site.uplinks.items():
        rules = [dict(rule.model) for rule in site.publish if rule.uplink == name]
        found[f"uplink/{name}"] = Settings(_digest(dict(uplink.model), rules), uplink.kind)
    if site.documents is not None:
        found.update(_documents(site.documents))
    if site.notify is not None:
        found.update(_recipients(site.notify))
    if Locations.of(state).identity.exists():
        found.update(_fleet_path(site, Locations.of(state), clock))
    return found


def _documents(documents: DocumentsSpec) -> Iterator[tuple[str, Settings]]:
    for name, source in documents.sources.items():
        yield f"source/{name}", Settings(_digest(dict(source.model), source.files), source.driver)
    for name, spec in documents.destinations.items():
        routes = [dict(route) for route in documents.routes if name in route.to]
        digest, target = _digest(dict(spec.model), spec.files, routes), spec.model.probe_target()
        settings = Settings(digest, spec.driver) if target is None else _probed(digest, spec.driver, target)
        yield f"destination/{name}", settings


def _recipients(notify: NotifySpec) -> Iterator[tuple[str, Settings]]:
    from gateway.features.alarms.notifications.mail import (
        check_server,  # only sites with recipients need SMTP
    )

    for name, recipient in notify.to.items():
        digest, way, server = _digest(dict(recipient)), recipient.ways[0], notify.server
        settings = Settings(digest, way)
        if recipient.mail and server is not None:
            peer = _digest(dict(server), _marks(server.password_file, server.ca))
            settings = Settings(_digest(digest, peer), way, peer, partial(check_server, server))
        elif recipient.webhook is not None and (fault := port_fault(recipient.webhook)):
            settings = Settings(digest, way, digest, partial(_fail, fault))
        elif recipient.webhook is not None:
            url = urlsplit(recipient.webhook)
            has_tls = url.scheme == "https"
            port = url.port or (443 if has_tls else 80)
            target = ProbeTarget(url.hostname or "", port, has_tls, (recipient.ca, None, None))
            settings = _probed(digest, way, target)
        yield f"recipient/{name}", settings


def _fleet_path(site: Site, locations: Locations, clock: Clock) -> Iterator[tuple[str, Settings]]:
    """The proxy has a probe of its own, so that a wrong one is noticed while the fleet server is down."""
    section = None if site.fleet is None else site.fleet.section
    proxy = None if section is None else section.proxy
    own_server = None if section is None or section.server is None else section.server.listen
    digest = _digest(own_server, proxy and (dict(proxy), _marks(proxy.password_file)))
    yield FLEET_SERVER, Settings(digest, "", digest, partial(_check_fleet_server, site, locations, clock))
    if proxy is not None:
        yield FLEET_PROXY, _probed("", "", ProbeTarget(proxy.address.host, proxy.address.port))


def _check_fleet_server(site: Site, locations: Locations, clock: Clock) -> None:
    """Request the repository's timestamp in the way in which the agent does with this configuration."""
    from gateway.fleet.agent.upstream import Upstream
    from gateway.fleet.errors import NotPublished
    from gateway.fleet.joining import read_identity
    from gateway.fleet.service import agent_settings
    from gateway.fleet.settings import FleetSettings
    from gateway.fleet.trust.layout import TIMESTAMP_BYTES_MAX, TIMESTAMP_PATH

    identity = read_identity(locations)
    if identity is None or not identity.url:
        raise GatewayError("this gateway has no server")
    settings = FleetSettings() if site.fleet is None else agent_settings(site.fleet)
    with contextlib.closing(Upstream(locations, identity, settings, clock)) as upstream:
        try:
            upstream.read(TIMESTAMP_PATH, TIMESTAMP_BYTES_MAX)
        except NotPublished:
            if not identity.url.startswith(
                "https:"
            ):  # without TLS, any web server may have sent the response
                raise


def _probed(digest: str, driver: str, target: ProbeTarget) -> Settings:
    peer = _digest(target, _marks(*target.files))
    return Settings(_digest(digest, peer), driver, peer, partial(check_target, target))


def _fail(reason: str) -> None:
    raise GatewayError(reason)


def _marks(*files: str | None) -> list[tuple[int, int]]:
    """Return what changes with the content of the files, and reveals nothing about a secret."""
    marks = []
    for name in filter(None, files):
        with contextlib.suppress(OSError):  # the probe reports that
            status = Path(name).stat()
            marks.append((status.st_ino, status.st_mtime_ns))
    return marks


def _digest(*values: object) -> str:
    return hashlib.sha256(repr(values).encode(errors="replace")).hexdigest()[:16]
