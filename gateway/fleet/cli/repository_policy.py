"""The options that set the rules of a roll-out, for `gateway fleet publish` and `deploy`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from gateway.fleet.cli.repository_options import parsed, print_outcome, with_options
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

_SECONDS: Final = parsed("DURATION", parse_seconds)


def policy_options(command: Command) -> Command:
    """Add the options that `take_policy` reads, and `--number` and `--by`."""
    return with_options(
        command,
        click.option(
            "--stages",
            type=parsed("STAGES", parse_stages),
            help="Such as 5,10%,all. Needs a fleet server. Default: all at once.",
        ),
        click.option("--pause", "pause_s", type=_SECONDS, help="Between two stages. Default: none."),
        click.option(
            "--failures",
            "failures_max",
            type=click.IntRange(min=0),
            metavar="N",
            help="So many gateways may fail; one more stops it. Default: 0.",
        ),
        click.option(
            "--window",
            "windows",
            type=parsed("WINDOW", parse_window),
            multiple=True,
            help="When gateways may switch, by their site's time: 'Mon-Fri 22:00-05:00'.",
        ),
        click.option(
            "--not-before",
            "not_before_ms",
            type=parsed("TIME", parse_moment_ms),
            help="Such as 2027-05-01T22:00. Gateways fetch it earlier.",
        ),
        click.option(
            "--watch",
            "watch_s",
            type=_SECONDS,
            help="How long a gateway must be healthy to keep it. Default: 10m.",
        ),
        click.option(
            "--silent",
            "silent_s",
            type=_SECONDS,
            help="A gateway that says nothing for so long has failed. Default: 1h.",
        ),
        click.option("--no-return", is_flag=True, help="The fleet server may not send gateways back."),
        click.option(
            "--number",
            type=click.IntRange(1, 10**9),
            metavar="N",
            help="Of the roll-out, where gateways know higher ones than REPO.",
        ),
        click.option("--by", help="Your name. Default: the user name."),
    )


def take_policy(options: dict[str, Any]) -> Policy:
    """Remove the rules from `options`, and check them."""
    rules = {field: options.pop(field) for field in Policy.__struct_fields__ if field != "may_return"}
    given = {field: value for field, value in rules.items() if value not in {None, ()}}
    policy = Policy(may_return=not options.pop("no_return"), **given)
    if not policy.stages and given.keys() & {"pause_s", "failures_max"}:
        raise click.UsageError(
            "--pause and --failures need --stages: without stages all gateways begin at once"
        )
    if policy.silent_s <= policy.watch_s:
        raise click.UsageError(
            "--silent must be longer than --watch: a gateway that is watched may say nothing"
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
    from gateway.terminal.access_audit import who

    by = by or who().removeprefix("terminal:")
    rollout, outcome = plans.publish(
        editor, kind, name, version, groups=groups, policy=policy, by=by, number=number
    )
    echo(f"Roll-out {rollout.number}: {rollout.title} to {', '.join(groups)}")
    for line in describe_policy(policy):
        echo(f"  {line}")
    print_outcome(editor, outcome)
    return outcome
