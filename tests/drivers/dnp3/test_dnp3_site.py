"""User-facing configuration: the sample, the README and the errors of `gateway check`."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from drivers.dnp3.point_address import FAMILIES
from gateway.cli.main import cli
from gateway.config.load import ConfigErrors, check, load
from gateway.pipeline.plan.compiled import compile_site
from tests.config.kinds import kinds

HERE = Path(__file__).parents[3] / "drivers" / "dnp3"
README = (HERE / "README.md").read_text()
SITE = """
version: 1
gateway: {name: g}
links: {line: {driver: dnp3, %s}}
devices:
  rtu:
    link: line
    remote: 10
    %s
    tags:
      a: {at: "bi:1"}
      b: {%s}
"""


def test_the_sample_compiles() -> None:
    report = check(HERE / "sample.yaml", kinds())
    assert (report.errors, report.warnings) == ((), ())
    assert len(compile_site(load(HERE / "sample.yaml", kinds())).links) == 3


def test_readme_examples_are_valid(tmp_path: Path) -> None:
    blocks = re.findall(r"^```yaml\n(.*?)^```$", README, re.DOTALL | re.MULTILINE)
    assert blocks
    for block in blocks:
        (tmp_path / "gateway.yaml").write_text(block)
        assert check(tmp_path, kinds()).errors == ()


def test_every_kind_of_point_is_in_the_readme() -> None:
    assert not [name for name in FAMILIES if f"`{name}:N`" not in README]


def test_plan_lists_outstation_polls() -> None:
    output = CliRunner().invoke(cli, ["plan", str(HERE / "sample.yaml")]).output
    assert "link mobile (any client of 0.0.0.0:20000): 1 outstation with 1 points; " in output
    assert "events of class 1, 2, 3 every 5s, all values every 1h" in output


def test_resettable_counters_appear_in_plan_and_explain(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text(
        """
version: 1
gateway: {name: g}
links:
  plc: {driver: modbus, host: 10.0.0.1}
  scada: {driver: dnp3, role: outstation, listen: 10.0.0.9, outstations: {bay-2: 11}}
devices: {d1: {link: plc, unit: 1, tags: {energy: {at: "hr:0", type: uint32}}}}
expose:
  - {link: scada, points: {d1/energy: {at: "ctr:0", clear: accept, frozen_class: 1}}}
  - link: scada
    outstation: bay-2
    points: {d1/energy: {at: "ctr:3", clear: accept, expr: value * 2, result: int}}
"""
    )
    planned = CliRunner().invoke(cli, ["plan", str(tmp_path)], catch_exceptions=False).output
    assert "outstation 10 with 1 points, outstation 11 with 1 points" in planned
    arguments = ["explain", "d1/energy", str(tmp_path), "--value", "7"]
    explained = CliRunner().invoke(cli, arguments, catch_exceptions=False).output
    assert "scada/ctr:0, since the last reset" in explained
    assert "scada/ctr:3, since the last reset" in explained


def faults(
    folder: Path, link: str = "host: 10.0.0.5", device: str = "", tag: str = 'at: "ai:2"'
) -> list[str]:
    """Return the errors of `gateway check` without their locations."""
    (folder / "gateway.yaml").write_text(SITE % (link, device, tag))
    report = check(folder, kinds())
    if not report.errors:
        try:
            compile_site(report.site)  # type: ignore[arg-type]  # there is one without errors
        except ConfigErrors as error:
            return [str(problem).partition(": ")[2] for problem in error.errors]
    return [str(problem).partition(": ")[2] for problem in report.errors]


@pytest.mark.parametrize(
    ("part", "text", "expected"),
    [
        ("tag", "at: 4", "found the number 4, expected a point type and index, such as bi:4"),
        ("tag", 'at: "au:4"', "found 'au:4', expected a point type"),
        ("tag", 'at: "ai:70000"', "found 'ai:70000', expected ai: followed by an index from 0 to 65535"),
        ("tag", 'at: "bi:1"', "found bi:1, which a already uses, expected a separate point"),
        (
            "tag",
            'at: "ai:1", scan: normal',
            "found scan normal, expected no scan: events are polled by class",
        ),
        ("tag", 'at: "bi:2", type: int', "found type int for a binary input, expected no type: it is bool"),
        ("tag", 'at: "ai:1", write: {}', "found write for an analog input, expected no write"),
        ("tag", 'at: "bo:1", write: {size: int16}', "found size for a binary output, expected no size"),
        ("tag", 'at: "bo:1", write: {shown_by: a}', "found shown_by without verify"),
        (
            "tag",
            'at: "bo:1", write: {verify: readback, shown_by: x}',
            "found x, expected a binary or double-bit input tag of the same",
        ),
        (
            "tag",
            'at: "bo:1", write: {mode: direct_no_ack}',
            "found direct_no_ack without any confirmation of success",
        ),
        ("tag", 'at: "ctr:1", event_deadband: 2', "found event_deadband for a counter"),
        ("tag", 'at: "boc:1", event_class: 1', "found event_class for a binary output command"),
        ("link", "local: 1", "found neither 'host' nor 'listen'"),
        ("link", "host: h, listen: 0.0.0.0", "found both host and listen, expected only one of them"),
        ("link", "host: h, allow: 10.0.0.5", "found allow on a link that does not accept connections"),
        (
            "link",
            "host: h, port: /dev/x",
            "found port with transport: tcp, expected no port: this key is for a serial port",
        ),
        (
            "link",
            "transport: serial, port: /dev/x",
            "found no 'serial', expected serial: the devices' baud rate",
        ),
        ("link", "transport: tls, listen: 0.0.0.0", "found no 'ca', expected ca: mutual TLS is required"),
        ("link", "host: h, unsolicited: [1, 1]", "found a duplicate class"),
        (
            "link",
            "host: h, local: 10",
            "found 10, the gateway's own address, expected an address other than local",
        ),
        ("link", "host: h, time_sync: never, time_every: 1h", "found time_every with time_sync: never"),
        ("device", 'read: [{points: "aoc:0-2", every: 1s}]', "found 'aoc:0-2', expected readable points"),
        ("device", 'read: [{points: "ai:5-2", every: 1s}]', "found 'ai:5-2', expected two indexes"),
    ],
)
def test_configuration_errors_state_what_was_expected(
    tmp_path: Path, part: str, text: str, expected: str
) -> None:
    assert expected in "\n".join(faults(tmp_path, **{part: text}))
