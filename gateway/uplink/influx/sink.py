"""Writes lines to InfluxDB or VictoriaMetrics. Writing a line twice is harmless."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, TypeAlias

import msgspec

from gateway.aio.http.client_session import HttpResponse
from gateway.client.http_client import parse_date_s
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import GatewayError
from gateway.core.tasks import RunInThread
from gateway.uplink.batching.credentials import Credentials
from gateway.uplink.batching.sink import BatchRefusedError, NotReadyError, Record, Refusal, Row
from gateway.uplink.http.posting import SERVER_ERRORS_MAX, PostingSink
from gateway.uplink.influx import victoria
from gateway.uplink.influx.alarm_lines import alarm_line
from gateway.uplink.influx.config import InfluxUplink
from gateway.uplink.influx.distinct_times import DistinctTimes
from gateway.uplink.influx.lines import Field, field_type, measurement_of, parse_line, unescape_name
from gateway.uplink.influx.responses import Conflict, conflict_in, data_problem, lines_too_old, setup_problem

CONFLICT_NS: Final = 60 * NS_PER_S  # how long a field with a type conflict is set aside without a request
_UNKNOWN_RETENTION: Final = "cannot read the retention of VictoriaMetrics, assuming 31d: set `retention`"
_HEADERS: Final = {"Content-Type": "text/plain; charset=utf-8", "Accept": "application/json"}

# Returns the lines to send instead of a line, and its refused parts with their reasons.
LineFilter: TypeAlias = Callable[[bytes], tuple[list[bytes], list[tuple[bytes, str]]]]


class Lines(msgspec.Struct, gc=False):
    """The lines of one record, or a part of them, without a final newline. Implements `Attempts`."""

    text: bytes
    is_retry: bool = False  # they were set aside before
    server_errors: int = 0


class InfluxSink(PostingSink[Lines]):
    """Posts each batch in one request, and repeats it without the fields that have a type conflict."""

    def __init__(
        self,
        model: InfluxUplink,
        credentials: Credentials,
        *,
        gateway: str,
        clock: Clock,
        run_in_thread: RunInThread,
    ) -> None:
        super().__init__(model, credentials, clock=clock, run_in_thread=run_in_thread, token_scheme="Token")  # noqa: S106
        self.is_victoria = False
        self._model: Final = model
        self._gateway: Final = gateway
        self._target: Final = model.write_target
        self._times: Final = DistinctTimes()
        self._conflicts: dict[Conflict, tuple[int, str]] = {}  # with their expiry and the server's message
        self._retention_ns = victoria.DEFAULT_RETENTION_NS
        self._clock_offset_ns = 0  # the server's wall clock minus the gateway's monotonic clock

    async def check(self) -> None:
        """Verify the login and the database, and identify the server."""
        await self.write_nothing()

    async def write_nothing(self) -> HttpResponse:
        """Post an empty body. InfluxDB 2 and 3 may refuse that with status 400, which is not an error."""
        response = await self._write(b"")
        if not _is_stored(response) and (response.status != 400 or setup_problem(response, self._model)):
            raise self._error(response, ())
        server = self._model.server
        self.is_victoria = server == "victoriametrics" or (
            server == "auto" and victoria.IDENTIFYING_HEADER in response.headers
        )
        self.remark = ""
        if self.is_victoria:
            retention_ns = self._model.retention_ns or await self._read_retention_ns()
            self._retention_ns = retention_ns or victoria.DEFAULT_RETENTION_NS
            self.remark = "" if retention_ns else _UNKNOWN_RETENTION
        return response

    def encode(self, record: Record) -> list[Row[Lines]]:
        """Return one row with all lines of the record."""
        if record.rule is None:
            convert = partial(
                alarm_line, gateway=self._gateway, received_ns=record.batch.time_ns(), times=self._times
            )
            return [_row(topic, convert(topic, payload)) for topic, payload in record.messages()]
        record.batch = self._times.separate(record.stream, record.batch)
        text = b"\n".join([payload for _, payload in record.messages()])
        return [_row(record.batch.layout.device.encode(), text)] if text else []

    async def send(self, rows: Sequence[Row[Lines]]) -> Sequence[Refusal[Lines]]:
        """Write the rows, except for the parts that the server would refuse, drop or falsify."""
        now_ns = self._clock.monotonic_ns()
        self._conflicts = {key: entry for key, entry in self._conflicts.items() if entry[0] > now_ns}
        is_retry = rows[0].data.is_retry  # the engine does not mix these with new rows
        conflicts = {} if is_retry else {key: reason for key, (_, reason) in self._conflicts.items()}
        while True:
            body, refusals = _filter_rows(rows, self._line_filter(conflicts))
            if not body:
                return refusals
            response = await self._write(body)
            if _is_stored(response):
                if is_retry and not refusals:  # the server has been repaired, so try all fields again
                    self._conflicts.clear()
                return refusals
            message = data_problem(response)
            if (conflict := conflict_in(message)) is not None and conflict not in conflicts:
                conflicts[conflict] = reason = message.removeprefix("partial write: ").partition(" dropped=")[
                    0
                ]
                self._conflicts[conflict] = now_ns + CONFLICT_NS, reason
            elif lines_too_old(message) == body.count(b"\n") and not refusals:
                return [Refusal(index, "points beyond retention policy") for index in range(len(rows))]
            else:
                raise self._error(response, rows)

    def split(self, row: Row[Lines]) -> list[Row[Lines]]:
        """Divide a record into lines, and a line into fields."""
        parts = row.data.text.split(b"\n")
        if len(parts) == 1:
            try:
                line = parse_line(parts[0])
            except ValueError:  # the server has refused it for the same reason
                return []
            parts = [line.encode([field]) for field in line.fields]
        return [_row(row.target, part, server_errors=row.data.server_errors) for part in parts]

    def dump(self, row: Row[Lines]) -> bytes:
        """Return the lines."""
        return row.data.text

    def load(self, target: bytes, payload: bytes) -> Row[Lines]:
        """Restore a row. Raises `ValueError` unless the payload is line protocol."""
        for line in payload.split(b"\n"):
            parse_line(line)
        return _row(target, payload, is_retry=True, server_errors=SERVER_ERRORS_MAX)

    def _line_filter(self, conflicts: Mapping[Conflict, str]) -> LineFilter | None:
        if self.is_victoria:
            now_ns = self._clock.monotonic_ns() + self._clock_offset_ns
            return partial(victoria.convert_line, now_ns=now_ns, retention_ns=self._retention_ns)
        if conflicts:
            return partial(_without_conflicts, conflicts, {conflict.measurement for conflict in conflicts})
        return None

    async def _write(self, body: bytes) -> HttpResponse:
        response = await self.post(self._target, _HEADERS, body)
        if self.is_victoria or not body:  # it judges times by its own clock, and the gateway's may be wrong
            time_s = parse_date_s(response.headers.get("date", ""))
            wall_ns = self._clock.wall_ns() if time_s is None else int(time_s) * NS_PER_S
            self._clock_offset_ns = wall_ns - self._clock.monotonic_ns()
        return response

    async def _read_retention_ns(self) -> int | None:
        response = await self.client.request("GET", self._model.server_path("/flags"), {})
        return victoria.read_retention_ns(response.body) if response.status == 200 else None

    def _error(self, response: HttpResponse, rows: Sequence[Row[Lines]]) -> GatewayError:
        if problem := setup_problem(response, self._model):
            return NotReadyError(problem)
        if rows and (problem := data_problem(response)):
            return BatchRefusedError(problem, is_certain=True)
        if 200 <= response.status < 300:
            return NotReadyError(f"found {response.status_text}, expected 204: is `url` that of InfluxDB?")
        return self.status_error(response, [row.data for row in rows])


def _is_stored(response: HttpResponse) -> bool:
    """Return whether a response confirms a write. A web page with status 200 does not."""
    return response.status == 204 or (response.status == 200 and not response.body)


def _row(target: bytes, text: bytes, *, is_retry: bool = False, server_errors: int = 0) -> Row[Lines]:
    return Row(target, Lines(text, is_retry, server_errors), len(text) + 1, text.count(b"\n") + 1)


def _filter_rows(
    rows: Sequence[Row[Lines]], line_filter: LineFilter | None
) -> tuple[bytes, list[Refusal[Lines]]]:
    """Return the body of a request, and the parts of the rows that are left out."""
    if line_filter is None:
        return b"\n".join([*[row.data.text for row in rows], b""]), []
    lines: list[bytes] = []
    refusals: list[Refusal[Lines]] = []
    for index, row in enumerate(rows):
        for line in row.data.text.split(b"\n"):
            kept, refused = line_filter(line)
            lines += kept
            refusals += [Refusal(index, reason, _row(row.target, part)) for part, reason in refused]
    return b"\n".join([*lines, b""]), refusals


def _without_conflicts(
    conflicts: Mapping[Conflict, str], measurements: set[bytes], text: bytes
) -> tuple[list[bytes], list[tuple[bytes, str]]]:
    """Remove the fields with a type conflict from a line, for which the server would drop all of it."""
    if (measurement := measurement_of(text)) not in measurements:
        return [text], []
    try:
        line = parse_line(text)
    except ValueError:  # the server decides
        return [text], []
    kept: list[Field] = []
    refused: list[tuple[bytes, str]] = []
    for field in line.fields:
        reason = conflicts.get(Conflict(measurement, unescape_name(field[0]), field_type(field[1])))
        if reason is None:
            kept.append(field)
        else:
            refused.append((line.encode([field]), reason))
    return ([line.encode(kept)] if kept else []), refused
