"""Values and limits of a million or more keep their digits in what commands print."""

import pytest

from tests.cli.command_rig import run

SITE = """
version: 1
gateway: {name: g}
devices:
  meter:
    host: 127.0.0.1
    unit: 1
    tags:
      energy: {at: "hr:0", type: uint32, scale: 0.5, write: {min: 0, max: 1234567}%s}
"""


def test_the_signal_list_has_the_exact_write_limit(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE % "")
    run("points", str(tmp_path), "--out", str(tmp_path / "points.csv"))
    assert "0 to 1234567" in (tmp_path / "points.csv").read_text()


def test_explain_shows_the_digits_of_a_counter(tmp_path):
    (tmp_path / "gateway.yaml").write_text(SITE % ", expr: value + 1")
    output = run("explain", "meter/energy", str(tmp_path), "--value", "1234567.5").stdout
    assert "1234568.5" in output
    assert "e+06" not in output


@pytest.mark.parametrize(
    ("alarm", "text"),
    [
        ("high: 1234567, low: 1234568", "high 1234567 with low 1234568"),
        ("high: 1234569, low: 1234567, deadband: 3", "low 1234567 clears at 1234570"),
    ],
)
def test_an_error_quotes_the_exact_alarm_limit(tmp_path, alarm, text):
    (tmp_path / "gateway.yaml").write_text(SITE % f", alarm: {{{alarm}}}")
    result = run("check", str(tmp_path))
    assert text in result.stdout + result.stderr
