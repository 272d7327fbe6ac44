"""The configuration of each component: a digest of its settings, and how to test its peer."""

from __future__ import annotations

import contextlib
import hashlib
import logging
from functools import partial
from pathlib import Path
from typing import NamedTuple

from gateway.change.probes import Check, check_target
from gateway.config.document_models import ProbeTarget
from gateway.config.plugins.features import features
from gateway.config.site import Site
from gateway.core.clock import Clock

_log = logging.getLogger("gateway.configuration")


class ComponentSettings(NamedTuple):
    """The settings digest and probe of one component. Components with the same `peer` share one probe."""

    digest: str
    driver: str = ""
    peer: str = ""  # a digest of everything that `check` depends on
    check: Check | None = None


def component_settings(site: Site, state: Path, clock: Clock) -> dict[str, ComponentSettings]:
    """Return the settings by component id, omitting those of a feature that raises. Blocks."""
    settings: dict[str, ComponentSettings] = {}
    for name, link in site.links.items():
        kind = "server" if link.is_server else "link"
        settings[f"{kind}/{name}"] = ComponentSettings(digest_of(dict(link.model)), link.driver)
    for name, uplink in site.uplinks.items():
        rules = [dict(rule.model) for rule in site.publish if rule.uplink == name]
        settings[f"uplink/{name}"] = ComponentSettings(digest_of(dict(uplink.model), rules), uplink.kind)
    for feature in features().usable:
        if feature.declared.probes:
            try:
                entries = feature.load(feature.declared.probes)(site, state, clock)
                settings |= {key: ComponentSettings(*entry) for key, entry in entries}
            except Exception:  # noqa: BLE001 - a feature must not prevent every configuration change
                _log.exception("feature failed to list its probes", extra={"feature": feature.name})
    return settings


def probed_settings(digest: str, driver: str, target: ProbeTarget) -> ComponentSettings:
    """Return the settings of a component whose peer is tested by connecting to it."""
    proxy_password = None if target.proxy is None else target.proxy.password_file
    peer = digest_of(target, file_signatures(*target.files, proxy_password))
    return ComponentSettings(digest_of(digest, peer), driver, peer, partial(check_target, target))


def file_signatures(*files: str | None) -> list[tuple[int, int]]:
    """Return the inode and modification time of each file, which detect changes without revealing secrets."""
    marks = []
    for name in filter(None, files):
        with contextlib.suppress(OSError):  # the probe reports unreadable files
            status = Path(name).stat()
            marks.append((status.st_ino, status.st_mtime_ns))
    return marks


def digest_of(*values: object) -> str:
    """Return a short hash of the values' `repr`."""
    return hashlib.sha256(repr(values).encode(errors="replace")).hexdigest()[:16]
