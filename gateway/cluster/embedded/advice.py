"""What people are to type where a member cannot take part any more."""

from __future__ import annotations

from pathlib import Path

from gateway.cluster.admission import Advice
from gateway.cluster.config import ClusterSection
from gateway.cluster.embedded.birth import DIRECTORY


def advice_for(config: Path, section: ClusterSection, state: Path) -> Advice:
    """For this member. `config`: the directory of the configuration."""
    own = section.member
    join = (
        f"give this gateway a number that was never used instead of {own}, in `cluster` of all gateways, and"
        f" have them reload; then `gateway cluster join {config} --state {state}` here, and start it again"
    )
    lost = (
        ". Where no majority is left for good, `gateway cluster snapshot --help` says how to begin anew with"
        " what is on the disks"
    )
    where = "on one other after the other" if section.algorithm == "pbft" else "on the member that leads"
    again = f"`gateway cluster join {config} --state {state}`"
    if section.algorithm == "pbft":  # `join` needs four other members
        again = f"`gateway cluster restore FILE {config} --state {state}` with the same FILE as the others"
    return Advice(
        forgotten=f"To take part again: `gateway cluster remove {own}` {where}; {join}{lost}",
        removed=f"To take part again: {join}. Else remove `cluster` from its configuration",
        replaced=(
            f"To take part again: stop this gateway, `mv {state / DIRECTORY} {state / DIRECTORY}.old`,"
            f" {again}, and start it. Member {own} must be in `members` of all gateways. Writes that only"
            " this member has are not taken over"
        ),
    )
