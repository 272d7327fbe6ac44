"""Forms upload files into the configuration directory, where they do nothing until an entry names them."""

import re

import pytest

from gateway.api.management.editor import configuration_uploads
from gateway.core.role import Role
from tests.api.management.draft_rig import SITE, DraftRig
from tests.support.declared_limits import reaches

DBC = b'BO_ 256 Engine: 8 ECU\n SG_ Speed : 0|16@1+ (1,0) [0|8000] "rpm" Vector__XXX\n'


@pytest.fixture
def rig(tmp_path):
    rig = DraftRig(tmp_path)
    yield rig
    rig.close()


def uploads(rig):
    return sorted((rig.home / "uploads").glob("*"))


@pytest.mark.parametrize(
    ("name", "stem", "suffix"),
    [
        ("Truck 2.DBC", "Truck-2", "dbc"),
        ("../../state/users.pem", "users", "pem"),
        ("C:\\certs\\ca.crt", "ca", "crt"),
        ("gateway.yaml", "gateway", "dat"),
        ("hook.py", "hook", "dat"),
        ("..", "file", "dat"),
        ("证书\0.pem", "file", "pem"),
    ],
)
def test_any_name_becomes_a_plain_file_in_the_directory(rig, name, stem, suffix):
    code, body = rig.request("POST uploads", DBC, file=name)
    assert code == 200
    assert re.fullmatch(rf"uploads/{stem}-[\da-f]{{12}}\.{suffix}", body["reference"])
    [path] = uploads(rig)
    assert (path, path.read_bytes(), path.stat().st_mode & 0o777) == (
        rig.home / body["reference"],
        DBC,
        0o640,
    )
    assert (rig.main.read_text(), rig.draft_text()) == (SITE, None)


def test_a_new_version_leaves_the_old_one(rig):
    names = [rig.request("POST uploads", data, file="a.dbc")[1]["reference"] for data in (DBC, b"new", DBC)]
    assert [(rig.home / name).read_bytes() for name in names] == [DBC, b"new", DBC]
    assert len(uploads(rig)) == 2


def test_an_entry_of_an_included_file_can_use_the_reference(rig):
    rig.main.write_text(f"{SITE}include: [buses/*.yaml]\n")
    (rig.home / "buses").mkdir()
    (rig.home / "buses/can.yaml").write_text("links:\n  bus: {driver: can, channel: can0}\n")
    reference = rig.request("POST uploads", DBC, file="a.dbc", path='["links","bus"]')[1]["reference"]
    code, body = rig.edit({"op": "set", "path": ["links", "bus", "database"], "value": reference})
    assert (code, body["errors"], reference[:11]) == (200, [], "../uploads/")


@pytest.mark.parametrize(
    ("data", "site", "role", "code", "text"),
    [
        (b"", SITE, Role.ENGINEER, 422, "is empty"),
        (b"-----BEGIN EC PRIVATE KEY-----", SITE, Role.ENGINEER, 422, "contains a private key"),
        (b"scan: {slow: 1h}", f"{SITE}include: ['*/*']\n", Role.ADMINISTRATOR, 422, "`include` matches"),
        (DBC, SITE, Role.OPERATOR, 403, "engineer"),
    ],
)
def test_a_rejected_file_is_not_stored(rig, data, site, role, code, text):
    rig.main.write_text(site)
    status, body = rig.request("POST uploads", data, role=role, file="a.pem")
    assert (status, text in str(body), uploads(rig)) == (code, True, [])


def test_a_symbolic_link_is_not_followed(rig, tmp_path):
    (outside := tmp_path / "outside").mkdir()
    (rig.home / "uploads").symlink_to(outside)
    assert (rig.request("POST uploads", DBC, file="a.dbc")[0], list(outside.iterdir())) == (422, [])


@reaches("gateway.api.management.editor.configuration_uploads.UPLOADS_BYTES_MAX")
def test_the_directory_has_a_limit(rig):
    (rig.home / "uploads").mkdir()
    with (rig.home / "uploads/old.dat").open("wb") as old:
        old.truncate(configuration_uploads.UPLOADS_BYTES_MAX - len(DBC))
    assert [rig.request("POST uploads", DBC, file=name)[0] for name in ("a", "a", "b")] == [200, 200, 413]
