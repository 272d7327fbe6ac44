"""The cluster's part of `gateway plan`: how many members may fail, and warnings about the configuration."""

from __future__ import annotations

from gateway.cluster.config import ClusterSection, tolerated_failures


def cluster_lines(section: ClusterSection | None) -> list[str]:
    """Return the lines for `gateway plan`, or an empty list if there is no cluster."""
    if section is None:
        return []
    count = len(section.members)
    spare = describe_tolerance(section.survives)
    lines = [f"cluster {section.name}: member {section.member} of {count}, {spare}"]
    if section.cert is None:
        lines.append(
            "warning: without ca, cert and key_file, anyone who can reach the port can act as a member"
        )
    if tolerated_failures(section.algorithm, count) == tolerated_failures(section.algorithm, count - 1):
        lines.append(
            f"warning: {count} members tolerate no more failures than {count - 1}, and writes are slower"
        )
    return lines


def describe_tolerance(spare: int) -> str:
    """Describe how many members may fail at once."""
    if not spare:
        return "none may fail: fault tolerance needs three members"
    return f"{spare} may fail at once"
