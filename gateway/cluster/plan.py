"""What a configuration means for the cluster: who may fail, and who may listen."""

from __future__ import annotations

from gateway.cluster.config import ClusterSection, survivors


def cluster_lines(section: ClusterSection | None) -> list[str]:
    """For `gateway plan`; nothing where there is no cluster."""
    if section is None:
        return []
    count = len(section.members)
    spare = spare_words(section.survives)
    lines = [f"cluster {section.name}: member {section.member} of {count}, {spare}"]
    if section.cert is None:
        lines.append(
            "warning: without ca, cert and key_file anybody who reaches its port passes for a member"
        )
    if survivors(section.algorithm, count) == survivors(section.algorithm, count - 1):
        lines.append(f"warning: {count} members survive no more than {count - 1} do, and write slower")
    return lines


def spare_words(spare: int) -> str:
    """How many members may fail at once."""
    if not spare:
        return "none may fail: that takes three"
    return f"{spare} may fail at once"
