"""The roll-out policy options of `gateway fleet publish` and `deploy`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from gateway.fleet.cli.repository_options import option_type, print_outcome, with_options
from gateway.fleet.manifest import Kind
from gateway.fleet.repository.policy_text import (
    describe_policy,
    parse_moment_ms,
    parse_seconds,
    parse_stages,
    parse_window,
)
from gateway.fleet.rollout import Policy
from gateway.terminal.control_options import Command
from gateway.terminal.text import echo

if TYPE_CHECKING:
    from gateway.fleet.repository.editor import Editor, Outcome

_SECONDS: Final = option_type("DURATION", parse_seconds)


def policy_options(command: Command) -> Command:
    """Add the options that `pop_policy` reads, and `--number` and `--by`."""
    return with_options(
        command,
        click.option(
            "--stages",
            type=option_type("STAGES", parse_stages),
            help="Stage sizes, such as 5,10%,all. Needs a fleet server. Default: all at once.",
        ),
        click.option("--pause", "pause_s", type=_SECONDS, help="Pause between stages. Default: none."),
        click.option(
            "--failures",
            "failures_max",
            type=click.IntRange(min=0),
            metavar="N",
            help="Number of gateways that may fail; one more stops the roll-out. Default: 0.",
        ),
        click.option(
            "--window",
            "windows",
            type=option_type("WINDOW", parse_window),
            multiple=True,
            help="Maintenance window in each site's local time, such as 'Mon-Fri 22:00-05:00'.",
        ),
        click.option(
            "--not-before",
            "not_before_ms",
            type=option_type("TIME", parse_moment_ms),
            help="Earliest installation time, such as 2027-05-01T22:00. Gateways download earlier.",
        ),
        click.option(
            "--watch",
            "watch_s",
            type=_SECONDS,
            help="How long a gateway must stay healthy to keep the update. Default: 10m.",
        ),
        click.option(
            "--silent",
            "silent_s",
            type=_SECONDS,
            help="A gateway that sends no report for this long has failed. Default: 1h.",
        ),
        click.option(
            "--no-return", is_flag=True, help="Do not allow the fleet server to roll gateways back."
        ),
        click.option(
            "--number",
            type=click.IntRange(1, 10**9),
            metavar="N",
            help="Roll-out number, if gateways have seen higher numbers than those in REPO.",
        ),
        click.option("--by", help="Your name. Default: the user name."),
    )


def pop_policy(options: dict[str, Any]) -> Policy:
    """Remove the policy options from `options`, check them and return the policy."""
    rules = {field: options.pop(field) for field in Policy.__struct_fields__ if field != "may_return"}
    specified = {field: value for field, value in rules.items() if value not in {None, ()}}
    policy = Policy(may_return=not options.pop("no_return"), **specified)
    if not policy.stages and specified.keys() & {"pause_s", "failures_max"}:
        raise click.UsageError(
            "--pause and --failures need --stages: without stages, all gateways start at once"
        )
    if policy.silent_s <= policy.watch_s:
        raise click.UsageError(
            "--silent must be longer than --watch: a gateway may send no report during probation"
        )
    return policy


def roll_out(
    editor: Editor,
    kind: Kind,
    name: str,
    version: str,
    groups: Sequence[str],
    policy: Policy,
    *,
    by: str | None,
    number: int | None,
) -> Outcome:
    """Publish a version, and print the result."""
    from gateway.fleet.repository import plans
    from gateway.terminal.access_audit import audit_user

    by = by or audit_user().removeprefix("terminal:")
    rollout, outcome = plans.publish(
        editor, kind, name, version, groups=groups, policy=policy, by=by, number=number
    )
    echo(f"Roll-out {rollout.number}: {rollout.title} to {', '.join(groups)}")
    for line in describe_policy(policy):
        echo(f"  {line}")
    print_outcome(editor, outcome)
    return outcome
