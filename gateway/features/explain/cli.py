"""`gateway explain` on the command line."""

from __future__ import annotations

from pathlib import Path

import click

from gateway.terminal.url_option import url_option


@click.command(short_help="Show how a value is made, from registers to messages.")
@click.argument("tag", metavar="TAG")
@click.argument("site", type=click.Path(path_type=Path, exists=True), metavar="[DIR]", required=False)
@click.option("--raw", metavar="HEX", help="Start with these bytes from the device: '0x42 0x94'.")
@click.option("--value", help="Start with this value from the driver.")
@click.option("--write", metavar="VALUE", help="Show what a command with this value would do. Sends nothing.")
@click.option("--json", "as_json", is_flag=True, help="For a program.")
@url_option
def explain(
    tag: str,
    site: Path | None,
    raw: str | None,
    value: str | None,
    write: str | None,
    as_json: bool,  # noqa: FBT001 - click hands flags over as they are
    url: str,
) -> None:
    """Show each step from the device to the messages for TAG (DEVICE/TAG): live, from the running gateway, or
    with the configuration in DIR and a given value."""
    from gateway.features.explain.api import Question
    from gateway.features.explain.cli_output import explain as explain_tag

    question = Question(tag=tag, raw=raw, value=value, write=write)
    raise SystemExit(explain_tag(question, site=site, url=url, as_json=as_json))
