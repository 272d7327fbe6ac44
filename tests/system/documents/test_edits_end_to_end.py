"""Edits of HL7, FHIR and DICOM documents in a real gateway: preview, retry, replay, reload and kill -9."""

from __future__ import annotations

import getpass
import json
from collections import Counter
from functools import partial

import pytest

from drivers.dicom.documents import KIND as DICOM
from gateway.fleet.installer.check import CheckRequest, run_check
from tests.kit.simulate.simulator import gateway as run_main
from tests.system.documents.document_rig import command, count_delivered_files, drop
from tests.system.waiting import until

SOURCES = {"ward": "hl7v2", "app": "fhir", "ct": "dicom"}
PATHS = {"ward": "MSH-6", "app": "managingOrganization.display", "ct": "InstitutionName"}


def documents(number, place):
    """Return a document of each type, by source. Only `place` is subject to the edits."""
    patient = {"resourceType": "Patient", "id": f"p{number}", "managingOrganization": {"display": place}}
    image = {"SOPInstanceUID": f"1.2.{number}", "InstitutionName": place, "PatientName": "DOE^JANE"}
    header = f"MSH|^~\\&|HIS|WARD|LAB|{place}|20260101||ADT^A01|C{number}|P|2.5"
    return {
        "ward": f"{header}\rPID|||1||DOE^JANE\r".encode(),
        "app": json.dumps(patient, indent=3).encode(),
        "ct": DICOM.example(image),
    }


def expected(numbers, place):
    return Counter(data for number in numbers for data in documents(number, place).values())


class DocumentEditRig:
    """`out` receives documents whose place is translated by a table, and `archive` the originals."""

    def __init__(self, folder, make_gateway, **sections):
        def at(name, **keys):
            (folder / name).mkdir()
            return {"driver": "folder", "path": str(folder / name), **keys}

        edits = [
            {"to": "out", "from": name, "edit": [{"lookup": {path: "t.csv"}}]} for name, path in PATHS.items()
        ]
        section = {
            "readers": [getpass.getuser()],
            "sources": {name: at(name, type=type_, settled="100ms") for name, type_ in SOURCES.items()},
            "destinations": {"out": at("out"), "archive": at("archive")},
            "routes": [{"to": "archive"}, *edits],
        }
        self.folder = folder
        self.gateway = make_gateway(
            {"version": 1, "gateway": {"name": "gw"}, "http": {"listen": "127.0.0.1:0"}, "documents": section}
            | sections
        )
        self.write_table(OLD="NEW")

    def write_table(self, **rows):
        lines = [f"{old},{new}\n" for old, new in rows.items()]
        (self.gateway.config_dir / "t.csv").write_text("".join(["old,new\n", *lines]))

    def send(self, numbers, place):
        for number in numbers:
            for source, data in documents(number, place).items():
                drop(self.folder / source, f"{source}-{number}", data)

    def wait_for(self, name, files):
        until(lambda: count_delivered_files(self.folder / name).total() >= files.total(), f"files in {name}")
        assert count_delivered_files(self.folder / name) == files

    def listed(self, outcome, count):
        def read():
            output = command(self.gateway, "list", "--json", "--for", "out", "--outcome", outcome)
            found = [json.loads(line) for line in output.splitlines() if line]
            return len(found) == count and {document["source"]: document for document in found}

        return until(read, f"{count} {outcome}")

    def preview(self, id_, *options):
        return run_main("documents", "preview", id_, *options, "--state", str(self.gateway.state))


@pytest.mark.kills
def test_queued_documents_are_edited_after_a_kill_and_previews_are_audited(tmp_path, make_gateway):
    site = DocumentEditRig(tmp_path, make_gateway)
    gateway = site.gateway
    gateway.start()
    command(gateway, "hold", "out")
    site.send([1], "OLD")
    id_ = site.listed("waiting", 3)["ward"]["id"]
    until(lambda: not any(any((tmp_path / name).glob(f"{name}-*")) for name in SOURCES), "empty sources")
    gateway.kill()
    gateway.start()
    command(gateway, "release", "out")
    site.wait_for("out", expected([1], "NEW"))
    site.wait_for("archive", expected([1], "OLD"))
    site.listed("delivered", 3)
    assert command(gateway, "list").count("out: delivered with edit") == 3

    shown = site.preview(id_, "--for", "out", "--why", "checking")
    assert (
        shown.stdout == f"{id_} to out: 1 field changed\n  MSH-6  Receiving facility\n    - OLD\n    + NEW\n"
    )
    denied = site.preview(id_, "--by", "joe")
    assert (denied.returncode, denied.stdout) == (1, "")
    assert "joe is not allowed to read documents" in denied.stderr
    *_, allowed, refused = command(gateway, "log", id_).splitlines()
    assert " show " in allowed
    assert allowed.endswith("checking")
    assert "show (failed)" in refused


@pytest.mark.kills
@pytest.mark.never_repeated
def test_retry_replay_reload_and_kills_never_send_an_unedited_document(tmp_path, make_gateway):
    site = DocumentEditRig(tmp_path, make_gateway)
    gateway = site.gateway
    gateway.start()
    site.send([0], "ODD")  # not in the table
    for source, document in site.listed("refused", 3).items():
        reason = document["outcomes"]["out"]["reason"]
        assert f"lookup {PATHS[source]}" in reason
        assert "ODD" not in reason
        shown = site.preview(document["id"], "--for", "out")
        assert (shown.returncode, shown.stdout) == (
            1,
            f"{document['id']} to out: would be dead-lettered: {reason}\n",
        )
    assert not count_delivered_files(tmp_path / "out")

    site.write_table(OLD="NEW", ODD="EVEN")
    gateway.reload()
    command(gateway, "retry", "out")
    sent = expected([0], "EVEN")
    site.wait_for("out", sent)
    first = site.listed("delivered", 3)
    assert all(document["outcomes"]["out"]["is_edited"] for document in first.values())

    for start in (1, 11, 21):
        site.send(range(start, start + 10), "OLD")
        until(lambda n=start: len(count_delivered_files(tmp_path / "out")) > 3 * n + 4, "some deliveries")
        gateway.kill()
        gateway.start()
    sent += expected(range(1, 31), "NEW")
    site.wait_for("out", sent)

    site.write_table(ODD="THIRD")
    gateway.reload()
    for source, document in first.items():
        (change,) = json.loads(site.preview(document["id"], "--for", "out", "--json").stdout)["changes"]
        assert (change["path"], change["after"].strip('"')) == (PATHS[source], "THIRD")
    command(gateway, "replay", "out", *(document["id"] for document in first.values()))
    site.wait_for("out", sent + expected([0], "THIRD"))
    site.wait_for("archive", expected([0], "ODD") + expected(range(1, 31), "OLD"))
    assert gateway.stop()[0] == 0


def test_documents_wait_for_a_table_in_an_unknown_encoding(tmp_path, make_gateway):
    impatient = (
        "import gateway.features.alarms.evaluation.system_delays as d; d.HOLD_NS = 0\n"
        "import gateway.runtime.file_monitor as m; m.EVERY_NS = m.REPAIR_EVERY_NS = 0\n"
        "from gateway.cli.main import main; main()"
    )
    rig = DocumentEditRig(tmp_path, partial(make_gateway, program=("-c", impatient)))
    gateway, table = rig.gateway, rig.gateway.config_dir / "t.csv"
    table.write_bytes("old,new\nOLD,NEW\nS,Süd\n".encode("cp1252"))
    checked = run_main("check", str(gateway.config_dir / "gateway.yaml"))
    assert checked.returncode == 78
    assert "not UTF-8 in t.csv:3:1, expected a table saved as CSV UTF-8, or `encoding`" in checked.stdout
    update = CheckRequest(configuration=str(gateway.config_dir / "gateway.yaml"), state=str(tmp_path / "s"))
    assert "not UTF-8 in t.csv:3:1" in run_check(update).errors[0]

    gateway.start()
    rig.send([1], "OLD")
    rig.wait_for("archive", expected([1], "OLD"))
    gateway.await_log("not UTF-8 in t.csv:3:1")
    gateway.await_log("the lookup table t.csv is unusable")
    (files,) = (item for item in gateway.status()["components"] if item["name"] == "files")
    assert "lookup t.csv is stopped" in files["reason"]
    assert "save" in files["reason"]
    until(lambda: b"gw:service files" in gateway.get("/v1/alarms").body, "the alarm")
    waiting = rig.listed("waiting", 3)
    assert "t.csv is unusable" in command(gateway, "preview", waiting["ward"]["id"], code=1)
    assert not count_delivered_files(tmp_path / "out")

    drop(table.parent, table.name, "old,new\nOLD,NEW\nS,Süd\n".encode())
    rig.wait_for("out", expected([1], "NEW"))
    assert "is stopped" not in str(gateway.status()["health"])
    until(lambda: b"service files" not in gateway.get("/v1/alarms").body, "the end of the alarm")
