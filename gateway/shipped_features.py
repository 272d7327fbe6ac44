"""The list of features that ship with the gateway. This module imports none of them."""

from __future__ import annotations

from typing import Final

SHIPPED_FEATURES: Final = {
    "gateway.features.alarms": ("alarms", "notify"),
    "gateway.features.forecasts": ("analyze",),
    "gateway.cluster": ("cluster", "cache", "storage", "sites"),
    "gateway.features.redundancy": ("redundancy",),
    "gateway.features.shadows": ("sync",),
    "gateway.features.documents": ("documents",),
    "gateway.features.records": ("records",),
    "gateway.features.explain": (),
    "gateway.features.backup": (),
    "gateway.features.dashboards": (),
    "gateway.features.consumption": ("bills",),
    "gateway.features.demo": (),
    "gateway.fleet": ("fleet",),
}
"""The configuration sections of each feature package, so that a warning can name a missing package."""

SHIPPED_SECRETS: Final = {
    "shadows": ("shadows", "shared"),
    "fleet": ("fleet", "fleet-updates", "fleet-server"),
}
"""The entries of the state directory that may contain a feature's secrets.

If the feature is not installed, they are treated as entirely secret.
"""

SHIPPED_COMMANDS: Final = {
    "alarms": ("alarms",),
    "forecasts": ("forecast",),
    "cluster": ("app", "cluster", "storage"),
    "redundancy": ("redundancy",),
    "shadows": ("shadow",),
    "documents": ("documents", "patients", "journal documents", "journal replay"),
    "records": (),
    "explain": ("explain", "what-if"),
    "backup": ("backup", "restore"),
    "dashboards": (),
    "consumption": ("consumption", "meter-entries"),
    "demo": ("demo", "cluster demo", "redundancy demo"),
    "fleet": ("fleet", "cancel-firmware"),
}
"""The commands of each feature, so that a command can report that its feature is not installed."""

SECTION_ORDER: Final = (
    *(
        "version",
        "gateway",
        "include",
        "http",
        "journal",
        "cluster",
        "cache",
        "storage",
        "sites",
        "documents",
    ),
    *("alarms", "sync", "analyze", "console", "notify", "fleet", "records", "redundancy", "bills"),
)
"""The order in which messages and the schema list sections, and in which feature sections are parsed.

If two sections use the same topic, the error is reported for the later one. Sections of other packages come
last.
"""

SECTIONS_WITH_DEVICES: Final = ("records",)
"""The sections that supply devices. While their feature is missing, rules may name unknown devices."""

PAIR_SECTION: Final = "redundancy"
"""The section with which a gateway starts as a standby. If its feature is missing, the gateway stays one."""

TAG_KEYS: Final = {"alarm": "alarms"}
"""Tag and device keys that have no effect without a feature, mapped to that feature's name."""
