"""`gateway status`: the health of a running gateway, as a table or as JSON."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Final, Literal

import click
import msgspec

from gateway.core.errors import GatewayError
from gateway.core.formatting import count, duration, format_count
from gateway.core.health.accounting import Account
from gateway.core.health.attention import Attention, describe_state
from gateway.terminal.control_options import JSON_OPTION
from gateway.terminal.text import echo, table, write_out
from gateway.terminal.url_option import gateway_options, search_hint

if TYPE_CHECKING:
    from rich.console import RenderableType
    from rich.text import Text

    from gateway.pipeline.views.source import ComponentStatus, FailedCommand, Status

TIMEOUT_S: Final = 10.0
EXIT_CODES: Final = {"ok": 0, "degraded": 1, "down": 1, "unreachable": 3}  # click uses 2

_STYLES: Final = {
    "ok": "green",
    "degraded": "yellow",
    "down": "bold red",
    "starting": "cyan",
    "standby": "dim",
}
_HEAD: Final = ("COMPONENT", "STATE", "PENDING", "LAST PROGRESS")
_RECEIVERS_HEAD: Final = ("RECORDS FOR", "ACCEPTED", "DELIVERED", "WAITING", "SET ASIDE", "DROPPED")


@click.command(short_help="Show the health of every component.")
@JSON_OPTION
@gateway_options
def status(url: str, *, as_json: bool) -> None:
    """Show the health of every component.

    Lists the state, pending work and last progress of each component of a running gateway. The exit code is 0
    if all components work, 1 if one is degraded or down, and 3 if the gateway is unreachable.
    """
    raise SystemExit(show_status(url, as_json=as_json))


class StatusReport(msgspec.Struct, frozen=True, kw_only=True):
    """The output of `gateway status --json`."""

    state: Literal["ok", "degraded", "down", "unreachable"]  # down: `/healthz` responds with 503
    error: str = ""  # why the gateway is unreachable
    gateway: str = ""
    site: str = ""
    version: str = ""
    uptime_s: float | None = None
    reasons: tuple[str, ...] = ()  # as in `/healthz`
    warnings: tuple[str, ...] = ()
    notices: tuple[str, ...] | msgspec.UnsetType = msgspec.UNSET  # they do not affect `state`
    components: tuple[ComponentStatus, ...] = ()
    config_errors: tuple[str, ...] = ()  # why the last reload was rejected
    failed_commands: tuple[FailedCommand, ...] = ()  # newest first; they do not affect `state`
    receivers: tuple[Account, ...] = ()
    attention: Attention | msgspec.UnsetType = msgspec.UNSET  # unlike `state`, it covers tags


def summarise_status(status: Status) -> StatusReport:
    """Summarise the response of `/v1/status`."""
    health = status.health
    is_degraded = health.warnings or any(component.is_finding for component in status.components)
    return StatusReport(
        state="down" if not health.ok else "degraded" if is_degraded else "ok",
        gateway=status.gateway,
        site=status.site,
        version=status.version,
        uptime_s=status.uptime_s,
        reasons=health.reasons,
        warnings=health.warnings,
        notices=health.notices,
        components=status.components,
        config_errors=status.config_errors,
        failed_commands=status.commands.failures,
        receivers=status.receivers,
        attention=status.attention,
    )


def render(report: StatusReport) -> Iterator[RenderableType]:
    """Yield the output for a terminal: a headline, the table, and then the reason for each finding."""
    from rich.padding import Padding
    from rich.text import Text

    site = f"site {report.site}, " if report.site else ""
    facts = f"  ({site}version {report.version}, up {duration(report.uptime_s or 0)})"
    attention = report.attention or Attention()
    verb, state, style = " is ", str(report.state), _STYLES[report.state]
    if report.state == "ok" and attention.verdict == "fault":  # tags do not affect `state`
        verb, state, style = " ", "needs attention", _STYLES["degraded"]
    elif report.state == "ok":
        state, style = attention.verdict, _STYLES[attention.verdict]
        if {_state_word(item) for item in report.components if item.state == "starting"} == {"reconnecting"}:
            state = "reconnecting"
    yield Text.assemble((report.gateway, "bold"), verb, (state, style), (facts, "dim"))
    if attention.causes:
        yield Text(f"  {attention.headline}", style=style)
    if attention.neutral_tags:
        yield Text(f"  tags that need no attention: {attention.neutral_summary}", style="dim")
    quiet = [component for component in report.components if _is_quiet_service(component)]
    listed = [component for component in report.components if not _is_quiet_service(component)]
    yield Text()
    yield from _table(listed, quiet)
    if report.receivers:
        head, *lines = table([_RECEIVERS_HEAD, *map(_receiver_row, report.receivers)])
        yield from (Text(), Text(head, style="dim"), *map(Text, lines))
    for component in listed:
        if component.reason or component.waiting_for:
            yield Text()
            yield Text.assemble(
                (_title(component), "bold"), " is ", (_state_word(component), _STYLES[component.state])
            )
            reason = component.reason or f"waiting for {component.waiting_for.replace('/', ' ', 1)}"
            yield Padding(Text(reason), (0, 0, 0, 2), expand=False)
    if report.notices:
        yield from (Text(), Text("Notices", style="bold"))
        yield Padding(Text("\n".join(report.notices)), (0, 0, 0, 2), expand=False)
    if report.config_errors:
        yield Text()
        yield Text("The last reload was rejected; the previous configuration stays active", style="yellow")
        yield Padding(Text("\n".join(report.config_errors)), (0, 0, 0, 2), expand=False)
    if report.failed_commands:
        yield Text()
        yield Text("Failed commands of the last 24 hours", style="yellow")
        for failure in report.failed_commands:
            yield Text(f"  {_describe_failure(failure)}")
            yield Padding(Text(f"{failure.outcome}: {failure.reason}"), (0, 0, 0, 4), expand=False)


def _describe_failure(failure: FailedCommand) -> str:
    time = failure.time and f"{datetime.fromisoformat(failure.time).astimezone():%H:%M:%S}"
    request = f" ({failure.request})" if failure.request else ""
    repeats = f", {count(failure.count)} times" if failure.count > 1 else ""
    return f"{time}  {failure.tag}{request} from {failure.issuer}{repeats}"


def _table(listed: Sequence[ComponentStatus], quiet: Sequence[ComponentStatus]) -> Iterator[Text]:
    from rich.text import Text

    rows = [_row(component) for component in listed]
    if quiet:
        has_others = any(component.kind == "service" for component in listed)
        rows.append((format_count(len(quiet), "other service" if has_others else "service"), "ok", "", ""))
    head, *lines = table([_HEAD, *rows])
    yield Text(head, style="dim")
    start = head.index("STATE")
    for line, (_, state, *_) in zip(lines, rows, strict=True):
        text = Text(line)
        text.stylize(_STYLES[state], start, start + len(state))
        yield text


def _row(component: ComponentStatus) -> tuple[str, ...]:
    pending = ""
    if component.pending:
        unit = component.pending_unit
        pending = f"{count(component.pending)} {_singular(unit) if component.pending == 1 else unit}"
    age_s = component.progress_age_s
    progress = "" if age_s is None else "just now" if age_s < 1 else f"{duration(age_s)} ago"
    return _title(component), component.state, pending, progress


def _receiver_row(account: Account) -> tuple[str, ...]:
    title = " ".join(dict.fromkeys([account.kind.value, account.name]))
    terms = account.accepted, account.delivered, account.waiting, account.set_aside
    dropped = ", ".join(f"{count(records)} {reason}" for reason, records in account.dropped_by.items())
    return title, *map(count, terms), dropped or "0"


def _singular(plural: str) -> str:
    if plural.endswith("ies"):
        return f"{plural[:-3]}y"
    return plural[:-2] if plural.endswith("ches") else plural.removesuffix("s")


def _state_word(component: ComponentStatus) -> str:
    return describe_state(component.kind, component.state, has_worked=component.last_progress is not None)


def _title(component: ComponentStatus) -> str:
    return f"{component.kind} {component.name}"


def _is_quiet_service(component: ComponentStatus) -> bool:
    return component.kind == "service" and component.state == "ok" and not component.pending


def _fetch(url: str) -> StatusReport:
    from gateway.terminal.gateway_client import GatewayClient

    try:
        client = GatewayClient(url, timeout_s=TIMEOUT_S)
        try:
            return summarise_status(client.status())
        finally:
            client.close()
    except GatewayError as error:
        return StatusReport(state="unreachable", error=str(error))


def show_status(url: str, *, as_json: bool) -> int:
    """Print the status of the gateway at `url`, and return the exit code."""
    report = _fetch(url)
    if as_json:
        write_out(msgspec.json.encode(report).decode())
    elif report.error:
        echo(f"The gateway is unreachable: {report.error}", err=True)
        echo(
            "Check that it is running (`systemctl status edge-gateway`), or select it with --url or --state."
            + search_hint(url),
            err=True,
        )
    else:
        from rich.text import Text

        from gateway.terminal.console import Console

        console = Console(highlight=False)
        for part in render(report):
            console.print(part, soft_wrap=isinstance(part, Text))
    return EXIT_CODES[report.state]
