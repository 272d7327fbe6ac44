"""IEC 104 configuration: the sample, the README, and errors from `gateway check`."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.iec104.information import FAMILIES
from gateway.cli.main import cli
from gateway.config.load import ConfigErrors, check, load
from gateway.pipeline.plan.compiled import compile_site
from tests.config.kinds import kinds

HERE = Path(__file__).parents[3] / "drivers" / "iec104"
README = (HERE / "README.md").read_text()
SITE = """
version: 1
gateway: {name: g}
links: {line: {driver: iec104, host: 10.0.0.5%s}}
devices:
  rtu:
    link: line
    common_address: 3
    %s
    tags:
      a: {at: 1, type: single}
      b: {%s}
"""


def test_the_sample_compiles() -> None:
    report = check(HERE / "sample.yaml", kinds())
    assert (report.errors, report.warnings) == ((), ())
    assert len(compile_site(load(HERE / "sample.yaml", kinds())).links) == 2


def test_readme_examples_are_valid(tmp_path: Path) -> None:
    blocks = re.findall(r"^```yaml\n(.*?)^```$", README, re.DOTALL | re.MULTILINE)
    assert blocks
    for block in blocks:
        (tmp_path / "gateway.yaml").write_text(block)
        assert check(tmp_path, kinds()).errors == ()


def test_every_kind_of_value_is_in_the_readme() -> None:
    assert not [name for name in FAMILIES if f"`{name}`" not in README]


def test_plan_lists_spontaneously_reporting_links() -> None:
    output = CliRunner().invoke(cli, ["plan", str(HERE / "sample.yaml")]).output
    assert "link ring (10.0.0.30:2404): 2 stations with 6 points, reported spontaneously" in output


def faults(folder: Path, link: str = "", device: str = "", tag: str = "at: 2, type: float") -> list[str]:
    """Return the errors of `gateway check`, without their locations."""
    (folder / "gateway.yaml").write_text(SITE % (link and f", {link}", device, tag))
    report = check(folder, kinds())
    messages = list(report.errors)
    if not messages:
        try:
            compile_site(load(folder, kinds()))
        except ConfigErrors as errors:
            messages = list(errors.errors)
    return [line.partition(": ")[2] for line in messages]


@pytest.mark.parametrize(
    ("where", "written", "expected_text"),
    [
        ("tag", "at: 0, type: float", "found the number 0, expected the address of an information object"),
        ("tag", "at: 1, type: float", "found 1, which a already uses, expected an unused address"),
        ("tag", "at: 2, type: flaot", "found 'flaot', expected single, double"),
        ("tag", "at: 2, type: float, scan: normal", "found scan normal, expected no scan: a station reports"),
        ("tag", "at: 2, type: C_SC_NA_1",
         "found C_SC_NA_1, which is a command type, expected write: with this type"),
        ("tag", "at: 2, type: counter, write: {}", "found write for counter, expected no write"),
        ("tag", "at: 2, type: float, write: {type: M_ME_NC_1}", "found M_ME_NC_1, expected a command type"),
        ("tag", "at: 2, type: float, write: {type: C_SC_NA_1}", "found C_SC_NA_1, which writes bool"),
        ("tag", "at: 2, type: float, write: {pulse: short}", "found pulse for float, expected no pulse"),
        ("tag", "at: 2, type: double, write: {pulse: short, qualifier: 3}", "found qualifier and pulse"),
        ("tag", "at: 2, type: double, write: {qualifier: 99}", "found 99, expected 0 to 31"),
        ("tag", "at: 2, type: bitstring, write: {mode: select}", "found select, pulse or qualifier"),
        ("link", "t2: 20s", "found t2 20s with t1 15s, expected t2 less than t1"),
        ("link", "time_zone: Berlin", "found 'Berlin', expected UTC, local, a name such as Europe/Berlin"),
        ("link", "ca: x.pem", "found 'x.pem', which cannot be read (No such file or directory)"),
        ("link", "standby: [10.0.0.5]", "found 10.0.0.5:2404 twice, expected each address once"),
        ("link", "sizes: {object_address: 1}", "found address 300, expected 1 to 255"),
        ("device", "demote: {after: 2}", "found demote, expected no demote"),
        ("device", "interrogation: {groups: [17]}", "expected"),
    ],
)  # fmt: skip
def test_configuration_errors_are_reported(
    tmp_path: Path, where: str, written: str, expected_text: str
) -> None:
    keys = {"tag": "at: 300, type: float", where: written}
    errors = faults(tmp_path, keys.get("link", ""), keys.get("device", ""), keys["tag"])
    assert [line for line in errors if expected_text in line], errors


def test_two_devices_cannot_share_a_common_address(tmp_path: Path) -> None:
    twin = "\n  twin: {link: line, common_address: 3, tags: {c: {at: 3, type: float}}}\n"
    (tmp_path / "gateway.yaml").write_text(SITE % ("", "", "at: 2, type: float") + twin)
    with pytest.raises(ConfigErrors, match="common address 3, which device rtu already uses"):
        compile_site(load(tmp_path, kinds()))


def test_tls_files_are_checked(tmp_path: Path) -> None:
    (tmp_path / "ca.pem").write_text("no certificate")
    errors = faults(tmp_path, "transport: tls, ca: ca.pem")
    assert len(errors) == 1
    assert "which contains no certificate" in errors[0]


@pytest.mark.parametrize(
    ("words", "steps"),
    [
        (["substation/voltage", "--raw", "00 00 e6 42 00"], "M_ME_NC_1 spontaneous, station 1: 1301 115"),
        (["substation/voltage", "--raw", "00 00 e6 43 00"], "uncertain/out-of-range"),
        (["substation/voltage", "--raw", "00"], "found 1 bytes, expected the elements of float: 5"),
        (["substation/breaker", "--write", "2"], "C_DC_NA_1 activation, station 1: 5001 select on"),
        (["substation/voltage", "--write", "2"], "substation/voltage is read-only"),
    ],
)  # fmt: skip
def test_explain_shows_the_path_of_a_value(tmp_path: Path, words: list[str], steps: str) -> None:
    (tmp_path / "gateway.yaml").write_text((HERE / "sample.yaml").read_text())
    tag, *more = words
    result = CliRunner().invoke(cli, ["explain", tag, str(tmp_path), *more])
    output = " ".join((result.output + str(result.exception or "")).split())
    assert steps in output, output


BAY = """
map:
  driver: iec104
  maker: ACME
  model: bay
  sources: [{title: signal list, revision: "1", address: "https://example.org", used_for: all}]
  checked: one source
template:
  tags:
    breaker: {at: 1001, type: double, write: {at: 5001, mode: select}}
cases:
  - name: closed
    example: computed
    given: {1001: "02"}
    expect: {breaker: 2}
  - name: open it
    example: computed
    command: {tag: breaker, value: 1}
    sent: ["2E 01 06 00 01 00 89 13 00 81", "2E 01 06 00 01 00 89 13 00 01"]
"""


def test_device_map_cases_pass_and_fail(tmp_path: Path) -> None:
    path = tmp_path / "bay.yaml"
    path.write_text(BAY)
    good = CliRunner().invoke(cli, ["test-maps", str(path)])
    assert (good.exit_code, "2 cases, none failed" in good.output) == (0, True), good.output
    path.write_text(BAY.replace("00 01]", "00 02]").replace('"02"', '"01"'))
    failed = CliRunner().invoke(cli, ["test-maps", str(path)])
    assert failed.exit_code == 1
