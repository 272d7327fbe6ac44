"""Client link configuration and its validation errors."""

from __future__ import annotations

import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from drivers.opcua.client.addressing.address import NodeAddress, parse_address
from drivers.opcua.client.connection.trust import ServerTrust
from drivers.opcua.client.explain import read_steps, write_steps
from drivers.opcua.wire.binary import write_data_value
from drivers.opcua.wire.values import BuiltInType, DataValue, Variant
from gateway.aio.clock import SystemClock
from gateway.config.load import ConfigErrors, check, load
from gateway.pipeline.plan.compiled import compile_site
from tests.config.kinds import kinds
from tests.kit.simulate.simulator import gateway

SITE = """\
version: 1
gateway: {{name: g}}
links:
  press: {{driver: opcua, url: "{url}"}}
devices:
  press-1: {{link: press, tags: {{temp: {{at: "{at}"}}}}}}
"""


def compile_config(folder, url="opc.tcp://10.0.0.30:4840", at="nsu=urn:acme:press;s=Temp"):
    (folder / "gateway.yaml").write_text(SITE.format(url=url, at=at))
    return compile_site(load(folder, kinds()))


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("nsu=urn:acme:press;s=Temp", NodeAddress("", "urn:acme:press", 0, "Temp")),
        ("nsu=urn:a%3Bb%25;i=7", NodeAddress("", "urn:a;b%", 0, 7)),
        ("ns=2;s=a;b=c/d", NodeAddress("", None, 2, "a;b=c/d")),
        ("i=2258", NodeAddress("", None, 0, 2258)),
        ("ns=3;b=AQI=", NodeAddress("", None, 3, b"\1\2")),
        ("/Press/Speed m&/s", NodeAddress("", path=("Press", "Speed m/s"))),
    ],
)
def test_addresses(text, address):
    assert parse_address(text) == address._replace(text=text)


@pytest.mark.parametrize(
    "text", ["", "/", "/a//b", "Temp", "ns=2", "ns=99999;i=1", "i=x", "i=4294967296", "g=1"]
)
def test_invalid_address_is_rejected(text):
    with pytest.raises(ValueError):
        parse_address(text)


@pytest.mark.parametrize(
    ("url", "meant"),
    [
        ("10.0.0.30", "opc.tcp://10.0.0.30:4840"),
        ("opc.tcp://plc:4841/path", "opc.tcp://plc:4841/path"),
        ("opc.tcp://[fe80::1]", "opc.tcp://[fe80::1]:4840"),
    ],
)
def test_default_port_is_optional(tmp_path, url, meant):
    assert compile_config(tmp_path, url).site.links["press"].model.peer() == meant


@pytest.mark.parametrize("url", ["http://10.0.0.30", "opc.tcp://anna:secret@plc", "opc.tcp://plc:x", ""])
def test_a_wrong_url_is_named_without_its_password(tmp_path, url):
    with pytest.raises(ConfigErrors) as caught:
        compile_config(tmp_path, url)
    assert "opc.tcp://10.0.0.30:4840" in str(caught.value)
    assert "secret" not in str(caught.value)


def test_missing_library_disables_only_client_links(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "asyncua", None)
    text = SITE.format(url="opc.tcp://10.0.0.30:4840", at="i=2258")
    (tmp_path / "gateway.yaml").write_text(
        text.replace("links:\n", "links:\n  plc: {driver: modbus, host: 10.0.0.2}\n")
    )
    report = check(tmp_path, kinds())
    assert report.errors == ()
    assert list(report.site.links) == ["plc"]
    assert "press-1" not in report.site.devices
    (line,) = report.left_out
    assert "no package asyncua" in line
    assert "install 'edge-gateway[opcua]'" in line


def test_broken_library_affects_only_its_link(tmp_path, monkeypatch):
    (tmp_path / "asyncua").mkdir()
    (tmp_path / "asyncua/__init__.py").write_text("raise ImportError('libssl is missing')")
    for name in [name for name in sys.modules if name.partition(".")[0] == "asyncua"]:
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ImportError, match="libssl"):
        import asyncua  # noqa: F401 - driver creation fails the same way, and the link state reports it
    assert list(compile_config(tmp_path).links) == ["press"]


def test_explain_shows_node_and_server_value(tmp_path):
    parts = compile_config(tmp_path).links["press"]
    octets: list[bytes] = []
    write_data_value(DataValue(Variant(BuiltInType.FLOAT, 21.5), 0, 1_800_000_000 * 10**9), octets.append)
    steps, value, quality = read_steps(parts, "press-1", "temp", b"".join(octets))
    assert [(step.name, step.how, step.value) for step in steps] == [
        ("node", "nsu=urn:acme:press;s=Temp", None),
        ("float", "Good, 2027-01-15T08:00:00Z", 21.5),
    ]
    assert (value, quality) == (21.5, 0)
    with pytest.raises(ValueError, match="expected a DataValue"):
        read_steps(parts, "press-1", "temp", b"\xff")
    (step,) = write_steps(parts, "press-1", "temp", 5.0, b"".join(octets))
    assert (step.how, step.value) == ("nsu=urn:acme:press;s=Temp, as float", 5.0)


def test_concurrent_attempts_create_one_certificate(tmp_path):
    """On a small computer, generating a key can take longer than the connection timeout."""
    trust = ServerTrust(tmp_path / "press", SystemClock())
    with ThreadPoolExecutor(3) as threads:
        certificates = [*threads.map(lambda _: trust.open_identity()[0].certificate, range(3))]
    assert len(set(certificates)) == 1


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ('at: "/Press/*/Temp"', "`match: /Press/*/Temp` on the device"),
        ("at: /P/Start, call: [value]", "write: {} as well"),
        ("at: /P/Start, call: [1], write: {}", "type: bool"),
        ("at: /P/Start, call: values, write: {}", "type: structure"),
        ("at: /P/Start, call: 5, write: {}", "such as [value, 5]"),
        ("at: /P/Start, call: [value], write: {verify: readback}", "no verify"),
        ("at: /P, events: [Severity], write: {}", "events cannot be written"),
        ("at: /P, events: [Severity], sampling: 1s", "every event is reported"),
        ("at: /P, events: []", "at least 1"),
        ("at: /P, events: [a//b]", "a field such as Severity"),
    ],
)
def test_incompatible_tag_keys_are_rejected(tmp_path, keys, expected):
    site = SITE.format(url="10.0.0.30", at="X").replace('at: "X"', keys)
    (tmp_path / "gateway.yaml").write_text(site)
    (error,) = check(tmp_path, kinds()).errors
    assert expected in str(error)


@pytest.mark.parametrize(
    ("keys", "expected"),
    [
        ("cert: a.pem", "both or neither"),
        ("cert: a.pem, key_file: a.pem, username: anna", "the certificate identifies the user"),
        ("cert: a.pem, key_file: a.pem, security: none", "sign or sign_encrypt"),
    ],
)
def test_inconsistent_login_keys_are_rejected(tmp_path, keys, expected):
    (tmp_path / "a.pem").write_text("x")
    (tmp_path / "a.pem").chmod(0o600)
    site = SITE.format(url="10.0.0.30", at="i=1").replace("driver: opcua,", f"driver: opcua, {keys},")
    (tmp_path / "gateway.yaml").write_text(site)
    (error,) = check(tmp_path, kinds()).errors
    assert expected in str(error)


@pytest.mark.parametrize(
    ("device", "named"),
    [
        ("tags: {a: {at: 'ns=2;i=7'}, b: {at: 'nsu=urn:acme;i=8'}, c: {at: /Press/C}}", "in a, b, expected"),
        ("root: 'ns=2;i=1', tags: {a: {at: /A}}", "in root, expected"),
        ("tags: {" + ", ".join(f"t{n}: {{at: 'ns=2;i={n}'}}" for n in range(50)) + "}", "t2 and 47 more,"),
        ("tags: {a: {at: 'ns=2;i=7', discovered_at: /Press/A}, b: {at: 'ns=2;s=B'}}", ""),
        ("root: i=2253, tags: {a: {at: i=2258}, b: {at: 'nsu=http://opcfoundation.org/UA/;i=2259'}}", ""),
    ],
    ids=["tags", "root", "many", "lasting", "standard"],
)
def test_check_names_numeric_node_ids_without_a_path(tmp_path, device, named):
    site = SITE.format(url="10.0.0.30", at="").partition("  press-1")[0]
    (tmp_path / "gateway.yaml").write_text(f"{site}  press-1: {{link: press, {device}}}\n")
    done = gateway("check", str(tmp_path))
    warnings = [line for line in done.stdout.splitlines() if "numeric NodeId" in line]
    assert done.returncode == 0
    assert [named in line and line.startswith("devices.press-1") for line in warnings] == [True] * bool(named)
