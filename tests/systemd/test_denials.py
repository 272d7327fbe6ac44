"""A file or directory that the service's user may not read is never taken for a missing or empty one."""

import asyncio
from datetime import UTC

import pytest

from drivers.dnp3.serving.file_server import GROUP, FileServer
from drivers.dnp3.wire import files
from drivers.dnp3.wire.objects import sized_objects
from drivers.dnp3.wire.terms import Function
from gateway.aio.transport import serial
from gateway.api import certificates
from gateway.api.management.editor.configuration_secrets import SecretsResource
from gateway.api.request import ApiError
from gateway.config.keys import zones
from gateway.config.load import check
from gateway.config.mapfiles.maps import SITE_MAPS_DIRECTORY
from gateway.disk.audit.reading import newest_lines
from gateway.features.backup import objects
from gateway.pipeline.plan.kinds import kinds
from tests.support.unprivileged import denied


def write_site(folder, pattern):
    (folder / "devices/hall").mkdir(parents=True)
    (folder / "devices/hall/one.yaml").write_text("scan: {hall: 1s}\n")
    (folder / "gateway.yaml").write_text(
        f"version: 1\ngateway: {{name: gw1}}\ninclude: ['{pattern}']\n"
        "devices: {meter: {host: '127.0.0.1:502', unit: 1, use: eastron-sdm630}}\n"
    )
    assert check(folder, kinds()).warnings == ()


@pytest.mark.parametrize("mode", [0, 0o100])
@pytest.mark.parametrize(
    ("pattern", "name"),
    [
        ("devices/*/*.yaml", "devices/yard"),
        ("devices/**/*.yaml", "devices/hall/line"),
        ("devices/hall/*.yaml", "devices/hall"),
        ("devices/hall/*.yaml", SITE_MAPS_DIRECTORY),
    ],
)
def test_site_starts_and_names_the_directory_that_it_cannot_search(tmp_path, pattern, name, mode):
    write_site(tmp_path, pattern)
    (tmp_path / name).mkdir(exist_ok=True)
    with denied(tmp_path / name, mode):
        site = check(tmp_path, kinds()).site
        assert site.sources.is_unchanged()
    (warning,) = site.left_out
    assert f"{tmp_path / name}, which cannot be read" in warning
    assert not site.sources.is_unchanged(), "a reload would keep the warning"


@pytest.mark.parametrize("name", ["credentials", "lost+found"])
def test_directories_of_root_cause_no_warning(tmp_path, name):
    write_site(tmp_path, "*/*/*.yaml")
    (tmp_path / name).mkdir()
    with denied(tmp_path / name):
        report = check(tmp_path, kinds())
    assert (report.errors, report.warnings) == ((), ())


def test_certificate_authority_is_not_replaced(tmp_path):
    certificates.prepare(tmp_path, [])
    authority = (tmp_path / certificates.AUTHORITY).read_bytes()
    with (
        denied(tmp_path / certificates.AUTHORITY_KEY),
        pytest.raises(certificates.CertificateError, match="cannot read"),
    ):
        certificates.prepare(tmp_path, ["another.example"])
    assert (tmp_path / certificates.AUTHORITY).read_bytes() == authority


def test_audit_log_is_not_shown_as_empty(tmp_path):
    assert list(newest_lines(tmp_path / "missing", "commands")) == []
    with denied(tmp_path), pytest.raises(PermissionError):
        list(newest_lines(tmp_path, "commands"))


def test_backup_does_not_omit_objects(tmp_path):
    (tmp_path / "objects/ab").mkdir(parents=True)
    with denied(tmp_path / "objects/ab"):
        assert objects.size_of(tmp_path) == objects.UNKNOWN
        with pytest.raises(objects.BackupError, match="objects/ab"):
            objects.copy_objects(None, tmp_path)


def test_secrets_of_the_console_are_not_shown_as_missing(tmp_path):
    secrets = SecretsResource(tmp_path, tmp_path, worker=None, take_over=None)
    with denied(tmp_path), pytest.raises(ApiError, match="cannot list"):
        secrets._views(tmp_path, "console")


def test_serial_adapters_are_not_reported_as_unplugged(tmp_path, monkeypatch):
    monkeypatch.setattr(serial, "BY_ID", tmp_path)
    with denied(tmp_path):
        assert "no permission" in serial._describe_ports()


def test_fallback_to_utc_is_logged(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(zones, "LOCALTIME_PATH", tmp_path / "localtime")
    assert (zones.load_zone(None), caplog.text) == (UTC, "")
    with denied(tmp_path):
        assert zones.load_zone(None) == zones.load_zone(None) == UTC
    assert caplog.text.count("cannot read the machine's time zone") == 1


def test_dnp3_master_is_told_that_permission_is_denied(tmp_path):
    async def read(work):
        return work()

    (tmp_path / "log").touch()
    server = FileServer({"log": tmp_path / "log"}, read=read, fragment_size=2048)
    request = sized_objects(GROUP, 3, files.encode(files.Command("log", files.Mode.READ)))
    with denied(tmp_path / "log"):
        (response,) = asyncio.run(server.respond(Function.OPEN_FILE, [request]))
    assert (
        files.decode(response.variation, response.columns[0][0]).status == files.FileStatus.PERMISSION_DENIED
    )
