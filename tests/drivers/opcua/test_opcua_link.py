"""Server link configuration: validation errors and `gateway check` warnings."""

import pytest

from drivers.opcua.wire.security import SecurityMode
from gateway.config.load import check
from gateway.pipeline.plan.advice.security_warnings import security_warnings
from gateway.pipeline.plan.compiled import compile_site
from gateway.pipeline.plan.estimates.costs import server_lines
from tests.config.kinds import kinds
from tests.drivers.opcua.served import ServedSite

SITE = """\
version: 1
gateway: {name: g1}
links:
  plc: {driver: modbus, host: 127.0.0.1}
  mes: {driver: opcua, role: server, %s}
devices: {d: {link: plc, unit: 1, tags: {a: {at: "hr:0", type: uint16, write: {}}}}}
expose: [{link: mes, points: {%s}}]
"""
WRITABLE = "d/a: {write: true}"


def check_config(folder, link, points=WRITABLE):
    (folder / "gateway.yaml").write_text(SITE % (link, points))
    return check(folder, kinds())


def test_default_requires_security_and_rejects_anonymous(tmp_path):
    offer = ServedSite(tmp_path).server._endpoint_settings
    assert offer.anonymous is None
    assert {*offer.modes} == {SecurityMode.SIGN, SecurityMode.SIGN_AND_ENCRYPT}


@pytest.mark.parametrize(
    ("link", "points", "is_open"),
    [
        ("listen: 0.0.0.0, security: none, anonymous: operator", WRITABLE, True),
        ("listen: 0.0.0.0, security: [sign, none], anonymous: operator", WRITABLE, True),
        ("listen: 0.0.0.0, security: none, anonymous: operator, allow: [10.0.0.5]", WRITABLE, False),
        ("listen: 0.0.0.0, security: none, anonymous: viewer", WRITABLE, False),
        ("listen: 0.0.0.0, security: none", WRITABLE, False),
        ("listen: 0.0.0.0, anonymous: operator", WRITABLE, False),  # clients present certificates
        ("listen: 0.0.0.0, security: none, anonymous: operator", "d/a: {}", False),
        ("listen: 127.0.0.1, security: none, anonymous: operator", WRITABLE, False),
    ],
)
def test_server_writable_by_any_client_gets_warning(tmp_path, link, points, is_open):
    report = check_config(tmp_path, link, points)
    assert not report.errors
    warnings = [problem.found for problem in security_warnings(report.site)]
    assert warnings == (["a server on 0.0.0.0:4840 that accepts writes from any client"] if is_open else [])


@pytest.mark.parametrize(
    ("link", "error"),
    [
        ("security: sign", "no 'listen'"),
        ("listen: 0.0.0.0, security: encrypt", "'encrypt', expected sign_encrypt, sign or none"),
        ("listen: 0.0.0.0, security: []", "expected"),
        ("listen: 0.0.0.0, policies: [Basic128]", "'Basic128', expected Basic256Sha256"),
        ("listen: 0.0.0.0, uri: plant 1", "a URI such as urn:example:plant-1"),
        ("listen: 0.0.0.0, anonymous: all", "'all', expected refuse, viewer or operator"),
    ],
)
def test_invalid_key_error_names_expected_value(tmp_path, link, error):
    (message,) = check_config(tmp_path, link).errors
    assert error in message


def test_a_point_has_no_stride(tmp_path):
    (message,) = check_config(tmp_path, "listen: 0.0.0.0", "d/a: {stride: 2}").errors
    assert "no stride: OPC UA tags have names, not addresses" in message


STRUCTURES = """\
version: 1
gateway: {name: g1}
links:
  press: {driver: opcua, url: "opc.tcp://10.0.0.30:4840"}
  mes: {driver: opcua, role: server, listen: 0.0.0.0}
devices: {d: {link: press, tags: {a: {at: "ns=2;s=a"}, b: {at: "ns=2;s=b", type: structure}}}}
expose: [{link: mes, points: {%s}}]
"""


def test_pattern_skips_structures(tmp_path):
    (tmp_path / "gateway.yaml").write_text(STRUCTURES % '"*/*": {}')
    report = check(tmp_path, kinds())
    assert not report.errors
    assert [exposed.point.name for exposed in report.site.expose[0].points] == ["d/a"]
    (line,) = server_lines(compile_site(report.site))
    assert line.endswith("; 1 tag left out, because it cannot serve these arrays or structures: d/b")
    (tmp_path / "gateway.yaml").write_text(STRUCTURES % "d/b: {}")
    (message,) = check(tmp_path, kinds()).errors
    assert "found d/b, which is an array or a structure, expected a number, a bool or a string" in message
