"""Lists what starts to work on an upgraded site once its clock counts as synchronised."""

from __future__ import annotations

import datetime
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from gateway.aio.environment import current_environment
from gateway.api.management.certificate_list import list_certificates, trust_store
from gateway.config.site import Site
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.clock_grace import NOT_STARTED, ClockGrace, LinkNeedsClock, SectionDeletesByClock
from gateway.core.contracts.trust import CertificateUse
from gateway.disk.state_directory import FLEET_AGENT, JOURNAL, journal_parent_dir
from gateway.pipeline.journal.boots import Boots, grace_end_ns
from gateway.pipeline.journal.inspection import inspect_journal

_PEER_USES: Final = frozenset({CertificateUse.TRUSTED, CertificateUse.ISSUER})


def upcoming_clock_notes(site: Site, state: Path, clock: Clock) -> list[str]:
    """Return `clock_notes` if the site's grace period has yet to start. Blocks. Raises `StorageError`."""
    boots, journal = Boots(), journal_parent_dir(state, site.journal.directory) / JOURNAL
    for lane in inspect_journal(journal, current_environment().filesystem):
        boots.merge(lane.boots)
    if grace_end_ns(boots.known) != NOT_STARTED:
        return []
    return list(clock_notes(site, state, ClockGrace(clock, NOT_STARTED), clock.wall_ns()))


def clock_notes(site: Site, state: Path, grace: ClockGrace, now_ns: int) -> Iterator[str]:
    """Yield a line for each change that applies to the site, and for each expired certificate. Blocks."""
    for spec in site.specs.values():
        if isinstance(spec, SectionDeletesByClock) and (keys := ", ".join(spec.expiring_keys())):
            yield f"`delete_after` deletes the overdue keys of {keys}; it waits {grace.describe_end()}"
    if (state / FLEET_AGENT).is_dir():
        yield (
            "if fleet updates come from a plain HTTPS server, the dates of its certificate are checked; "
            f"an expired one is accepted {grace.describe_end()}"
        )
    if site.journal.unsynchronised == "trust":
        return  # the rest has always worked
    if site.commands:
        yield "commands with a `ttl` are executed"
    if "sync" in site.sections:
        yield "new desired values are written to devices; those that already wait still need confirmation"
    for name, link in site.links.items():
        if isinstance(link.model, LinkNeedsClock):
            devices = {
                device.name: device.model
                for device in site.devices.values()
                if device.link == name and device.is_enabled
            }
            yield from (f"link {name}: {effect}" for effect in link.model.clock_effects(devices))
    yield from _certificate_notes(site, state, grace, now_ns)


def _certificate_notes(site: Site, state: Path, grace: ClockGrace, now_ns: int) -> Iterator[str]:
    servers = {
        name
        for name, link in site.links.items()
        if isinstance(link.model, LinkNeedsClock) and trust_store(site, name, state) is not None
    }
    if not servers:
        return
    listing = list_certificates(site, state, datetime.datetime.fromtimestamp(now_ns / NS_PER_S, datetime.UTC))
    yield from listing.errors
    for view in listing.certificates:
        if view.link in servers and view.use in _PEER_USES:
            subject = f"link {view.link}: the certificate {view.name!r} in {view.file}"
            if view.validity == "expired":
                yield grace.describe_acceptance(f"{subject} expired on {view.valid_until:%Y-%m-%d}")
            elif view.validity == "not_yet_valid":
                yield f"{subject} is rejected until it becomes valid on {view.valid_from:%Y-%m-%d}"
