"""`gateway explain` and `gateway what-if`: how a value is made, and what other inputs would give."""

from __future__ import annotations

import json
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click
import msgspec

from gateway.core.errors import GatewayError, LinkError
from gateway.terminal.parameters import config_option, configuration
from gateway.terminal.url_option import url_option

if TYPE_CHECKING:
    from rich.table import Table
    from rich.text import Text

    from gateway.core.point import Point, Value
    from gateway.core.quality import Quality
    from gateway.core.way import Shown
    from gateway.features.explain.payloads import Explanation, Message, Question
    from gateway.features.explain.what_if import Shown as Outcome
    from gateway.terminal.console import Console

_COLOURS: Final = {"good": "green", "uncertain": "yellow", "bad": "red"}
_OUTCOME_STYLES: Final = {"good": "", "uncertain": "yellow", "bad": "red"}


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
    from gateway.features.explain.payloads import Question

    question = Question(tag=tag, raw=raw, value=value, write=write)
    raise SystemExit(explain_tag(question, site=site, url=url, as_json=as_json))


@click.command("what-if", short_help="Show what calculated tags would be with other values.")
@click.argument("words", metavar="DEVICE/TAG=VALUE...", nargs=-1, required=True)
@config_option
@url_option
def what_if_command(words: tuple[str, ...], config: Path | None, url: str) -> None:
    """Show what calculated tags of a running gateway would be if other tags had these values.

    Nothing is written.
    """
    show_what_if(words, config=config, url=url)


def explain_tag(question: Question, *, site: Path | None, url: str, as_json: bool) -> int:
    """Explain with the files in `site`, else ask the gateway at `url`. Raises `GatewayError`.

    Returns the exit code: 1 where a command would be refused.
    """
    from gateway.features.explain.payloads import checked
    from gateway.terminal.console import Console

    try:
        found = ask(url, checked(question)) if site is None else from_files(site, checked(question))
    except ValueError as error:
        raise GatewayError(str(error)) from None
    if as_json:
        sys.stdout.buffer.write(msgspec.json.format(msgspec.json.encode(found), indent=2) + b"\n")
    else:
        show(found, Console(highlight=False))
    return 1 if found.refused else 0


def ask(url: str, question: Question) -> Explanation:
    """What the gateway at `url` says."""
    from gateway.features.explain.payloads import PATH, Explanation
    from gateway.terminal.gateway_client import GatewayClient

    fields = {name: text for name, text in msgspec.structs.asdict(question).items() if text is not None}
    client = GatewayClient(url)
    try:
        return client.query(PATH, fields, Explanation)
    except LinkError as error:
        raise LinkError(
            f"no gateway answers at {url}: {str(error).rpartition(': ')[2]}. `--url` says where it listens; "
            f"`gateway explain {question.tag} DIR` needs none"
        ) from error
    finally:
        client.close()


def from_files(site: Path, question: Question) -> Explanation:
    """What the configuration there would make of it. Raises ValueError, `ConfigError`."""
    from gateway.aio.clock import SystemClock
    from gateway.config.load import load
    from gateway.features.explain.guide import Guide
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds
    from gateway.pipeline.plan.rehearsal import Rehearsal
    from gateway.pipeline.plan.rules import RuleCompiler

    compiled = compile_site(load(site, kinds()))
    stage = Rehearsal(compiled)
    guide = Guide(
        compiled,
        clock=SystemClock(),
        routes=RuleCompiler(compiled.site).routes,
        objection=stage.objection,
        command_topics=stage.topics_of,
    )
    return guide.explain(question)


def show(found: Explanation, console: Console) -> None:
    """For people: the value, each step with what comes out of it, and what is sent."""
    from rich.padding import Padding
    from rich.text import Text

    console.print(_head(found))
    if found.description:
        console.print(Text(found.description, style="dim"))
    if found.steps:
        console.print(Padding(_steps(found), (1, 0, 0, 2), expand=False))
    if found.way == "write":
        _show_end_of_command(found, console)
        return
    for message in found.messages:
        console.print()
        _show_message(message, console)
    if not found.messages:
        console.print("\nno `publish` rule sends it", style="yellow")


def _head(found: Explanation) -> Text:
    from rich.text import Text

    value = _text(found.value) + (f" {found.unit}" if found.unit and found.value is not None else "")
    head = Text(found.tag, style="bold")
    if found.way == "write":
        return head.append(" \N{LEFTWARDS ARROW} ").append(value, style="bold cyan")
    head.append("  ").append(value, style="bold cyan")
    if found.text is not None:
        head.append(f" {found.text}", style="cyan")
    head.append("  ").append(found.quality, style=_COLOURS[found.quality.partition("/")[0]])
    if found.source == "given":
        return head.append("  as given", style="dim")
    age = "never read" if found.age_s is None else f"read {found.age_s:.1f} s ago"
    return head.append(f"  live, {age}", style="dim")


def _steps(found: Explanation) -> Table:
    from rich.table import Table

    table = Table.grid(padding=(0, 2, 0, 0))
    table.add_column(no_wrap=True, style="dim")
    table.add_column(overflow="fold", style="bold", max_width=47)
    table.add_column(overflow="fold")
    for step in found.steps:
        table.add_row(step.name, "" if step.value is None else _text(step.value), step.how)
    return table


def _show_message(message: Message, console: Console) -> None:
    from rich.padding import Padding
    from rich.text import Text

    head = Text("\N{RIGHTWARDS ARROW} ", style="bold").append(message.topic, style="bold")
    console.print(head, soft_wrap=True)
    retained = ", retained" if message.retain else ""
    payload = message.payload.replace("\n", "\n  ")
    console.print(Text(f"  {payload}", style="cyan"), soft_wrap=True)  # whole, to be copied
    how = f"{message.uplink}, {message.format}, QoS {message.qos}{retained}: {message.report}"
    console.print(Padding(Text(how, style="dim"), (0, 0, 0, 2), expand=False))


def _show_end_of_command(found: Explanation, console: Console) -> None:
    from rich.text import Text

    console.print()
    if found.refused:
        console.print(Text("refused: ", style="bold red").append(found.refused, style="not bold red"))
    for topic in found.topics:
        console.print(Text("command topic ", style="dim").append(topic), soft_wrap=True)
    console.print("nothing was sent", style="dim")


def _text(value: Shown) -> str:
    if value is None:
        return "no value"
    if isinstance(value, bool | list | dict):
        return json.dumps(value, ensure_ascii=False)
    return str(value)


def show_what_if(words: Sequence[str], *, config: Path | None, url: str) -> None:
    """`words`: DEVICE/TAG=VALUE. Raises `GatewayError`."""
    from rich.table import Table

    from gateway.config.load import load
    from gateway.core.quality import parse
    from gateway.features.explain.what_if import what_if
    from gateway.pipeline.plan.compiled import compile_site
    from gateway.pipeline.plan.kinds import kinds
    from gateway.terminal.console import Console
    from gateway.terminal.gateway_client import GatewayClient

    compiled = compile_site(load(configuration(config), kinds()))
    points = {point.name: point for layout in compiled.layouts for point in layout.points}
    given = dict(_given(word, points) for word in words)
    client = GatewayClient(url)
    try:
        now = {one.name: (one.value, parse(one.quality)) for one in client.points().points}
    finally:
        client.close()
    found = what_if(compiled.virtual, now, given, compiled.windows)
    console = Console(highlight=False)
    if found.changes:
        table = Table.grid(padding=(0, 2, 0, 0))
        for one in found.changes:
            unit = points[one.tag].unit
            table.add_row(
                one.tag,
                _outcome_text(one.before, unit),
                "\N{RIGHTWARDS ARROW}",
                _outcome_text(one.after, unit),
            )
        console.print(table)
    else:
        console.print("no calculated tag would change")
    for tag in found.unknown:
        console.print(f"{tag} would change too, but depends on earlier values", style="dim")
    console.print("nothing was written", style="dim")


def _given(word: str, points: Mapping[str, Point]) -> tuple[str, Value]:
    from gateway.config.scalars import choice
    from gateway.pipeline.translate.command_value import value_from_text

    tag, equals, text = word.partition("=")
    if not equals:
        raise GatewayError(f"found {word!r}, expected DEVICE/TAG=VALUE")
    point = points.get(tag)
    if point is None:
        raise GatewayError(f"found no tag {tag!r}, expected {choice(tag, points)}")
    try:
        return tag, value_from_text(point, text.encode())
    except ValueError as error:
        raise GatewayError(f"{tag}: {error}") from None


def _outcome_text(shown: Outcome, unit: str) -> Text:
    from rich.text import Text

    from gateway.core.quality import describe

    value, quality = shown
    said = "" if value is None else f"{value:.6g}" if isinstance(value, float) else str(value)
    text = Text(f"{said} {unit}".strip() if said else "")
    if quality:
        text.append("  " if said else "").append(describe(quality), style=_colour(quality))
    return text


def _colour(quality: Quality) -> str:
    from gateway.core.quality import describe

    return _OUTCOME_STYLES[describe(quality).partition("/")[0]]
