"""Describe how each replication rule behaves when a site is lost."""

from __future__ import annotations

from gateway.cluster.settings.sites import SitesSection


def describe_sites(section: SitesSection, own_site: str) -> list[str]:
    """Return the output lines about sites for `gateway plan`."""
    others = ", ".join(sorted(section.others))
    lines = [f"site {own_site}, others: {others}"]
    if len(section.others) == 1:
        lines.append(
            f"two sites cannot distinguish a site failure from a network failure: if {others} does not "
            "respond, there is no automatic failover. That requires a witness at a third location"
        )
    for rule in section.rules:
        lost = [site for site in rule.at if site != own_site]
        if own_site not in rule.at or not lost:
            continue
        if rule.all_or_none:
            lines.append(f"{rule.match}: cannot be written while {' or '.join(lost)} does not respond")
        elif rule.lead and rule.take_over == "automatic":
            lines.append(
                f"{rule.match}: if {rule.lead} is lost, another site takes over once {rule.witness} agrees"
            )
        elif rule.lead:
            remedy = "until an operator runs `gateway cluster take-over`"
            lines.append(f"{rule.match}: if {rule.lead} is lost, these keys cannot be written {remedy}")
        elif rule.send == "wait" and rule.alone == "refuse":
            lines.append(f"{rule.match}: cannot be written while no other site responds")
    return lines
