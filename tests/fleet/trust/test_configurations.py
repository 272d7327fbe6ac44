"""Configurations with per-gateway values: tables, placeholders, validation and encryption."""

from __future__ import annotations

import time
from contextlib import closing
from pathlib import Path

import msgspec
import pytest
import zstandard
from hypothesis import given
from hypothesis import strategies as st

from gateway.config.parsing.reader import read
from gateway.config.parsing.tree import to_python
from gateway.fleet.content.pieces import read_piece
from gateway.fleet.errors import FleetError, UpdateRejectedError
from gateway.fleet.repository.configurations import read_members
from gateway.fleet.repository.state import RepositoryState
from gateway.fleet.repository.template import FileTemplate
from gateway.fleet.repository.value_table import Row, read_value_table
from gateway.fleet.trust.configurations import (
    is_encrypted,
    make_decryption_key,
    open_configuration,
    pack_configuration,
)
from tests.fleet.server.servers import RunningServer
from tests.fleet.trust.engineers import MAP, Engineer
from tests.support.timeouts import scaled_timeout

pytestmark = pytest.mark.slow

SITE = """\
version: 1
gateway: {name: ${gateway}}  # ${not a column}
devices:
  meter: {host: ${address}, unit: ${unit}, use: abb-b23}
"""
BROKER = 'uplinks:\n  broker: {kind: mqtt, url: "mqtts://broker.example", username: a, password_file: "%s"}\n'
TABLE = "gateway,address,unit\npump-07,10.0.7.5,1\npump-08,10.0.8.5,2\n"
ADD = "add repo configuration site --version 1 --values values.csv"


def configurations_by_gateway(engineer: Engineer) -> dict[str, bytes]:
    (manifest,) = RepositoryState.load(Path("repo")).manifests("configuration")
    by_gateway = manifest.configurations or {"": manifest.configuration}
    return {gateway: read_piece(engineer.source, piece) for gateway, piece in by_gateway.items()}


@pytest.mark.parametrize(
    "saved",
    [
        "gateway,site name\np1,Köln\np2,\n".encode(),
        "\ufeffGateway;Site name;;\r\np1;Köln;;\r\n;;;\r\np2\r\n".encode(),
        "sep=;\r\nGateway ; SITE_NAME\r\n p1 ; Köln\xa0\r\np2;\r\n".encode("cp1252"),
        'Gateway\tSite-Name\r\np1\t"Köln"\r\np2\t\r\n'.encode("utf-16"),
        'Gateway,,\r\rsite name,gateway\r"=""Köln""",p1\r# spare\rsite name,gateway\r"",p2'.encode(),
    ],
)
def test_tables_as_spreadsheets_save_them(tmp_path, saved):
    (tmp_path / "t.csv").write_bytes(saved)
    table = read_value_table(tmp_path / "t.csv")
    assert {name: row.cells["site_name"] for name, row in table.rows.items()} == {"p1": "Köln", "p2": ""}
    assert bool(table.notes) == saved.startswith(b"sep")


@pytest.mark.parametrize(
    ("saved", "words"),
    [
        ("name,a\np1,1", "t.csv:1: found no column `gateway`"),
        ("gateway,a,A\np1,1,2", "t.csv:1: found the column 'a' twice"),
        ("gateway,a\np1,1\n\np1,2", "t.csv:4: found p1 again, expected it once (first: "),
        ("gateway,a\np1,1,5", "t.csv:2: found more cells than the header has columns"),
        ('gateway,a\np1,"1\np2,2', "t.csv:2:1: found an unclosed quote"),
        ("gateway,a\np1,#N/A", "t.csv:2: found #N/A in the column a"),
        ("gateway,a\n,1", "t.csv:2: found '' as the gateway"),
        ("gateway,a\n", "found no row"),
        ("PK\x03\x04", "found a spreadsheet workbook"),
    ],
)
def test_table_errors_are_reported_with_their_line(tmp_path, saved, words):
    (tmp_path / "t.csv").write_text(saved)
    with pytest.raises(FleetError) as raised:
        read_value_table(tmp_path / "t.csv")
    assert words in str(raised.value)


def fill_template(template: str, value: str, *, has_decimal_comma: bool = False) -> object:
    data = FileTemplate("a.yaml", template.encode(), "a.yaml").fill(
        Row("t.csv:2", {"v": value, "gateway": value}, has_decimal_comma)
    )
    node, errors = read(data, "a.yaml")
    assert not errors
    assert data.count(b"\n") == template.count("\n")
    return to_python(node)


@given(st.text(min_size=1) | st.text(":,{}[]#&*!|>'\"%@`\\\n\r -?a\x85\u2028", min_size=1))
def test_a_value_never_changes_the_structure(value):
    template = "\ufeffä: x${v}\r\nb: {c: '${v}', d: [\"it's ${V}\", x${v}${v}]}\ne: 1\n"
    expected = {"ä": f"x{value}", "b": {"c": value, "d": [f"it's {value}", f"x{value}{value}"]}, "e": 1}
    assert fill_template(template, value) == expected


def test_only_plain_numbers_and_booleans_are_converted():
    values = {
        "12": 12,
        "-1.5": -1.5,
        "TRUE": True,
        "007": "007",
        "null": "null",
        "1e3": "1e3",
        "[1]": "[1]",
        "1,5": "1,5",
    }
    assert {text: fill_template("a: ${v}", text)["a"] for text in values} == values
    assert fill_template("a: '${v}'\nb: ${gateway}", "12") == {"a": "12", "b": "12"}
    assert fill_template("a: '${v}'", "") == {"a": ""}


@pytest.mark.parametrize(
    ("template", "value", "words"),
    [
        ("a: 1\n${v}: 2", "x", "a.yaml:2: found a placeholder in a key"),
        ("a: |\n  ${v}\n", "x", "a.yaml:1: found a placeholder in a multi-line value"),
        ("a: ${v}\nb: [", "x", "a.yaml:2: invalid YAML"),
        ("a: ${v}", "", "t.csv:2: found an empty cell in the column v, expected a value for a.yaml:1"),
        ("a: ${v}", "1.500", "write 1500 or 1.5000"),
        ("a: '${v}'", "4,71E+11", "the spreadsheet has rounded"),
    ],
)
def test_ambiguous_substitution_is_rejected(template, value, words):
    with pytest.raises(FleetError) as raised:
        fill_template(template, value, has_decimal_comma=True)
    assert words in str(raised.value)


def test_each_gateway_gets_its_values_but_not_the_table(publisher):
    publisher.write(
        {"site/gateway.yaml": SITE, "site/values.csv": TABLE, "site/values.xlsx": "", "site/.git/config": ""}
    )
    publisher.write({"site/gateways/pump-07/note.txt": "own"})

    output = publisher.run("add repo configuration site --version 1 --values site/values.csv")

    assert "It is not encrypted" in output
    files = {
        gateway: open_configuration(data, b"", gateway)
        for gateway, data in configurations_by_gateway(publisher).items()
    }
    assert {gateway: sorted(contents) for gateway, contents in files.items()} == {
        "pump-07": ["gateway.yaml", "note.txt"],
        "pump-08": ["gateway.yaml"],
    }
    assert b'{name: "pump-08"}  # ${not a column}' in files["pump-08"]["gateway.yaml"]


def test_errors_are_reported_with_file_line_and_row(publisher):
    publisher.write({"site/gateway.yaml": SITE + "htpp: {}\n", "values.csv": TABLE.replace(",2", ",999")})
    first, second, last = publisher.run_failing(ADD).splitlines()
    assert first.startswith("site/gateway.yaml:5:1: found unknown section 'htpp'")
    assert "(for" not in first
    assert second.startswith("site/gateway.yaml:4:")
    assert second.endswith("found the number 999, expected at most 255 (for pump-08 in values.csv:3)")
    assert last == "Nothing was added."
    publisher.write({"site/gateway.yaml": SITE.replace("unit}", "unti}")})
    assert "site/gateway.yaml:4: found ${unti}, expected a column of the table" in publisher.run_failing(ADD)


def test_check_uses_repository_maps_and_reports_what_it_cannot_verify(publisher):
    site = SITE.replace("abb-b23", "our-io").replace("${gateway}", "pump")
    publisher.write({"site/gateway.yaml": site, "values.csv": TABLE, "maps/our-io.yaml": MAP})
    assert "our-io" in publisher.run_failing(ADD)
    publisher.run("add repo maps maps --version 1")
    assert "several gateways would be named pump" in publisher.run(ADD)

    publisher.write({"site/gateway.yaml": site + BROKER % "credential:broker"})
    output = publisher.run(ADD.replace("1", "2"))

    assert "found 'credential:broker', which is not deployed: only the gateway can finish the check" in output


@pytest.mark.parametrize(
    "files",
    [
        {"site/credentials/broker": "hunter2"},
        {"site/gateways/pump-08/tls.pem": "-----BEGIN PRIVATE KEY-----"},
        {"site/gateway.yaml": SITE + BROKER % "word.txt", "site/word.txt": "hunter2"},
        {"site/gateway.yaml": SITE + "# https://anna:hunter2@plant.example\n"},
    ],
)
def test_configuration_with_a_secret_is_never_added_unencrypted(publisher, files):
    publisher.write({"site/gateway.yaml": SITE, "values.csv": TABLE} | files)
    assert "contains a secret, but no fleet server" in publisher.run_failing(f"{ADD} --state state")


def test_only_its_gateway_opens_an_encrypted_configuration(publisher):
    publisher.write(
        {
            "site/gateway.yaml": "version: 1\ngateway: {name: ${gateway}}\n",
            "site/credentials/a": "${x} hunter2",
        }
    )
    keys = publisher.write_members(
        {"p1": "plants", "p2": "plants", "lost": "plants", "w1": "wells"}, shut_out="lost"
    )
    add = "add repo configuration site --version 1 --members members.json"
    assert "specify which gateways may read" in publisher.run_failing(add)

    publisher.run(f"{add} --for plants")

    by_gateway = configurations_by_gateway(publisher)
    assert list(by_gateway) == ["p1", "p2"]
    assert all(map(is_encrypted, by_gateway.values()))
    assert open_configuration(by_gateway["p1"], keys["p1"], "p1")["credentials/a"] == b"${x} hunter2"
    for data, key, gateway in (
        (by_gateway["p1"], keys["p2"], "p1"),
        (by_gateway["p1"], keys["p1"], "p2"),
        (by_gateway["p1"][:-1], keys["p1"], "p1"),
    ):
        with pytest.raises(UpdateRejectedError, match=f"not encrypted for {gateway}"):
            open_configuration(data, key, gateway)


def test_keys_come_from_the_local_fleet_server_or_a_members_file(publisher, tmp_path):
    publisher.write({"site/gateway.yaml": "version: 1\ngateway: {name: ${gateway}}\n"})
    with closing(RunningServer(tmp_path / "server")) as server:
        key, state = server.pair("pump-7").decryption_key.read_bytes(), server.locations.state
        publisher.write({"members.json": publisher.run(f"members --state {state}")})
        publisher.run(f"add repo configuration site --version 1 --for plants --state {state}")

    assert (
        b'"pump-7"'
        in open_configuration(configurations_by_gateway(publisher)["pump-7"], key, "pump-7")["gateway.yaml"]
    )
    assert [member.gateway for member in read_members(Path("members.json"))] == ["pump-7"]


def test_rows_of_unknown_and_blocked_gateways_are_rejected(publisher):
    publisher.write({"site/gateway.yaml": SITE, "values.csv": TABLE})
    publisher.write_members({"pump-7": "plants", "pump-08": "plants"}, shut_out="pump-08")
    unknown, lost, _ = publisher.run_failing(f"{ADD} --members members.json").splitlines()
    assert unknown.startswith("values.csv:2: found pump-07, expected a gateway that has joined")
    assert lost.startswith("values.csv:3: found pump-08, which is shut out")


@pytest.mark.parametrize("paths", [["../x"], ["/etc/x"], ["a//b"], ["a\nb"], ["a", "a/b"]])
def test_configuration_with_an_unsafe_path_is_rejected(paths):
    head = pack_configuration({}).partition(b"\n")[0] + b"\n"
    with pytest.raises(UpdateRejectedError, match="found the path"):
        open_configuration(
            head + zstandard.compress(msgspec.msgpack.encode(dict.fromkeys(paths, b""))), b"", "p1"
        )


def test_configuration_that_unpacks_too_large_is_rejected():
    head = pack_configuration({}).partition(b"\n")[0] + b"\n"
    with pytest.raises(UpdateRejectedError, match="exceeds 64,000,000 bytes"):
        open_configuration(head + zstandard.compress(bytes(64_000_001), 1), b"", "p1")


@given(st.sampled_from([b"", b"EGC1 plain\n", b"EGC1 hpke\n"]), st.binary())
def test_arbitrary_bytes_are_rejected_with_a_message(head, rest):
    with pytest.raises(UpdateRejectedError):
        open_configuration(head + rest, make_decryption_key()[0], "p1")


@pytest.mark.long
@pytest.mark.timeout(900)
def test_a_thousand_gateways_are_checked_and_encrypted_within_a_minute_of_cpu(publisher):
    rows = "".join(
        f"p{number},10.0.{number // 250}.{number % 250 + 1},1,word{number}\n" for number in range(1000)
    )
    publisher.write(
        {"site/gateway.yaml": SITE + BROKER % "credential:broker", "site/credentials/broker": "${password}"}
    )
    publisher.write({"values.csv": "gateway,address,unit,password\n" + rows})
    keys = publisher.write_members({f"p{number}": "plants" for number in range(1000)})
    began_s = time.process_time()

    publisher.run(f"{ADD} --members members.json")

    used_s = time.process_time() - began_s
    print(f"{used_s:.1f} s of CPU")
    assert used_s < scaled_timeout(60)
    assert (
        open_configuration(configurations_by_gateway(publisher)["p999"], keys["p999"], "p999")[
            "credentials/broker"
        ]
        == b"word999"
    )


@pytest.mark.parametrize("section", [BROKER, 'include: ["%s"]\n'], ids=["secret", "include"])
def test_only_files_outside_the_configuration_may_be_missing(publisher, section):
    publisher.write({"site/gateway.yaml": SITE + section % "missing", "values.csv": TABLE})
    assert "found 'missing', which cannot be read" in publisher.run_failing(ADD)
    publisher.write({"site/gateway.yaml": SITE + section % "../ann's/missing"})
    assert "which is not deployed: only the gateway can finish the check" in publisher.run(ADD)
