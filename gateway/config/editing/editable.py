"""The collections of entries that the console lists and edits with forms."""

from __future__ import annotations

from functools import cache
from typing import Final

from gateway.config.plugins.features import features
from gateway.core.feature import Collection, Companion

DEVICES: Final = Collection(
    kind="device", path=("devices",), title="Devices", noun="device", about="", has_test=True
)
LINKS: Final = Collection(
    kind="link",
    path=("links",),
    title="Links",
    noun="link",
    about="A link is a network connection or serial line through which the gateway reads devices.",
    order=10,
    is_prominent=True,
    component="link",
    summary=("driver", "host", "url", "port", "channel", "listen"),
    has_test=True,
)
SERVERS: Final = Collection(
    kind="server",
    path=("links",),
    title="Servers",
    noun="server",
    about="A server lets a SCADA system or control centre read the gateway's tags.",
    order=40,
    component="server",
    summary=("driver", "listen", "host", "port"),
    has_test=True,
    companion=Companion(kind="expose", key="link"),
)
_HOST: Final = (
    Collection(
        kind="gateway",
        path=("gateway",),
        title="This gateway",
        noun="gateway",
        about="Receivers tell gateways apart by their names, so give each its own.",
        layout="single",
        order=95,
        summary=("name", "site", "time_zone"),
    ),
    DEVICES,
    LINKS,
    Collection(
        kind="uplink",
        path=("uplinks",),
        title="Uplinks",
        noun="uplink",
        about="An uplink sends values to a broker or database, and buffers them on disk during outages.",
        order=20,
        is_prominent=True,
        component="uplink",
        summary=("kind", "url"),
        has_test=True,
        companion=Companion(kind="publish", key="uplink"),
    ),
    Collection(
        kind="publish",
        path=("publish",),
        title="Publish rules",
        noun="publish rule",
        about="A publish rule selects the tags that an uplink sends, and their topic.",
        layout="list",
        order=21,
        parent="uplink",
        summary=("uplink", "match", "topic", "format"),
    ),
    Collection(
        kind="commands",
        path=("commands",),
        title="Command rules",
        noun="command rule",
        about="A command rule lets clients of a broker set writable tags.",
        layout="list",
        order=22,
        parent="uplink",
        summary=("uplink", "match", "topic"),
    ),
    SERVERS,
    Collection(
        kind="expose",
        path=("expose",),
        title="Exposed tags",
        noun="set of exposed tags",
        about="A server serves only the tags that are exposed on it.",
        layout="list",
        order=41,
        parent="server",
        summary=("link", "points"),
    ),
    Collection(
        kind="scan",
        path=("scan",),
        title="Scan classes",
        noun="scan class",
        about="A scan class sets how often tags are read. Tags use the class normal by default.",
        order=80,
        summary=("every",),
    ),
    Collection(
        kind="history",
        path=("journal", "history"),
        title="History",
        noun="history",
        about="History keeps values on the gateway's disk, for trends and exports.",
        layout="single",
        order=90,
        summary=("keep", "max", "match"),
    ),
)


@cache
def collections() -> tuple[Collection, ...]:
    """Return the collections of the gateway and its features, in order. The first to claim a kind has it."""
    declared = [*_HOST, *(item for feature in features().usable for item in feature.declared.collections)]
    by_kind: dict[str, Collection] = {}
    for collection in declared:
        by_kind.setdefault(collection.kind, collection)
    return tuple(sorted(by_kind.values(), key=lambda collection: collection.order))
