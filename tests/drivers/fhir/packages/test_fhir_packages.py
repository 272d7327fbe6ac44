"""Profile packages in the forms that users have, and unsafe archives."""

from __future__ import annotations

import gzip
import io
import json
import os
import shutil
import tarfile
import time
import zipfile
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from drivers.fhir.definitions.value_sets import ValueSets
from drivers.fhir.packages import files
from drivers.fhir.packages.errors import UnreadablePackageError
from drivers.fhir.packages.reading import load_definitions, read_package
from tests.drivers.fhir.unpacked import unpack
from tests.support.declared_limits import reaches
from tests.support.outside_data import SHARED, require_data
from tests.support.timeouts import scaled_timeout

US_CORE = SHARED / "medical/fhir/packages/hl7.fhir.us.core-3.1.0.tgz"
PROFILE = {
    "resourceType": "StructureDefinition",
    "url": "http://x.org/p",
    "name": "P",
    "kind": "resource",
    "abstract": False,
    "type": "Patient",
    "baseDefinition": "http://hl7.org/fhir/StructureDefinition/Patient",
    "derivation": "constraint",
    "differential": {"element": [{"path": "Patient"}, {"path": "Patient.birthDate", "min": 1}]},
}
MANIFEST = {"name": "x.test", "version": "1.0.0", "fhirVersions": ["4.0.1"]}


def archive(path: Path, members: dict[str, Any]) -> Path:
    with tarfile.open(path, "w:gz") as writer:
        for name, content in members.items():
            data = content if isinstance(content, bytes) else json.dumps(content).encode()
            member = tarfile.TarInfo(name)
            member.size = len(data)
            writer.addfile(member, io.BytesIO(data))
    return path


@pytest.mark.integration
def test_us_core_is_the_same_in_every_form(tmp_path: Path) -> None:
    require_data(US_CORE)
    package = read_package(US_CORE)
    assert (package.name, package.version, len(package.definitions)) == ("hl7.fhir.us.core", "3.1.0", 65)
    unpack(US_CORE, tmp_path / "folder")
    with zipfile.ZipFile(tmp_path / "us.zip", "w") as writer:
        for file in sorted((tmp_path / "folder").rglob("*.json")):
            writer.write(file, file.relative_to(tmp_path / "folder"))
    everything = sorted(package.definitions, key=lambda definition: definition["url"])
    for path in (tmp_path / "folder", tmp_path / "folder" / "package", tmp_path / "us.zip"):
        assert sorted(read_package(path).definitions, key=lambda definition: definition["url"]) == everything
    loaded = load_definitions([US_CORE])
    assert loaded.problems == []
    patient = loaded.definitions.type("http://hl7.org/fhir/us/core/StructureDefinition/us-core-patient")
    assert patient is not None
    assert patient.root.children["name"].min == 1
    codes = ValueSets(loaded.definitions)
    sexes = codes.find("http://hl7.org/fhir/us/core/ValueSet/birthsex")
    assert sexes is not None
    assert sexes.every_code == {"F", "M", "UNK"}


def test_a_profile_alone_is_enough(tmp_path: Path) -> None:
    (tmp_path / "profile.json").write_bytes(b"\xef\xbb\xbf" + json.dumps(PROFILE).encode())
    bundle = {"resourceType": "Bundle", "type": "collection", "entry": [{"resource": PROFILE}]}
    (tmp_path / "bundle.json").write_text(json.dumps(bundle, indent=2))
    (tmp_path / "profile.xml").write_text(
        '<StructureDefinition xmlns="http://hl7.org/fhir"><url value="http://x.org/p"/><name value="P"/>'
        '<kind value="resource"/><abstract value="false"/><type value="Patient"/><baseDefinition '
        'value="http://hl7.org/fhir/StructureDefinition/Patient"/><derivation value="constraint"/>'
        '<differential><element><path value="Patient.birthDate"/><min value="1"/></element></differential>'
        "</StructureDefinition>"
    )
    for name in ("profile.json", "bundle.json", "profile.xml"):
        loaded = load_definitions([tmp_path / name])
        profile = loaded.definitions.type("http://x.org/p")
        assert loaded.problems == []
        assert profile is not None
        assert (profile.root.children["birthDate"].min, profile.root.children["gender"].min) == (1, 0)


def test_profile_project_is_read_recursively(tmp_path: Path) -> None:
    """Profile authoring tools keep resources in subfolders, next to other files."""
    project = tmp_path / "project"
    for name, content in {
        "fsh-generated/resources/p.json": json.dumps(PROFILE),
        "input/examples/a.json": json.dumps({**PROFILE, "url": "http://x.org/example"}),
        ".vscode/settings.json": "{ // broken",
        "tools/settings.json": '{ // broken: "http://hl7.org/fhir"',
        "tools/package.json": json.dumps({**MANIFEST, "fhirVersions": ["5.0.0"]}),
        "package.json": json.dumps(MANIFEST),
        "README.md": "",
    }.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        (project / name).write_text(content)
    shutil.make_archive(str(tmp_path / "project"), "zip", project)
    for path in (project, tmp_path / "project.zip"):
        assert [definition["url"] for definition in read_package(path).definitions] == ["http://x.org/p"]
    (project / "broken.json").write_text('{"resourceType":')
    with pytest.raises(UnreadablePackageError, match=r"broken.json, line 1: found invalid JSON"):
        read_package(project)


def test_missing_parts_are_reported_and_the_rest_is_used(tmp_path: Path) -> None:
    orphan = {**PROFILE, "url": "http://x.org/orphan", "baseDefinition": "http://y.org/base"}
    package = archive(
        tmp_path / "x.tgz",
        {
            "package/package.json": {
                **MANIFEST,
                "dependencies": {"hl7.fhir.r4.core": "4.0.1", "y.base": "2.x"},
            },
            "package/a.json": PROFILE,
            "package/b.json": orphan,
            "package/d.json": {**PROFILE, "url": "http://x.org/broken", "snapshot": {"element": [{}]}},
            "package/.index.json": b"{ broken",
            "package/example/c.json": b"{ broken",
        },
    )
    loaded = load_definitions([package])
    assert loaded.problems == [
        "x.test depends on the package y.base 2.x: add it too",
        "http://x.org/orphan: no package contains the definition http://y.org/base",
        (
            "http://x.org/broken is not a usable definition: StructureDefinition.snapshot.element[0]: "
            "found an empty object, expected the element to be omitted if it has no value"
        ),
    ]
    assert loaded.definitions.type("http://x.org/p") is not None
    assert loaded.definitions.type("http://x.org/orphan") is None


@pytest.mark.parametrize(
    ("element", "expected"),
    [
        (
            {"path": "Patient.name", "min": "1"},
            "differential.element[0].min: found '1', expected a non-negative integer",
        ),
        (
            {"path": "Patient.name", "type": [{"code": 5}]},
            "element[0].type[0].code: found 5, expected a URI",
        ),
        (
            {"path": "Patient.name", "constraint": {"key": "x"}},
            "constraint: found an object, expected a list",
        ),
    ],
)
def test_definition_with_wrong_value_types_is_not_used(
    tmp_path: Path, element: dict[str, Any], expected: str
) -> None:
    """Otherwise the error would only appear with the first resource."""
    (tmp_path / "a.json").write_text(json.dumps({**PROFILE, "differential": {"element": [element]}}))
    loaded = load_definitions([tmp_path])
    assert loaded.definitions.type("http://x.org/p") is None
    (problem,) = loaded.problems
    assert problem.startswith("http://x.org/p is not a usable definition: StructureDefinition.")
    assert expected in problem


@reaches("drivers.fhir.packages.files.UNPACKED_MAX")
@reaches("drivers.fhir.packages.files.FILES_MAX")
@pytest.mark.parametrize(
    ("members", "reason"),
    [
        ({"package/a.json": b'{"a":\n }'}, "package/a.json, line 2: found invalid JSON"),
        ({"../a.json": PROFILE}, "the file '../a.json' has a path outside the package"),
        ({"package/../../a.json": PROFILE}, "the file 'package/../../a.json' has a path outside"),
        ({"/etc/a.json": PROFILE}, "the file '/etc/a.json' has a path outside the package"),
        ({"C:\\a.json": PROFILE}, "the file 'C:\\\\a.json' has a path outside the package"),
        ({"package/package.json": {**MANIFEST, "fhirVersions": ["5.0.0"]}},
         "found a package for FHIR 5.0.0, expected 4.0 (R4)"),
        ({"package/package.json": MANIFEST}, "no profiles, value sets, code systems or Questionnaires"),
        ({"a" * 2_000_000: b""}, "the archive has a file name of 20"),
        ({f"package/{number}.txt": b"" for number in range(30)}, "the package has more than 20 files"),
        ({"package/a.json": b" " * 3_000_000}, "the unpacked package is larger than 1000000 bytes"),
    ],
)  # fmt: skip
def test_invalid_archives_are_rejected(
    members: dict[str, Any], reason: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if "unpacked package" in reason:
        monkeypatch.setattr(files, "UNPACKED_MAX", 1_000_000)
    monkeypatch.setattr(files, "FILES_MAX", 20)
    package = archive(tmp_path / "x.tgz", members)
    with pytest.raises(UnreadablePackageError) as caught:
        read_package(package)
    assert str(caught.value).startswith(f"{package}: {reason}")


def test_decompression_bomb_is_rejected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The package unpacks to a thousand times its file size."""
    monkeypatch.setattr(files, "UNPACKED_MAX", 50_000_000)
    path = tmp_path / "bomb.tgz"
    member = tarfile.TarInfo("package/a.txt")
    member.size = 128 * 1024**2
    zeros = bytes(16 * 1024**2)
    with gzip.open(path, "wb", compresslevel=1) as file:
        file.write(member.tobuf())
        for _ in range(member.size // len(zeros)):
            file.write(zeros)
    started = time.thread_time()
    with pytest.raises(
        UnreadablePackageError, match=f"the unpacked package is larger than {files.UNPACKED_MAX} bytes"
    ):
        read_package(path)
    assert time.thread_time() - started < scaled_timeout(2)


def test_links_and_corrupt_archives_are_rejected(tmp_path: Path) -> None:
    link = tarfile.TarInfo("package/a.json")
    link.type, link.linkname = tarfile.SYMTYPE, "/etc/passwd"
    with tarfile.open(tmp_path / "link.tgz", "w:gz") as writer:
        writer.addfile(link)
    complete = archive(tmp_path / "whole.tgz", {"package/a.json": os.urandom(10_000)}).read_bytes()
    (tmp_path / "cut.tgz").write_bytes(complete[: len(complete) // 2])
    (tmp_path / "text.tgz").write_text("hello")
    for name, reason in {
        "link.tgz": "found the link 'package/a.json', expected only regular files",
        "cut.tgz": "corrupt archive",
        "text.tgz": "found an unknown file format, expected a .tgz",
        "missing.tgz": "cannot read the file: No such file or directory",
    }.items():
        with pytest.raises(UnreadablePackageError, match=reason):
            read_package(tmp_path / name)


@given(st.binary(max_size=200), st.integers(0, 400), st.sampled_from(["tgz", "zip", "json"]))
def test_any_file_is_loaded_or_rejected(tmp_path_factory: Any, data: bytes, place: int, kind: str) -> None:
    folder = tmp_path_factory.mktemp("any")
    path = folder / "any"
    if kind == "tgz":
        archive(path, {"package/a.json": PROFILE})
    elif kind == "zip":
        with zipfile.ZipFile(path, "w") as writer:
            writer.writestr("package/a.json", json.dumps(PROFILE))
    else:
        path.write_text(json.dumps(PROFILE))
    before = path.read_bytes()
    path.write_bytes(before[:place] + data + before[place + len(data) :])
    try:
        load_definitions([path])
    except UnreadablePackageError:
        pass
    shutil.rmtree(folder)


def test_incomplete_definition_is_named(tmp_path: Path) -> None:
    guide = {"resourceType": "ImplementationGuide", "url": "urn:a", "global": [{"type": "Patient"}]}
    with pytest.raises(UnreadablePackageError, match=r"urn:a is not a usable definition: .*profile"):
        read_package(archive(tmp_path / "a.tgz", {"package/package.json": MANIFEST, "package/a.json": guide}))
