"""The metrics of the role."""

from __future__ import annotations

from collections.abc import Iterator

from gateway.core.health.metrics import Family, Sample


def role_families(
    *,
    is_active: bool = False,
    is_forced: bool = False,
    has_majority: bool = False,
    is_partner_ready: bool = False,
    activations: int = 0,
) -> Iterator[Family]:
    """Yield the metrics of one gateway."""
    for name, text, value in (
        ("active", "1 while this gateway is the active one of its pair", is_active),
        ("forced", "1 while the active role is forced", is_forced),
        ("majority", "1 while this gateway reaches a majority", has_majority),
        ("partner_ready", "1 while the partner is reachable and has a majority", is_partner_ready),
    ):
        yield Family(name=f"gateway_redundancy_{name}", help=text, kind="gauge", samples=(Sample(value),))
    yield Family(
        name="gateway_redundancy_activations_total",
        help="Times that this gateway has become active",
        kind="counter",
        samples=(Sample(activations),),
    )
