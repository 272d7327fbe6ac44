"""Reports on a USB stick: written by a gateway and submitted to a real fleet server."""

import shutil
from contextlib import closing

import pytest
from click.testing import CliRunner
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from gateway.fleet.cli.group import fleet
from gateway.fleet.errors import FleetError
from gateway.fleet.identity import Member
from gateway.fleet.report import Report
from gateway.fleet.stick.exporting import export
from gateway.fleet.stick.importing import import_stick
from gateway.fleet.stick.reports import member_fingerprint, open_report, read_reports, write_report
from tests.fleet.content.trees import noise
from tests.fleet.server.servers import RunningServer
from tests.fleet.stick.sticks import OfflineGateway

pytestmark = pytest.mark.slow

MAPS = {"meter.yaml": noise(1, 50_000)}


@pytest.fixture
def server(tmp_path):
    with closing(RunningServer(tmp_path)) as running:
        yield running


@pytest.fixture
def repository(server):
    server.repository.roll_out("maps", "meters", "1", MAPS)
    return server.repository


@pytest.fixture
def folder(repository, stick):
    return export(repository.folder, stick, now_ms=repository.now_ms).folder


def run(*args, state):
    result = CliRunner().invoke(fleet, [*map(str, args), "--state", str(state)], catch_exceptions=False)
    return result.exit_code, result.output


def test_a_gateway_that_joined_by_stick_is_admitted_by_its_fingerprint(server, gateway, stick, folder):
    def hand_in(*options):
        return run("hand-in", stick, *options, state=server.locations.state)

    import_stick(stick, gateway.locations)
    gateway.install()
    write_report(folder, gateway.report(), gateway.locations)
    code, output = hand_in()
    assert (code, "pump-1: the gateway is not registered with the server" in output) == (1, True)
    # otherwise the operator would copy it instead of comparing it
    assert member_fingerprint(gateway.member) not in output
    code, output = hand_in("--admit", "0000-1111")
    assert (code, "found no report with the fingerprint '0000-1111'" in output) == (1, True)
    with pytest.raises(FleetError, match="pump-1 was not admitted"):
        server.send_request("hand-in", report=read_reports(stick).reports[0].text, fingerprint="")
    assert server.send_request("members") == []

    typed = f" {member_fingerprint(gateway.member).upper().replace('-', ' ')} "
    assert hand_in("--admit", typed) == (
        0,
        "pump-1: admitted to the group plants; report accepted; it runs maps meters 1\n",
    )
    assert server.send_request("members", list[Member])[0].encryption_key == gateway.member.encryption_key
    assert hand_in() == (0, "pump-1: the server already has this report, or a newer one\n")
    write_report(folder, gateway.report(), gateway.locations)
    assert hand_in() == (0, "pump-1: report accepted; it runs maps meters 1\n")
    assert [report.serial for report in server.send_request("reports", list[Report])] == [2]

    server.send_request("shut-out", gateway="pump-1")
    assert hand_in("--admit", typed) == (1, "pump-1: pump-1 is shut out of this fleet\n")


def test_another_machine_cannot_report_under_a_known_name(
    tmp_path, server, repository, gateway, stick, folder
):
    write_report(folder, gateway.report(), gateway.locations)
    run("hand-in", stick, "--admit", member_fingerprint(gateway.member), state=server.locations.state)
    twin = OfflineGateway(tmp_path / "twin", repository)
    write_report(folder, replace(twin.report(), serial=9), twin.locations)
    code, output = run("hand-in", stick, state=server.locations.state)
    assert (code, "a gateway with this name is registered with a different key" in output) == (1, True)
    assert [report.serial for report in server.send_request("reports", list[Report])] == [1]


def test_export_takes_the_last_report_from_the_stick_or_from_the_server(
    tmp_path, server, repository, gateway, stick, folder
):
    def carried(state):
        return (
            run("export", repository.folder, stick, "--gateway", "pump-1", state=state)[1]
            .splitlines()[1]
            .split()
        )

    with pytest.raises(FleetError, match="found no report from 'pump-1' on the stick or on the fleet server"):
        carried(server.locations.state)
    import_stick(stick, gateway.locations)
    gateway.install()
    write_report(folder, gateway.report(), gateway.locations)
    repository.roll_out("maps", "meters", "2", {"meter.yaml": MAPS["meter.yaml"] + b"#"})
    from_stick = carried(tmp_path / "no-server")
    assert from_stick[:4] == ["pump-1", "maps", "meters", "2"]
    assert from_stick[5] in {"B", "bytes"}
    run("hand-in", stick, "--admit", member_fingerprint(gateway.member), state=server.locations.state)
    shutil.rmtree(folder)
    assert carried(server.locations.state) == from_stick


def test_manually_copied_reports_are_found_and_modified_ones_are_reported(tmp_path, gateway, stick, folder):
    path = write_report(folder, gateway.report(), gateway.locations)
    first = path.read_bytes()
    write_report(folder, gateway.report(), gateway.locations)
    path.write_bytes(b"\xef\xbb\xbf" + path.read_bytes().replace(b"\n", b"\r\n"))
    path.with_name("Z - Kopie.JSON").write_bytes(first)
    path.with_name(f"._{path.name}").write_bytes(b"\0\5\26\7")
    path.with_name("changed.json").write_bytes(first.replace(b'"serial":1', b'"serial":7'))
    path.with_name("cut.json").write_bytes(first[:100])
    path.with_name("long.json").write_bytes(bytes(300_000))
    reports = path.parent.rename(folder / "REPORTS")
    for location in (stick, folder, reports, shutil.copytree(reports, tmp_path / "from the mail")):
        result = read_reports(location)
        assert [signed.report.serial for signed in result.reports] == [2]
        changed, cut, long = result.faults
        assert "changed.json: the report from pump-1 was changed after it was signed" in changed
        assert "cut.json: found no signed report" in cut
        assert "long.json: found more than 260,096 bytes" in long


def test_report_for_another_gateway_or_to_a_removed_stick_fails(gateway, folder):
    path = write_report(folder, replace(gateway.report(), gateway="pump-2"), gateway.locations)
    with pytest.raises(FleetError, match="found a report from pump-2 with the key of pump-1"):
        open_report(path.read_bytes())
    shutil.rmtree(folder)
    with pytest.raises(FleetError, match="cannot write the report to"):
        write_report(folder, gateway.report(), gateway.locations)
    assert not folder.exists()


@given(st.binary(max_size=60).map(lambda data: b'{"signature":"","signed":' + data) | st.binary(max_size=60))
def test_arbitrary_bytes_are_rejected(data):
    with pytest.raises(FleetError):
        open_report(data)
