"""All pages of the console, in the order of the menu. A new one is a module in `pages` and a line here."""

from __future__ import annotations

from typing import Final

from gateway.cluster.pages import show_applications
from gateway.console.page import Page
from gateway.console.pages.configuration import show_configuration
from gateway.console.pages.link import show_link
from gateway.console.pages.overview import show_overview
from gateway.console.pages.people import show_users, show_you
from gateway.console.pages.system import (
    show_about,
    show_audit,
    show_backup,
    show_certificate,
    show_cluster,
    show_jobs,
    show_logs,
    show_system,
)
from gateway.console.pages.tag import show_tag
from gateway.console.pages.tags import show_tags
from gateway.console.pages.translation import show_translation
from gateway.console.pages.trends import show_trends
from gateway.features.alarms.pages import show_alarm_history, show_alarms
from gateway.features.documents.pages import show_document, show_documents
from gateway.fleet.pages import show_fleet, show_fleet_audit, show_updates
from gateway.fleet.token_pages import show_fleet_tokens

PAGES: Final = (
    Page(path="/", template="overview.html", show=show_overview, menu="Overview"),
    Page(path="/alarms", template="alarms.html", show=show_alarms, menu="Alarms", scripts=("alarms.js",)),
    Page(
        path="/alarms/history",
        template="alarm_history.html",
        show=show_alarm_history,
        scripts=("alarms.js",),
    ),
    Page(path="/links/{link}", template="link.html", show=show_link, scripts=("link.js",)),
    Page(path="/tags/{device}/{tag}", template="tag.html", show=show_tag, scripts=("tag.js",)),
    Page(path="/tags", template="tags.html", show=show_tags, menu="Tags", scripts=("tags.js",)),
    Page(path="/trends", template="trends.html", show=show_trends, menu="Trends", scripts=("trends.js",)),
    Page(
        path="/documents",
        template="documents.html",
        show=show_documents,
        menu="Documents",
        scripts=("documents.js",),
        is_of_documents=True,
    ),
    Page(
        path="/documents/{epoch}/{number}",
        template="document.html",
        show=show_document,
        scripts=("document.js",),
    ),
    Page(
        path="/configuration",
        template="configuration.html",
        show=show_configuration,
        role="engineer",
        menu="Configuration",
        scripts=("configuration.js",),
        makes_styles=True,
    ),
    Page(
        path="/translation",
        template="translation.html",
        show=show_translation,
        role="engineer",
        menu="Translation",
        scripts=("translation.js",),
    ),
    Page(path="/system", template="system.html", show=show_system, menu="System", scripts=("system.js",)),
    Page(path="/system/cluster", template="cluster.html", show=show_cluster, scripts=("system.js",)),
    Page(path="/system/fleet", template="fleet.html", show=show_fleet, scripts=("forms.js",)),
    Page(
        path="/system/fleet-tokens",
        template="fleet_tokens.html",
        show=show_fleet_tokens,
        role="administrator",
        scripts=("forms.js",),
    ),
    Page(path="/system/fleet-audit", template="fleet_audit.html", show=show_fleet_audit, role="engineer"),
    Page(path="/system/updates", template="updates.html", show=show_updates, scripts=("forms.js",)),
    Page(path="/system/logs", template="logs.html", show=show_logs, role="engineer", scripts=("system.js",)),
    Page(path="/system/audit", template="audit.html", show=show_audit, role="engineer"),
    Page(path="/system/jobs", template="jobs.html", show=show_jobs, role="engineer", scripts=("system.js",)),
    Page(
        path="/system/backup",
        template="backup.html",
        show=show_backup,
        role="administrator",
        scripts=("system.js",),
    ),
    Page(
        path="/system/certificate",
        template="certificate.html",
        show=show_certificate,
        role="administrator",
        scripts=("certificate.js",),
    ),
    Page(
        path="/system/applications",
        template="applications.html",
        show=show_applications,
        role="administrator",
        scripts=("forms.js",),
    ),
    Page(path="/system/about", template="about.html", show=show_about),
    Page(
        path="/users",
        template="users.html",
        show=show_users,
        role="administrator",
        menu="Users",
        scripts=("forms.js",),
    ),
    Page(path="/you", template="you.html", show=show_you, scripts=("forms.js",)),
)
