"""`gateway read` and `gateway write`: show and set the values of tags of a running gateway."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from contextlib import closing
from datetime import datetime
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlencode

import click
import msgspec

from gateway.core.errors import GatewayError, LinkError
from gateway.terminal.control_options import BY_OPTION, state_option
from gateway.terminal.json_output import emit, is_json, json_option
from gateway.terminal.negative_numbers import NegativeNumberCommand
from gateway.terminal.text import echo, table
from gateway.terminal.url_option import find_url, gateway_options, search_hint, socket_url, was_searched

if TYPE_CHECKING:
    from gateway.pipeline.views.source import PlainValue, PointView
    from gateway.pipeline.views.tag_access import TagValues, WriteResult

EXIT_UNREACHABLE: Final = 3  # as for `gateway status`
EXIT_NOT_GOOD: Final = 4
EXIT_OUTCOME_UNKNOWN: Final = 4
READ_TIMEOUT_S: Final = 30.0
WRITE_TIMEOUT_S: Final = 40.0  # longer than the gateway waits for a command's result
COMPLETION_TIMEOUT_S: Final = 1.0

_OUTCOMES: Final = {
    "verified": (0, "written and read back"),
    "sent": (0, "written, not read back"),
    "rejected": (1, "nothing was changed"),
    "expired": (1, "nothing was changed"),
}


def _complete_tag(context: click.Context, _: click.Parameter, prefix: str, *, writable: bool) -> list[str]:
    from gateway.pipeline.views.tag_access import NAMES_PATH
    from gateway.terminal.gateway_client import GatewayClient

    if context.get_parameter_source("url") is click.core.ParameterSource.COMMANDLINE:
        url = context.params["url"]
    else:
        url = socket_url(state) if (state := context.params.get("state")) else find_url(prefers_default=False)
    try:
        with closing(GatewayClient(url, timeout_s=COMPLETION_TIMEOUT_S)) as client:
            names = client.query(NAMES_PATH, {"prefix": prefix, "writable": json.dumps(writable)}, list[str])
    except GatewayError:  # a message would garble the command line; the command itself reports the error
        return []
    return [name for name in names if name.isprintable()]


@click.command(short_help="Show the current values of tags.")
@click.argument("tags", metavar="[TAG]...", nargs=-1, shell_complete=partial(_complete_tag, writable=False))
@gateway_options
@json_option
def read(tags: tuple[str, ...], url: str) -> None:
    """Show the latest value, unit, quality and time of each TAG, or of all tags.

    Each TAG is DEVICE/TAG, a DEVICE, or a pattern such as 'pump-*/speed'. A leading `!` excludes tags.

    The exit code is 0 if all values are good, 1 if a TAG matches nothing, 3 if the gateway is unreachable,
    and 4 if a value is uncertain or bad.
    """
    if was_searched():
        url = find_url(prefers_default=False)  # prefer the gateway that `gateway write` uses
    try:
        values = _fetch_values(url, tags or ("*/*",))
    except LinkError as error:
        echo(f"gateway: no gateway is responding: {error}{search_hint(url)}", err=True)
        raise SystemExit(EXIT_UNREACHABLE) from None
    if was_searched() and not url.startswith("unix:"):  # any gateway may listen at the default address
        echo(f"using the gateway at {url}", err=True)
    if is_json():
        for point in values.points:
            emit({key: value for key, value in msgspec.structs.asdict(point).items() if key != "changed"})
    elif values.points:
        echo("\n".join(_value_lines(values.points)))
    for message in values.errors:
        echo(f"gateway: {message}", err=True)
    is_good = all(point.quality.startswith("good") for point in values.points)
    raise SystemExit(1 if values.errors else 0 if is_good else EXIT_NOT_GOOD)


def _fetch_values(url: str, tags: Sequence[str]) -> TagValues:
    from gateway.pipeline.views.tag_access import VALUES_PATH, TagValues
    from gateway.terminal.gateway_client import GatewayClient, GatewayStatusError

    _require_text(*tags)
    with closing(GatewayClient(url, timeout_s=READ_TIMEOUT_S)) as client:
        try:
            return client.get(f"{VALUES_PATH}?{urlencode({'tag': tags}, doseq=True)}", TagValues)
        except GatewayStatusError as error:
            if error.code == HTTPStatus.BAD_REQUEST:
                raise GatewayError(error.reason) from None
            raise


def _value_lines(points: Sequence[PointView]) -> Iterator[str]:
    rows = [
        (
            point.name,
            _format_value(point.value) + (f" ({' '.join(point.text.split())})" if point.text else ""),
            point.unit,
            point.quality,
            _local_time(point.time) if point.time else "never read",
        )
        for point in points
    ]
    return table([("TAG", "VALUE", "UNIT", "QUALITY", "TIME"), *rows])


def _format_value(value: PlainValue) -> str:
    """Format a value with all its digits. Quotes distinguish a text from a number."""
    return "-" if value is None else json.dumps(value, ensure_ascii=False)


def _local_time(time: str) -> str:
    return datetime.fromisoformat(time).astimezone().isoformat(" ", "milliseconds")


@click.command(cls=NegativeNumberCommand, short_help="Write a value to a tag.")
@click.argument("tag", shell_complete=partial(_complete_tag, writable=True))
@click.argument("value")
@click.option("--id", "identity", default="", help="Command ID. A repeated ID is not executed again.")
@click.option("--pulse", "is_pulse", is_flag=True, help="Pulse the output instead of setting it.")
@click.option(
    "--duration", metavar="SECONDS", type=float, help="Duration of the pulse. Default: as configured."
)
@BY_OPTION
@state_option()
@json_option
def write(
    tag: str,
    value: str,
    identity: str,
    by: str,
    state: Path | None,
    *,
    is_pulse: bool,
    duration: float | None,
) -> None:
    """Write VALUE to TAG (DEVICE/TAG), and wait for the outcome.

    VALUE is a number in the tag's unit, on or off, raise or lower, a label, a text, hexadecimal bytes, or
    JSON for an array or structure. The command passes the same checks as any other, and is audited.

    The exit code is 0 if the value was written, 1 if nothing was changed, 3 if the gateway is unreachable,
    and 4 if the outcome is unknown.
    """
    _require_text(tag, value, identity, by)
    fields = {"tag": tag, "value": value, "id": identity, "by": by}
    if is_pulse:
        fields["op"] = "pulse"
    if duration is not None:
        if not is_pulse:
            raise click.UsageError("found --duration without --pulse, expected --pulse as well")
        fields["duration"] = str(duration)
    result = _send(fields, state)
    code, meaning = _OUTCOMES.get(result.outcome, (EXIT_OUTCOME_UNKNOWN, "it may have been written"))
    if not result.is_final:
        code, meaning = EXIT_OUTCOME_UNKNOWN, f"still in progress with the ID {result.id}"
    if code:
        emit(result)
        reason = result.reason.removeprefix(f"{tag}: ")
        echo(f"gateway: {tag}: {result.outcome}{reason and f': {reason}'} ({meaning})", err=True)
    else:
        # The device may have received a rounded value, so only one that was read back is shown as the tag's.
        is_read = result.outcome == "verified" and result.value is not None
        shown = f"{_format_value(result.value if is_read else result.requested)} {result.unit}".rstrip()
        subject = f"{tag} = {shown}" if is_read else f"{tag}: requested {result.operation or shown}"
        emit(result, f"{subject}: {result.outcome} ({meaning})")
    raise SystemExit(code)


def _send(fields: dict[str, str], state: Path | None) -> WriteResult:
    from gateway.pipeline.views.tag_access import WRITES_PATH, WriteResult
    from gateway.terminal.control_client import ControlRequestError, NoGatewayError, call
    from gateway.terminal.locate import find_state_dir

    if state is None:
        find_state_dir(may_skip_local=False)  # fixes the choice that `call` makes
    try:
        body = call("POST", WRITES_PATH, state, fields, timeout_s=WRITE_TIMEOUT_S)
    except NoGatewayError as error:
        if not error.was_connected:
            echo(f"gateway: {error}", err=True)
            raise SystemExit(EXIT_UNREACHABLE) from None
        reason = "the gateway stopped responding"
    except ControlRequestError as error:
        if error.code < HTTPStatus.INTERNAL_SERVER_ERROR:
            raise
        reason = str(error)
    else:
        return msgspec.json.decode(body, type=WriteResult)
    return WriteResult(tag=fields["tag"], id=fields["id"], outcome="unknown", reason=reason)


def _require_text(*arguments: str) -> None:
    for argument in arguments:
        try:
            argument.encode()
        except UnicodeEncodeError:
            raise click.UsageError(f"found {argument!a:.60}, expected UTF-8 text") from None
