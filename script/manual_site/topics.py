"""Maps the topics that the console's forms link to onto sections of the manual.

A form's topic is `SECTION/DRIVER` or `SECTION/KIND`. A field's topic is `PAGE/KEY`, where PAGE is the file
that its description names. If a topic is not listed, the console uses its first part.
"""

from __future__ import annotations

from pathlib import PurePosixPath
from typing import Final

from script.manual_site.pages import Manual

TOPICS: Final = {
    "alarm": "docs/operate/alarms.md#conditions",
    "bills": "docs/operate/consumption.md#sheets",
    "commands": "docs/send/commands.md",
    "devices": "docs/connect/commissioning.md",
    "documents": "docs/hospitals/documents.md#routes",
    "expose": "docs/reference/configuration.md#expose",
    "gateway": "docs/reference/configuration.md#gateway",
    "journal": "docs/operate/history.md",
    "links": "docs/reference/configuration.md#links",
    "notify": "docs/operate/alarms.md#email-webhooks-and-mqtt",
    "publish": "docs/send/publishing.md",
    "records": "docs/send/records.md",
    "scan": "docs/reference/configuration.md#scan",
    "tags": "docs/connect/tags.md",
    "templates": "docs/connect/devices.md#templates",
    "uplinks": "docs/reference/configuration.md#uplinks",
    "uplinks/http": "docs/send/databases.md#http",
    "uplinks/influx": "docs/send/databases.md#influxdb-and-victoriametrics",
    "uplinks/kafka": "docs/send/databases.md#kafka",
    "uplinks/mqtt": "docs/reference/configuration.md#kind-mqtt",
    "uplinks/mysql": "docs/send/mariadb.md",
    "uplinks/postgres": "docs/send/databases.md#postgresql",
    "uplinks/sparkplug": "docs/send/sparkplug.md",
    "alarms.md/alarm": "docs/operate/alarms.md#conditions",
    "cloud-brokers.md/preset": "docs/send/cloud-brokers.md#presets",
    "databases.md/table": "docs/send/databases.md#one-row-per-scan-in-your-own-table",
    "publishing.md/home_assistant": "docs/send/publishing.md#home-assistant",
    "publishing.md/template": "docs/send/publishing.md#templates",
    "redundancy.md/shared": "docs/gateways/redundancy.md#shared-and-exclusive-links",
    "served-addresses.md/accept_moves": "docs/send/served-addresses.md#accept-a-move",
    "slow-lines.md/budget": "docs/send/slow-lines.md#budgets",
    "slow-lines.md/on": "docs/send/slow-lines.md#swinging-door-compression",
    "slow-lines.md/traffic": "docs/send/slow-lines.md#priorities",
    "tags.md/expr": "docs/connect/tags.md#expressions",
}
# A driver's form links to the first of these headings that its README has. Otherwise it links to its
# table on the driver's page of keys, or else to the top of the README.
_DRIVER_ANCHORS: Final = {
    "devices": (),
    "documents": (),
    "expose": ("server", "outstation", "the-gateway-as-a-server"),
    "links": ("transports", "connections"),
    "tags": ("addresses", "points", "tags", "tag", "types"),
}
_KEY_ANCHORS: Final = {"links": "link", "tags": "tag"}


def topics(manual: Manual) -> dict[str, str]:
    """Return the page of each topic, with its anchor if there is one."""
    found = dict(TOPICS)
    for name in manual.pages:
        path = PurePosixPath(name)
        found[path.name] = manual.find(path.name) or name
        if path.parts[0] == "drivers" and path.name == "README.md":
            for section in _DRIVER_ANCHORS:
                found[f"{section}/{path.parent.name}"] = _driver_section(manual, path, section)
    return found


def _driver_section(manual: Manual, readme: PurePosixPath, section: str) -> str:
    candidates = [(str(readme), anchor) for anchor in _DRIVER_ANCHORS[section]]
    if section in _KEY_ANCHORS:
        candidates.append((f"docs/reference/{readme.parent.name}-keys.md", _KEY_ANCHORS[section]))
    for name, anchor in candidates:
        if name in manual.pages and anchor in manual.pages[name].anchors:
            return f"{name}#{anchor}"
    return str(readme)
