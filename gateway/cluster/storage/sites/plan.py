"""What rules for several sites mean when one of them is lost."""

from __future__ import annotations

from gateway.cluster.storage.sites.config import SitesSection


def sites_lines(section: SitesSection, own: str) -> list[str]:
    """For `gateway plan`."""
    others = ", ".join(sorted(section.others))
    lines = [f"site {own}, others: {others}"]
    if len(section.others) == 1:
        lines.append(
            f"two sites cannot tell a lost site from a lost line: if {others} does not answer, nothing takes "
            "over by itself. That takes a witness at a third place"
        )
    for rule in section.rules:
        lost = [site for site in rule.at if site != own]
        if own not in rule.at or not lost:
            continue
        if rule.all_or_none:
            lines.append(f"{rule.match}: cannot be written while {' or '.join(lost)} does not answer")
        elif rule.lead and rule.take_over == "automatic":
            lines.append(
                f"{rule.match}: if {rule.lead} is lost, another one goes on once {rule.witness} agrees"
            )
        elif rule.lead:
            people = "until somebody runs `gateway cluster take-over`"
            lines.append(f"{rule.match}: if {rule.lead} is lost, nobody writes them {people}")
        elif rule.send == "wait" and rule.alone == "refuse":
            lines.append(f"{rule.match}: cannot be written while no other site answers")
    return lines
