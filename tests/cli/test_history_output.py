"""The output of `gateway history` fits a terminal and is machine-readable."""

from __future__ import annotations

import csv
import io
import json

import msgspec
import pytest
from rich.console import Console

from gateway.cli.history_output import write_csv, write_jsonl, write_table
from gateway.pipeline.views.history import GapRow, HistoryAnswer, Row, SpanRow, ValueRow

FROM, TO = "2026-05-01T10:00:00.000Z", "2026-05-01T12:00:00.000Z"
LATER = "2026-05-01T10:05:00.000Z"


def value(second: int, number: object, **more: object) -> ValueRow:
    fields: dict[str, object] = {
        "name": "pump-07-in-a-hall-far-away/speed-of-the-first-motor", "time_origin": "gateway",
        "quality": "good",
        "time": f"2026-05-01T10:00:{second:02d}.500Z", "received": FROM, "value": number, "unit": "rpm",
        "e": 7, "n": second,
    }  # fmt: skip
    return ValueRow(**(fields | more))  # type: ignore[arg-type]  # keyword arguments


ROWS: list[Row] = [
    value(0, 1499.98765),
    value(1, None, quality="bad/comm-lost"),
    GapRow(reason="the gateway was not running", from_="2026-05-01T10:00:02.000Z", to=LATER),
    GapRow(reason="the gateway's clock was set", from_=LATER, to="2026-05-01T09:00:00.000Z"),
    GapRow(reason="the gateway was not running", from_=FROM, to=FROM),
    value(3, 1, text="running", missing=12),
    value(4, True, time_origin="device", time_quality="uncertain/clock-not-synchronised"),
]  # fmt: skip
SPAN = SpanRow(
    name="pump/speed", from_=FROM, to=TO, unit="rpm", count=3, not_good=1, min=-1.5, max=1234567.0, mean=3.3,
    first=1, last=2, good=0.99999,
)  # fmt: skip


def pages(*groups: list[Row], every_s: float | None = None) -> list[HistoryAnswer]:
    return [
        HistoryAnswer(from_=FROM, to=TO, every_s=every_s, rows=group, after=None if last else "x")
        for last, group in ((number == len(groups), group) for number, group in enumerate(groups, 1))
    ]


def table(responses: list[HistoryAnswer], limit: int = 1000) -> list[str]:
    out = io.StringIO()
    write_table(iter(responses), limit, Console(file=out, width=80))
    return out.getvalue().splitlines()


def test_table_shows_all_details_and_values_fit_80_columns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TZ", "UTC")
    lines = table(pages(ROWS[:4], ROWS[4:]))
    text = "\n".join(lines)
    for expected in (
        "2026-05-01", "10:00:00.500", "1499.99 rpm", "bad/comm-lost", "running: 5 min, until 10:05:00.000",
        "back by 65 min, to 09:00:00.000", "duration unknown", "running rpm", "12 thinned out earlier",
        "time uncertain/clock-not-synchronised", "device timestamp",
    ):  # fmt: skip
        assert expected in text
    assert max(len(line) for line in lines if "clock" not in line) <= 80


def test_spans_fit_80_columns_and_a_partial_share_is_not_rounded_to_100() -> None:
    lines = table(
        pages([SPAN, msgspec.structs.replace(SPAN, good=0.0, mean=None, min=None, max=None)], every_s=60)
    )
    assert lines[0].split() == ["time", "tag", "mean", "min", "max", "count", "good"]
    assert lines[2].split()[1:] == ["pump/speed", "3.3", "-1.5", "1234567", "3", "99.9%", "rpm"]
    assert lines[3].split()[2:] == ["-", "-", "-", "3", "0%", "rpm"]
    assert max(map(len, lines)) <= 80


@pytest.mark.parametrize("number", [1234567, -1234567.25, 1000000, 2**53 + 1, 2**64 - 1, 1e300, 0.000125])
def test_large_numbers_keep_their_digits_from_the_response_to_the_output(number: float) -> None:
    span = msgspec.structs.replace(SPAN, min=number, max=number, more={"delta": number})
    received = msgspec.json.decode(msgspec.json.encode(pages([span], every_s=60)), type=list[HistoryAnswer])
    assert received[0].rows == [span]
    assert table(received)[-1].split()[3:6] == [str(number)] * 3
    assert table(pages([value(0, number)]))[-1].split()[2] == str(number)


def test_columns_widen_for_large_numbers() -> None:
    head, _, small, large = table(pages([SPAN, msgspec.structs.replace(SPAN, min=-(2**40))], every_s=60))
    assert len(small) == len(large) == len(f"{head} rpm")


def test_jsonl_and_csv_contain_every_field(capsys: pytest.CaptureFixture[str]) -> None:
    out = io.StringIO()
    assert write_jsonl(iter(pages(ROWS)), None, out) == 4
    assert [json.loads(line)["kind"] for line in out.getvalue().splitlines()] == [
        "value", "value", "gap", "gap", "gap", "value", "value",
    ]  # fmt: skip
    out = io.StringIO()
    assert write_csv(iter(pages(ROWS)), 4, out) == 2
    rows = list(csv.DictReader(io.StringIO(out.getvalue())))
    assert [row["value"] for row in rows] == ["1499.98765", "", "", ""]
    assert rows[2]["reason"] == "the gateway was not running"
    assert set(rows[0]) >= set(msgspec.to_builtins(ROWS[0]))
    assert set(rows[0]) >= set(msgspec.to_builtins(ROWS[2])) - {"lane"}
    assert "showing the first 4 rows; use --limit for more" in capsys.readouterr().err
    out = io.StringIO()
    write_csv(iter(pages([SPAN], every_s=60)), None, out)
    [row] = csv.DictReader(io.StringIO(out.getvalue()))
    assert set(row) == set(msgspec.to_builtins(SPAN))
    assert (row["max"], row["good"]) == ("1234567.0", "0.99999")
    out = io.StringIO()
    more = msgspec.structs.replace(SPAN, more={"delta": 7.5, "percentile(95)": None})
    write_csv(iter(pages([more], every_s=60)), None, out)
    [row] = csv.DictReader(io.StringIO(out.getvalue()))
    assert (row["good"], row["delta"], row["percentile(95)"]) == ("0.99999", "7.5", "")
    head, _, line = table(pages([more], every_s=60))
    assert head.split()[-4:] == ["delta", "percentile(95)", "count", "good"]
    assert line.split()[-5:-2] == ["7.5", "-", "3"]
