"""The `gateway cluster` commands for replication between sites."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import click

from gateway.terminal.control_options import JSON_OPTION, state_option
from gateway.terminal.json_output import json_option
from gateway.terminal.text import echo, write_lines, write_out

_STATE: Final = state_option()


@click.command(short_help="Show the other sites and their lines.")
@_STATE
@json_option
def sites(state: Path | None) -> None:
    """Show the other sites and their lines.

    Lists which sites are reachable, over which link, and at what speed.
    """
    from gateway.cluster.cli.storage_requests import show_sites

    show_sites(state)


@click.command(short_help="Show what the policies decided for a key, and why.")
@click.argument("key")
@JSON_OPTION
@_STATE
def explain(key: str, state: Path | None, *, as_json: bool) -> None:
    """Show the replication decision for KEY at each site.

    `PREFIX*` selects all keys with a prefix. Also shows the measured figures, and what fixed choices would
    have cost in recent days.
    """
    from gateway.cluster.cli.policies import explain as ask

    write_lines(ask(key, state, as_json=as_json))


@click.command(short_help="Check that all sites store data according to the rules.")
@JSON_OPTION
@_STATE
def report(state: Path | None, *, as_json: bool) -> None:
    """Check the stores of all sites against the rules.

    Checks where data is stored and for how long. Exits 1 if a rule is violated, if the sites unexpectedly
    have different keys, or if a site does not respond.
    """
    from gateway.cluster.cli.policies import report as ask

    lines, is_proven = ask(state, as_json=as_json)
    write_lines(lines)
    if not is_proven:
        raise SystemExit(1)


@click.command(short_help="Verify that all sites have the same keys and content.")
@click.argument("keys", metavar="[RULE|PREFIX]", default="*")
@click.option(
    "--repair", is_flag=True, help="Copy missing keys and content. Never deletes or replaces a value."
)
@JSON_OPTION
@_STATE
def verify(keys: str, state: Path | None, *, repair: bool, as_json: bool) -> None:
    """Verify that all sites have the same keys and content.

    Compares keys, values and labels, and reads all objects and files at each site. Lists each difference with
    its cause. Exits 0 only if all sites responded and agree, apart from `never` labels and paused or evicted
    copies.

    Without `sites`, it reads this site's objects and files, and lists those that are lost. It exits 0 only if
    none is lost and no copy is missing.
    """
    import msgspec

    from gateway.cluster.cli.verification import format_verification
    from gateway.cluster.cli.verification import verify as run_verification
    from gateway.cluster.storage.api.verification import Verdict, VerifyOptions

    result = run_verification(VerifyOptions(keys=keys or "*", repair=repair), state)
    if as_json:
        write_out(msgspec.json.encode(result).decode())
    else:
        for line in format_verification(result):
            echo(line)
    if result.verdict is not Verdict.SAME:
        raise SystemExit(1)


@click.command(short_help="Create or renew the certificates of sites or members.")
@click.argument("names", nargs=-1, required=True, metavar="SITE...")
@click.option(
    "--dir",
    "directory",
    type=click.Path(path_type=Path, file_okay=False),
    required=True,
    metavar="DIR",
    help="The directory for the CA and the certificates.",
)
@click.option(
    "--cluster",
    metavar="NAME",
    help="Issue them for this cluster instead: each SITE is a member's number, or a name for a cache.",
)
@click.option(
    "--renew", is_flag=True, help="Replace the certificates of these sites. Their keys stay the same."
)
@click.option(
    "--days",
    type=click.IntRange(1, 10_000),
    default=1825,
    show_default=True,
    help="Validity period of the certificates, in days.",
)
def certificates(
    directory: Path, names: tuple[str, ...], days: int, cluster: str | None, *, renew: bool
) -> None:
    """Create a key and a certificate for each SITE in DIR.

    Also prints the YAML that uses them. The first call creates the CA. Use the same DIR to add a site later.
    No key is ever overwritten.
    """
    from gateway.cluster.cli.site_certificates import issue, issue_for_cluster

    if cluster is None:
        lines = issue(directory, names, days=days, renew=renew)
    else:
        lines = issue_for_cluster(directory, cluster, names, days=days, renew=renew)
    for line in lines:
        echo(line)


COMMANDS: Final = (
    sites,
    explain,
    report,
    verify,
    certificates,
)
