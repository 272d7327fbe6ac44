"""The list of the console's built-in pages.

A new page needs a module in `pages`, a template and an entry here.
"""

from __future__ import annotations

from functools import cache
from typing import Any, Final

from gateway.console.page import Page, PageRequest, SystemEntry
from gateway.console.pages.accounts import show_account, show_users
from gateway.console.pages.browse import show_browse
from gateway.console.pages.configuration import show_configuration
from gateway.console.pages.connections import show_connections
from gateway.console.pages.devices import show_device, show_devices, show_templates
from gateway.console.pages.link import show_link
from gateway.console.pages.overview import show_overview
from gateway.console.pages.receivers import show_server, show_uplink
from gateway.console.pages.system import (
    show_about,
    show_audit,
    show_certificate,
    show_certificates,
    show_jobs,
    show_logs,
    show_system,
)
from gateway.console.pages.tag import show_tag
from gateway.console.pages.tags import show_tags
from gateway.console.pages.traffic import show_traffic
from gateway.console.pages.translation import show_translation
from gateway.console.pages.trends import show_trends
from gateway.console.parts import Parts, collect


@cache
def all_parts() -> Parts:
    """Return the built-in pages together with the pages and panels of the features."""
    return collect(_PAGES)


async def _show_system(request: PageRequest) -> dict[str, Any]:
    return await show_system(request, all_parts())


_PAGES: Final = (
    Page(
        path="/",
        template="overview.html",
        show=show_overview,
        menu="Overview",
        icon="home",
        order=0,
        scripts=("overview.js",),
    ),
    Page(path="/traffic", template="traffic.html", show=show_traffic),
    Page(path="/links/{link}", template="link.html", show=show_link, scripts=("link.js",)),
    Page(path="/uplinks/{uplink}", template="uplink.html", show=show_uplink, scripts=("forms.js",)),
    Page(path="/servers/{server}", template="server.html", show=show_server, scripts=("forms.js",)),
    Page(
        path="/devices", template="devices.html", show=show_devices, menu="Devices", icon="device", order=15
    ),
    Page(path="/templates", template="templates.html", show=show_templates, role="engineer"),
    Page(path="/devices/{device}", template="device.html", show=show_device),
    Page(
        path="/connections",
        template="connections.html",
        show=show_connections,
        role="engineer",
        menu="Connections",
        icon="connection",
        order=48,
    ),
    Page(
        path="/devices/{device}/browse",
        template="browse.html",
        show=show_browse,
        role="engineer",
        scripts=("browse.js",),
    ),
    Page(path="/tags/{device}/{tag}", template="tag.html", show=show_tag, scripts=("tag.js",)),
    Page(
        path="/tags",
        template="tags.html",
        show=show_tags,
        menu="Tags",
        icon="tag",
        order=20,
        scripts=("tags.js",),
    ),
    Page(
        path="/trends",
        template="trends.html",
        show=show_trends,
        menu="Trends",
        icon="chart",
        order=30,
        scripts=("trends.js",),
    ),
    Page(
        path="/configuration",
        template="configuration.html",
        show=show_configuration,
        role="engineer",
        menu="Configuration",
        icon="code",
        order=50,
        scripts=("configuration.js",),
        makes_styles=True,
    ),
    Page(
        path="/translation",
        template="translation.html",
        show=show_translation,
        role="engineer",
        system=SystemEntry("Translation", "preview registers, commands and documents, and test maps"),
        order=75,
        scripts=("translation.js",),
    ),
    Page(
        path="/system",
        template="system.html",
        show=_show_system,
        menu="System",
        icon="settings",
        order=60,
        scripts=("system.js",),
    ),
    Page(
        path="/system/logs",
        template="logs.html",
        show=show_logs,
        role="engineer",
        system=SystemEntry("Logs", "the gateway's log messages"),
        order=70,
    ),
    Page(
        path="/system/audit",
        template="audit.html",
        show=show_audit,
        role="engineer",
        system=SystemEntry("Audit", "who wrote a tag, acknowledged an alarm or changed a user"),
        order=71,
    ),
    Page(
        path="/system/jobs",
        template="jobs.html",
        show=show_jobs,
        role="engineer",
        system=SystemEntry("Jobs", "progress and results of scans, imports and backups"),
        order=72,
        scripts=("system.js",),
    ),
    Page(
        path="/system/certificates",
        template="certificates.html",
        show=show_certificates,
        role="engineer",
        system=SystemEntry("Certificates", "which peers are trusted, and when certificates expire"),
        order=79,
        scripts=("forms.js",),
    ),
    Page(
        path="/system/certificate",
        template="certificate.html",
        show=show_certificate,
        role="administrator",
        system=SystemEntry("Console certificate", "view or replace the console's TLS certificate"),
        order=80,
        scripts=("certificate.js",),
    ),
    Page(
        path="/system/about",
        template="about.html",
        show=show_about,
        system=SystemEntry("About", "versions and licences"),
        order=90,
    ),
    Page(
        path="/users",
        template="users.html",
        show=show_users,
        role="administrator",
        menu="Users",
        icon="users",
        order=90,
        scripts=("users.js",),
    ),
    Page(path="/you", template="you.html", show=show_account, scripts=("forms.js",)),
)
