"""`gateway plan` on the command line."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.parameters import config_argument, parse_duration_ns


@click.command(short_help="Show the load on links, lines and disk, and how long buffers last.")
@config_argument
@click.option(
    "--answer-time", default="10ms", show_default=True, help="Duration of one request on your links."
)
@click.option(
    "--share",
    default="10%",
    show_default=True,
    help="Share of the values that usually change between two scans.",
)
@click.option("--card", default="32GB", show_default=True, help="Size of the disk with the journal.")
@click.option("--endurance", metavar="TBW", help="How much can be written to it in its life: 100TBW.")
def plan(config: Path, answer_time: str, share: str, card: str, endurance: str | None) -> None:
    """Show what the configuration in DIR takes of links, lines and disk, and how long buffers last."""
    from gateway.cli.data_report import print_data
    from gateway.cli.wear_report import StorageMedium, print_wear
    from gateway.config.load import load
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.costs import link_costs, print_plan
    from gateway.pipeline.plan.kinds import kinds

    compiled, answer_ns = compile_site(load(config, kinds())), parse_duration_ns(answer_time)
    life = None if endurance is None else _size(endurance.upper().removesuffix("W"))
    costs = link_costs(compiled, answer_ns=answer_ns)
    print_plan(compiled, answer_ns=answer_ns)
    print_data(compiled, costs, share=_share(share))
    print_wear(
        compiled,
        costs,
        card=StorageMedium(_size(card), life),
        share=_share(share),
    )


def _size(text: str) -> int:
    from pydantic_core import PydanticCustomError

    from gateway.config.values import size_bytes

    try:
        return size_bytes(text)
    except PydanticCustomError as error:
        raise click.BadParameter(error.message()) from None


def _share(text: str) -> float:
    number = text.removesuffix("%")
    try:
        share = float(number) / 100
    except ValueError:
        share = -1.0
    if not (text.endswith("%") and 0 < share <= 1):
        raise click.BadParameter(f"found {text!r}, expected a share such as 10%")
    return share
