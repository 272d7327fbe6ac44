"""Every entry of the state directory has a format, and one with a newer version is left alone."""

import importlib
import re
from pathlib import Path

import pytest

from gateway.core.formats import FORMATS, GATEWAY, NO_PART, STATE_FORMATS, Versions
from gateway.disk import state_directory as names
from gateway.disk import written_formats
from gateway.disk.atomic_file import AtomicFile, replace_file
from gateway.disk.database import open_database
from gateway.disk.filesystem import RealFileSystem
from gateway.disk.format_marks import NewerFormatError, mark_of, marked_version
from gateway.runtime.service_list import service_kinds
from gateway.runtime.state_formats import open_formats
from tests.runtime.history_plant import A, B, device, play

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[2]
ENTRIES = [entry for item in STATE_FORMATS.values() for entry in item.entries]
WITHOUT_CONTENT = {names.LOCK, names.CONTROL, names.CONSOLE, names.AUDIT_RESERVE, names.RESET_REQUEST}
OF_DRIVERS = {"opcua", "dicom", "dicomweb", "fhir", names.FIRMWARE_UPDATES}  # these have the format `drivers`
TAGS = {
    "a": A | {"write": {}, "alarm": {"high": 1}},
    "total": {"expr": "prev + a * dt", "start": 0},
    "peak": {"expr": "max(a)", "every": "month"},
}


def test_every_entry_that_the_source_names_has_a_format():
    used = {}
    for path in (*ROOT.glob("gateway/**/*.py"), *ROOT.glob("drivers/**/*.py")):
        module = ".".join(path.relative_to(ROOT).with_suffix("").parts)
        for literal, constant in re.findall(
            r'\b_?state(?:_dir)? / (?:"(.+?)"|([A-Z_]+)\b)', path.read_text()
        ):
            name = literal or getattr(importlib.import_module(module), constant, None)
            if name := name or getattr(names, constant, None):  # imported inside a function
                used[Path(name).parts[0]] = module
    declared = {entry.rstrip("/") for entry in ENTRIES} | WITHOUT_CONTENT | OF_DRIVERS
    assert len(used) > 40
    assert not {name: module for name, module in used.items() if name not in declared}


def test_every_entry_that_a_gateway_writes_has_a_format(tmp_path):
    async def story(plant):
        await plant.use(plc=device(**TAGS))
        await plant.request("PUT", "/v1/interventions/plc/a?do=inhibit")
        await plant.use(other=device(**TAGS))
        written = {path.name + "/" * path.is_dir() for path in plant.state.iterdir()}
        assert {"interventions", "counters", "spans", "alarms"} <= written
        assert not written - {*ENTRIES, *WITHOUT_CONTENT}

    play(tmp_path, story)


def test_formats_name_existing_services():
    parts = {GATEWAY, NO_PART, *(kind.name for kind in service_kinds())}
    assert {item.stops for item in STATE_FORMATS.values()} <= parts


@pytest.mark.parametrize("mark", ["2\n", "damaged"])
def test_a_newer_entry_is_neither_read_nor_written(tmp_path, mark):
    disk = RealFileSystem()
    for entry in ENTRIES:
        path = tmp_path / (f"{entry}inner/file" if entry.endswith("/") else entry)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"newer")
        mark_of(tmp_path, entry).write_text(mark)
        with pytest.raises(NewerFormatError, match="expected at most 1"):
            AtomicFile(disk, path).read()
        with pytest.raises(NewerFormatError):
            replace_file(disk, path, b"")
        with pytest.raises(NewerFormatError):
            open_database(path, "")
        assert path.read_bytes() == b"newer"


@pytest.mark.parametrize("name", sorted(OF_DRIVERS))
def test_a_newer_directory_of_a_driver_prevents_the_start(tmp_path, name):
    (tmp_path / name).mkdir()
    mark_of(tmp_path, f"{name}/").write_text("2")
    with pytest.raises(NewerFormatError, match=f"{name}: found format version 2"):
        open_formats(RealFileSystem(), tmp_path, tmp_path / "journal")


def test_a_version_field_counts_too(tmp_path):
    file = AtomicFile(RealFileSystem(), tmp_path / names.OWNERLESS)
    file.write(b'{"version":2}')
    with pytest.raises(NewerFormatError, match="found format version 2"):
        file.write(b'{"version":1}')


@pytest.mark.parametrize(
    "entry",
    ["alarms", "interventions", "ownerless", "outline", "users.json", "journal/history-tags", "counters"],
)
def test_only_the_part_concerned_stops(tmp_path, entry):
    async def story(plant):
        await plant.use(plc=device(**TAGS))
        await plant.stop()
        (plant.state / entry).write_bytes(b"newer")
        mark_of(plant.state, entry).write_text("2")
        message = f"{entry}: found format version 2, expected at most 1"
        if entry == "counters":
            with pytest.raises(NewerFormatError, match=message):
                await plant.start()
        else:
            await plant.use(other=device(b=B, **TAGS))
            assert await plant.values("other/b")
            assert bool(plant.gateway._core.overrides.rejection_reason("other/a")) == (
                entry == "interventions"
            )
            await plant.request("PUT", "/v1/interventions/other/a?do=inhibit")
            assert message.encode() in (await plant.request("GET", "/v1/status")).body
            await plant.stop()
        assert (plant.state / entry).read_bytes() == b"newer"

    play(tmp_path, story)


@pytest.mark.parametrize(("limits", "version"), [("log=2,store=2,members=1", 1), ("windows=1", 1), ("", 2)])
def test_a_later_version_is_marked_only_after_probation(tmp_path, monkeypatch, limits, version):
    monkeypatch.setattr(written_formats, "FORMATS", {**FORMATS, "windows": Versions(1, 2)})
    monkeypatch.setenv("EDGE_GATEWAY_FORMATS", limits)
    open_formats(RealFileSystem(), tmp_path, tmp_path / "journal")
    assert marked_version(tmp_path, "spans") == version
