"""`gateway losses`: lists and acknowledges data losses."""

from __future__ import annotations

from datetime import datetime
from pathlib import Path

import click
import msgspec

from gateway.core.health.accounting import DataLoss, DataLosses
from gateway.terminal.control_options import BY_OPTION, JSON_OPTION, state_option
from gateway.terminal.text import write_out


@click.group(invoke_without_command=True, short_help="List and acknowledge data losses.")
@JSON_OPTION
@state_option()
@click.pass_context
def losses(context: click.Context, state: Path | None, *, as_json: bool) -> None:
    """List the data losses that are not acknowledged.

    A loss is a health warning and an alarm until it is acknowledged, even after a restart.
    """
    if context.invoked_subcommand is not None:
        return
    current = _request("GET", "/v1/losses", state, {})
    if as_json:
        write_out(msgspec.json.encode(current).decode())
    else:
        write_out("\n".join(map(_describe, current.losses)) or "no unacknowledged data losses")


@losses.command(short_help="Acknowledge all data losses so far.")
@click.option("--why", default="", help="Comment for the audit log.")
@BY_OPTION
@state_option()
def acknowledge(state: Path | None, **fields: str) -> None:
    """Acknowledge all data losses so far.

    This ends their warning and their alarm. The request is audited.
    """
    done = _request("POST", "/v1/losses/acknowledge", state, fields).losses
    write_out("\n".join(f"acknowledged: {loss.sentence}" for loss in done) or "no unacknowledged data losses")


def _request(method: str, path: str, state: Path | None, fields: dict[str, str]) -> DataLosses:
    from gateway.terminal.control_client import call

    return msgspec.json.decode(call(method, path, state, fields), type=DataLosses)


def _describe(loss: DataLoss) -> str:
    times = [
        f"{datetime.fromisoformat(time).astimezone():%Y-%m-%d %H:%M:%S}" for time in (loss.first, loss.last)
    ]
    return f"{' to '.join(dict.fromkeys(times))}\n  {loss.sentence}"
