"""Writes lines to InfluxDB or VictoriaMetrics. Writing a line twice is harmless."""

from __future__ import annotations

import logging
from collections.abc import Callable, Container, Sequence
from functools import partial
from typing import Final, TypeAlias

import msgspec

from gateway.aio.http.client_session import HttpResponse
from gateway.aio.tasks.pacing import Pacer
from gateway.core.batch import Batch
from gateway.core.clock import NS_PER_S, Clock
from gateway.core.errors import GatewayError
from gateway.core.tasks import RunInThread
from gateway.kit.http.http_client import parse_date_s
from gateway.pipeline.flow.uplink import UplinkFeed
from gateway.uplink.batching.credentials import Credentials
from gateway.uplink.batching.sink import BatchRejectedError, NotReadyError, Record, Row, RowRejection
from gateway.uplink.http.posting import SERVER_ERRORS_MAX, PostingSink
from gateway.uplink.influx import victoria
from gateway.uplink.influx.alarm_lines import alarm_line
from gateway.uplink.influx.config import InfluxUplink
from gateway.uplink.influx.current_values import Heartbeats, date_current_values
from gateway.uplink.influx.distinct_times import DistinctTimes
from gateway.uplink.influx.lines import has_type_suffix, parse_line, time_of
from gateway.uplink.influx.refusals import PARTIAL_LINES_MAX, Filtered, RefusedFields, write_partially
from gateway.uplink.influx.responses import (
    conflict_in,
    data_problem,
    database_names,
    first_refused_line,
    is_expiry,
    lines_too_old,
    refused_lines,
    setup_problem,
)
from gateway.uplink.influx.times_file import TimesFile

_log = logging.getLogger("gateway.uplink")

_EMPTY_WRITE_3: Final = b"write was empty"  # identifies InfluxDB 3
_DATABASES_3: Final = "/api/v3/configure/database?format=json"
_UNKNOWN_RETENTION: Final = "cannot read the retention of VictoriaMetrics, assuming 31d: set `retention`"
_HEADERS: Final = {"Content-Type": "text/plain; charset=utf-8", "Accept": "application/json"}

LineFilter: TypeAlias = Callable[[bytes], Filtered]


class Lines(msgspec.Struct, gc=False):
    """The lines of one record, or a part of them, without a final newline. Implements `Attempts`."""

    text: bytes
    is_retry: bool = False  # they were set aside before
    server_errors: int = 0
    if_expired: bytes = b""  # for a current state: the same values with the gateway's time
    continues_burst: bool = False  # an earlier record of the device has the same gateway time


class InfluxSink(PostingSink[Lines]):
    """Posts each batch in one request, and repeats it without the parts that the response names."""

    def __init__(
        self,
        model: InfluxUplink,
        credentials: Credentials,
        *,
        gateway: str,
        clock: Clock,
        run_in_thread: RunInThread,
        times_file: TimesFile | None = None,
    ) -> None:
        """The connection test has no `times_file`."""
        super().__init__(model, credentials, clock=clock, run_in_thread=run_in_thread, token_scheme="Token")  # noqa: S106
        self.is_victoria = False
        self._model: Final = model
        self._gateway: Final = gateway
        self._target: Final = model.write_target
        self._times: Final = DistinctTimes()
        self._heartbeats: Final = Heartbeats()
        self._times_file: Final = times_file
        self._streams: frozenset[str] = frozenset()
        self._newest_row: Row[Lines] | None = None
        self._refused: Final = RefusedFields()
        self._server_remark = ""
        self._has_partial_writes = False
        self._database_remark: str | None = None  # None until the database has been looked up
        self._retention_ns = victoria.DEFAULT_RETENTION_NS
        self._clock_offset_ns = 0  # the server's wall clock minus the gateway's monotonic clock

    def configure(self, feed: UplinkFeed) -> None:
        """Note the streams, and the tags whose names look like those of fields for another type."""
        self._streams = frozenset(stream.name for stream, _ in feed.streams)
        names = {point.tag for layout in feed.layouts for point in layout.points}
        names.update(*[rule.model.rename.get("tag", {}).values() for _, rule in feed.streams if rule])
        self._refused.tag_names = set(filter(has_type_suffix, map(str.encode, names)))

    async def open(self) -> None:
        """Continue from the times that the previous uplink has written, and check the server."""
        if self._times_file is not None:
            await self._times_file.restore(self._times, self._heartbeats, self._streams)
        await super().open()

    async def close(self) -> None:
        """Close the connection, and have the written times saved at the latest when the gateway stops."""
        if self._times_file is not None:
            self._times_file.stage()
        await super().close()

    async def check(self) -> None:
        """Verify the login and the database, and identify the server."""
        if self._times_file is not None:
            self._times_file.follow_role(self._times)
        if self._database_remark is None:
            self._database_remark = remark = await self.describe_missing_database()
            if remark:
                _log.warning("unknown database", extra={"address": self.address, "reason": remark})
        await self.write_nothing()

    async def describe_missing_database(self) -> str:
        """Return a warning if InfluxDB 3 lacks the database, which any write may create, or an empty text."""
        model = self._model
        if not model.database or not model.has_simple_name or model.server == "victoriametrics":
            return ""
        names = database_names(await self.request("GET", model.server_path(_DATABASES_3), {}))
        if names is None or model.database in names:
            return ""
        return f"found no database '{model.database}', so InfluxDB 3 creates it: check `database`"

    async def write_nothing(self) -> HttpResponse:
        """Post an empty body. InfluxDB 2 and 3 may refuse that with status 400, which is not an error."""
        response = await self._write(b"")
        if not _is_stored(response) and (response.status != 400 or setup_problem(response, self._model)):
            raise self._error(response, ())
        server = self._model.server
        self.is_victoria = server == "victoriametrics" or (
            server == "auto" and victoria.IDENTIFYING_HEADER in response.headers
        )
        self._has_partial_writes = _EMPTY_WRITE_3 in response.body and self._model.has_simple_name
        self._server_remark = self._database_remark or ""
        if self.is_victoria:
            retention_ns = self._model.retention_ns or await self._read_retention_ns()
            self._retention_ns = retention_ns or victoria.DEFAULT_RETENTION_NS
            self._server_remark = "" if retention_ns else _UNKNOWN_RETENTION
        self._update_remark()
        return response

    def encode(self, record: Record) -> list[Row[Lines]]:
        """Return one row with all lines of the record, and separate rows for old current values."""
        if record.rule is None:
            convert = partial(
                alarm_line, gateway=self._gateway, received_ns=record.batch.time_ns(), times=self._times
            )
            return [_row(topic, convert(topic, payload)) for topic, payload in record.messages()]
        if self._times_file is not None:
            self._times_file.follow_role(self._times)
        batch, rows = record.batch, []
        for part, if_expired in date_current_values(batch) if batch.confirmed else ((batch, None),):
            if text := _lines(record, separated := self._times.separate(record.stream, part)):
                rows.append(row := _row(batch.layout.device.encode(), text))
                row.data.continues_burst = separated is not part and part.source_time_ns is None
                if if_expired is not None:
                    row.data.if_expired = _lines(record, if_expired)
        if parts := self._heartbeats.follow(record.stream, batch, can_replace=not self.is_victoria):
            texts = [_lines(record, part) for part in parts]
            rows += [_row(batch.layout.device.encode(), text) for text in texts if text]
        if (heartbeat := self._heartbeats.renew(record.stream, batch)) is not None:
            record.batch = heartbeat
            rows += self.encode(record)
        if rows:
            self._newest_row = rows[-1]
        return rows

    async def send(self, rows: Sequence[Row[Lines]]) -> Sequence[RowRejection[Lines]]:
        """Write the rows. A current state whose time is beyond the retention gets the gateway's time."""
        if self._times_file is not None:
            for device, first in {row.target: row.data for row in reversed(rows)}.items():
                if first.continues_burst:
                    self._times.on_divided_burst(device.decode())
            await self._times_file.mark_outdated(self._times, self._heartbeats)
        try:
            rejections = await self._send(rows)
        except BatchRejectedError as error:  # the engine divides the batch until one row remains
            if len(rows) > 1 or not rows[0].data.if_expired or not is_expiry(str(error)):
                raise
            rejections = [RowRejection(0, str(error))]
        self._update_remark()
        if self._times_file is not None and rows[-1] is self._newest_row:  # none will be encoded again
            self._times_file.note_stored(self._times, self._heartbeats)
        expired = {
            item.index for item in rejections if rows[item.index].data.if_expired and is_expiry(item.reason)
        }
        if not expired:
            return rejections
        indexes = sorted(expired)
        for index in indexes:  # in place, so that the engine repeats or divides the new lines
            lines = rows[index].data
            lines.text, lines.if_expired = lines.if_expired, b""
        return [item for item in rejections if item.index not in expired] + [
            RowRejection(indexes[item.index], item.reason, item.part)
            for item in await self._send([rows[index] for index in indexes])
        ]

    async def _send(self, rows: Sequence[Row[Lines]]) -> Sequence[RowRejection[Lines]]:
        """Write the rows, except for the parts that the server would refuse, drop or falsify."""
        now_ns = self._clock.monotonic_ns()
        # InfluxDB 1 and 2 name one conflict in a response, so each field that is tried again costs a request.
        self._refused.expire(now_ns, None if self._has_partial_writes else 1)
        is_retry = rows[0].data.is_retry  # the engine does not mix these with new rows
        known = RefusedFields(self._refused.tag_names) if is_retry else self._refused
        expired_ns = None  # lines up to this time are beyond the retention
        while True:
            body, refusals = await _filter_rows(rows, self._line_filter(known, expired_ns))
            if not body:
                return refusals
            response = await self._write(body)
            if _is_stored(response):
                for line in body.split(b"\n")[:-1] if is_retry else ():
                    self._refused.on_stored(line)
                return refusals
            if self._has_partial_writes and response.status in {400, 422}:
                write = partial(self._write_partially, self._error(response, rows))
                if len(sent := body.split(b"\n")[:-1]) > PARTIAL_LINES_MAX:
                    # Each partial write takes a second, and one usually reveals all refused fields.
                    start, count = max(0, first_refused_line(response) - PARTIAL_LINES_MAX // 2), len(known)
                    sample = list(enumerate(sent[start : start + PARTIAL_LINES_MAX]))
                    await write_partially(sample, write, known, now_ns)
                    if len(known) > count:
                        continue
                lines = [
                    (index, line) for index, row in enumerate(rows) for line in row.data.text.split(b"\n")
                ]
                parts = await write_partially(lines, write, known, now_ns)
                return [
                    RowRejection(index, reason, _row(rows[index].target, part))
                    for index, part, reason in parts
                ]
            message = data_problem(response)
            reason = message.removeprefix("partial write: ").partition(" dropped=")[0]
            sent, conflict = body.split(b"\n")[:-1], conflict_in(message)
            if 0 < (count := lines_too_old(message)) <= len(sent):
                expired_ns = sorted(map(time_of, sent))[count - 1]
            elif conflict is None or not known.add_for_shard(conflict, reason, now_ns, sent):
                raise self._error(response, rows)

    def split(self, row: Row[Lines]) -> list[Row[Lines]]:
        """Divide a record into lines, and a line into fields."""
        parts = row.data.text.split(b"\n")
        if len(parts) == 1:
            try:
                line = parse_line(parts[0])
            except ValueError:  # the server has refused it for the same reason
                return []
            parts = [line.encode(group) for group in line.groups()]
        return [_row(row.target, part, server_errors=row.data.server_errors) for part in parts]

    def field_of(self, row: Row[Lines]) -> bytes:
        """Return the series and the first key of an indivisible line."""
        try:
            line = parse_line(row.data.text)
        except ValueError:
            return b""
        return line.series + b" " + line.fields[0][0]

    def separate(
        self, row: Row[Lines], fields: Container[bytes]
    ) -> tuple[list[Row[Lines]], list[tuple[bytes, Row[Lines]]]]:
        """Take fields out of a row's lines. The other fields of a line stay together."""
        try:
            lines = [parse_line(text) for text in row.data.text.split(b"\n")]
        except ValueError:  # the server decides
            return [row], []
        make_row = partial(_row, row.target, server_errors=row.data.server_errors)
        kept, parts = [], []
        for line in lines:
            named = [(line.series + b" " + group[0][0], group) for group in line.groups()]
            parts += [(name, make_row(line.encode(group))) for name, group in named if name in fields]
            if others := [field for name, group in named if name not in fields for field in group]:
                kept.append(line.encode(others))
        return ([make_row(b"\n".join(kept))] if kept else []), parts

    def dump(self, row: Row[Lines]) -> bytes:
        """Return the lines."""
        return row.data.text

    def load(self, target: bytes, payload: bytes) -> Row[Lines]:
        """Restore a row. Raises `ValueError` unless the payload is line protocol."""
        for line in payload.split(b"\n"):
            parse_line(line)
        return _row(target, payload, is_retry=True, server_errors=SERVER_ERRORS_MAX)

    def _update_remark(self) -> None:
        remarks = [self._server_remark]
        if moved := self._refused.moved:
            (measurement, field, kind), key = next(iter(moved.items()))
            more = f" (likewise for {len(moved) - 1} more)" if len(moved) > 1 else ""
            remarks.append(
                f"{kind} values of the field {field.decode()} in {measurement.decode()} were stored as "
                f"{key.decode()}, because it has another type{more}"
            )
        self.remark = "; ".join(filter(None, remarks))

    def _line_filter(self, known: RefusedFields, expired_ns: int | None) -> LineFilter | None:
        if expired_ns is not None:
            return partial(_without_expired, expired_ns, self._line_filter(known, None) or known.filter)
        if self.is_victoria:
            now_ns = self._clock.monotonic_ns() + self._clock_offset_ns
            return partial(victoria.convert_line, now_ns=now_ns, retention_ns=self._retention_ns)
        return known.filter if known else None

    async def _write_partially(self, refusal: GatewayError, lines: Sequence[bytes]) -> dict[int, str]:
        """Implement `PartialWrite`. Raises `refusal` if that fails, for example at a proxy."""
        response = await self.post(self._model.partial_write_target, _HEADERS, b"\n".join([*lines, b""]))
        errors = refused_lines(response, len(lines))
        if not errors and not _is_stored(response):
            raise refusal
        return errors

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
            return BatchRejectedError(problem, is_certain=True)
        if 200 <= response.status < 300:
            return NotReadyError(f"found {response.status_text}, expected 204: is `url` that of InfluxDB?")
        return self.status_error(response, [row.data for row in rows])


def _is_stored(response: HttpResponse) -> bool:
    """Return whether a response confirms a write. A web page with status 200 does not."""
    return response.status == 204 or (response.status == 200 and not response.body)


def _lines(record: Record, batch: Batch) -> bytes:
    """Encode a batch in place of the record's own."""
    record.batch = batch
    messages = record.messages()
    return messages[0][1] if len(messages) == 1 else b"\n".join([payload for _, payload in messages])


def _row(target: bytes, text: bytes, *, is_retry: bool = False, server_errors: int = 0) -> Row[Lines]:
    return Row(target, Lines(text, is_retry, server_errors), len(text) + 1, text.count(b"\n") + 1)


async def _filter_rows(
    rows: Sequence[Row[Lines]], line_filter: LineFilter | None
) -> tuple[bytes, list[RowRejection[Lines]]]:
    """Return the body of a request, and the parts of the rows that are left out."""
    if line_filter is None:
        return b"\n".join([*[row.data.text for row in rows], b""]), []
    lines: list[bytes] = []
    refusals: list[RowRejection[Lines]] = []
    pacer = Pacer()
    for index, row in enumerate(rows):
        await pacer.pause()
        for line in row.data.text.split(b"\n"):
            kept, refused = line_filter(line)
            lines += kept
            refusals += [RowRejection(index, reason, _row(row.target, part)) for part, reason in refused]
    return b"\n".join([*lines, b""]), refusals


def _without_expired(expired_ns: int, line_filter: LineFilter, line: bytes) -> Filtered:
    return (
        ([], [(line, "points beyond retention policy")]) if time_of(line) <= expired_ns else line_filter(line)
    )
