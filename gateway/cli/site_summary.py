"""What a configuration contains, in a line."""

from __future__ import annotations

from gateway.config.site import Site
from gateway.core.figures import counted
from gateway.core.point import INNER


def summary(site: Site) -> str:
    """`1 link, 3 devices, 28 tags, 2 publish rules`; what there is none of is left out."""
    devices = [device for device in site.devices.values() if not device.name.startswith(INNER)]
    documents = site.documents
    counts = (
        (len(site.links), "link"),
        (len(devices), "device"),
        (sum(len(device.tags) for device in devices), "tag"),
        (len(site.publish), "publish rule"),
        (len(site.commands), "command rule"),
        (len(site.bridge), "bridge"),
        (len(documents.sources) if documents else 0, "document source"),
        (len(documents.destinations) if documents else 0, "document destination"),
    )
    parts = [counted(count, name) for count, name in counts if count]
    if site.cache is not None:
        parts.append(f"a copy of the store of {site.cache.cluster}")
    if site.cluster is not None:
        parts.append(f"member {site.cluster.member} of {len(site.cluster.members)} of a cluster")
    return ", ".join(parts) or "nothing to do yet"
