"""A record of what worked before a change.

It is stored as JSON, so fields may only be added, with defaults.
"""

from __future__ import annotations

import msgspec

from gateway.change.snapshot import ComponentSnapshot, DeviceSnapshot, GatewaySnapshot


class Baseline(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The state before a change, for comparison. It is empty if the gateway was not running."""

    run: str = ""
    good: frozenset[str] = frozenset()
    not_good: frozenset[str] = frozenset()
    uplinks: frozenset[str] = frozenset()
    delivering: frozenset[str] = frozenset()  # uplinks that were connected and had acknowledged messages
    busy: frozenset[str] = frozenset()  # delivering uplinks with an acknowledgement in the last few seconds
    is_well: bool = False
    has_cluster: bool = False  # in a cluster with all members present
    devices: dict[str, DeviceSnapshot] = {}
    components: dict[str, ComponentSnapshot] = {}
    outline: bytes = b""

    @classmethod
    def from_snapshot(cls, snapshot: GatewaySnapshot | None) -> Baseline:
        """Return the baseline for the last snapshot before a change, taken with `Probing.ALL`."""
        if snapshot is None:
            return cls()
        uplinks = snapshot.uplinks
        delivering = {name for name, uplink in uplinks.items() if not uplink.trouble and uplink.acknowledged}
        return cls(
            run=snapshot.run,
            good=snapshot.good,
            not_good=snapshot.tags - snapshot.good,
            uplinks=frozenset(uplinks),
            delivering=frozenset(delivering),
            busy=frozenset(name for name in delivering if uplinks[name].is_sending),
            is_well=not snapshot.illness,
            has_cluster=snapshot.cluster_trouble == "",
            devices=snapshot.devices,
            components=snapshot.components,
            outline=snapshot.outline,
        )
