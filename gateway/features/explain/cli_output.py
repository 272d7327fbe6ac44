"""`gateway explain`: a value's way on a terminal, or as JSON."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import Final

import msgspec
from rich.padding import Padding
from rich.table import Table
from rich.text import Text

from gateway.aio.clock import SystemClock
from gateway.config.load import load
from gateway.core.errors import GatewayError, LinkError
from gateway.core.way import Shown
from gateway.features.explain.api import Explanation, Message, Question, checked
from gateway.features.explain.guide import Guide
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.rehearsal import Rehearsal
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.terminal.console import Console
from gateway.terminal.watch import GatewayClient

_COLOURS: Final = {"good": "green", "uncertain": "yellow", "bad": "red"}


def explain(question: Question, *, site: Path | None, url: str, as_json: bool) -> int:
    """Explain with the files in `site`, else ask the gateway at `url`. Raises `GatewayError`.

    Returns the exit code: 1 where a command would be refused.
    """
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
    client = GatewayClient(url)
    try:
        return client.explain(question)
    except LinkError as error:
        raise LinkError(
            f"no gateway answers at {url}: {str(error).rpartition(': ')[2]}. `--url` says where it listens; "
            f"`gateway explain {question.tag} DIR` needs none"
        ) from error
    finally:
        client.close()


def from_files(site: Path, question: Question) -> Explanation:
    """What the configuration there would make of it. Raises ValueError, `ConfigError`."""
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
    table = Table.grid(padding=(0, 2, 0, 0))
    table.add_column(no_wrap=True, style="dim")
    table.add_column(overflow="fold", style="bold", max_width=47)
    table.add_column(overflow="fold")
    for step in found.steps:
        table.add_row(step.name, "" if step.value is None else _text(step.value), step.how)
    return table


def _show_message(message: Message, console: Console) -> None:
    head = Text("\N{RIGHTWARDS ARROW} ", style="bold").append(message.topic, style="bold")
    console.print(head, soft_wrap=True)
    retained = ", retained" if message.retain else ""
    payload = message.payload.replace("\n", "\n  ")
    console.print(Text(f"  {payload}", style="cyan"), soft_wrap=True)  # whole, to be copied
    how = f"{message.uplink}, {message.format}, QoS {message.qos}{retained}: {message.report}"
    console.print(Padding(Text(how, style="dim"), (0, 0, 0, 2), expand=False))


def _show_end_of_command(found: Explanation, console: Console) -> None:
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
