"""The list of features that come with the gateway. It imports none of them."""

from __future__ import annotations

from typing import Final

SHIPPED_FEATURES: Final = {
    "gateway.features.alarms": ("alarms", "notify"),
    "gateway.features.forecasts": ("analyze",),
    "gateway.cluster": ("cluster", "cache", "storage", "sites"),
    "gateway.features.shadows": ("sync",),
    "gateway.features.documents": ("documents",),
    "gateway.features.explain": (),
    "gateway.features.backup": (),
    "gateway.features.demo": (),
    "gateway.fleet": ("fleet",),
}
"""Each package with its configuration sections, so that a missing package can be named in a warning."""

SHIPPED_SECRETS: Final = {
    "shadows": ("shadows", "shared"),
    "fleet": ("fleet", "fleet-updates", "fleet-server"),
}
"""Entries of the state that can hold a feature's secrets. While it is missing, they are secret as a whole."""

SHIPPED_COMMANDS: Final = {
    "alarms": ("alarms",),
    "forecasts": ("forecast",),
    "cluster": ("app", "cluster", "storage"),
    "shadows": ("shadow",),
    "documents": ("documents", "patients", "journal documents", "journal replay"),
    "explain": ("explain", "what-if"),
    "backup": ("backup", "restore"),
    "demo": ("demo", "cluster demo"),
    "fleet": ("fleet",),
}
"""The commands of each feature, so that a command of a missing feature can say so."""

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
    *("alarms", "sync", "analyze", "console", "notify", "fleet"),
)
"""The order in which messages and the schema list sections, and in which those of features are read.

Of two sections with the same topic, the later one has the error. Sections of other packages come last.
"""

TAG_KEYS: Final = {"alarm": "alarms"}
"""Keys of every tag and device that have no effect without a feature, each with the feature's name."""
