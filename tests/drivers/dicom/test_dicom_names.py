"""Character sets, and queries by name and by modality."""

from __future__ import annotations

import contextlib
from pathlib import Path
from types import SimpleNamespace

import pydicom.data
import pytest
from pydicom import charset
from pydicom.filereader import dcmread

from drivers.dicom.child.chinese import handle_gb2312_escapes
from drivers.dicom.index import ObjectIndex
from drivers.dicom.index_updater import redecode
from drivers.dicom.wire.character_sets import initial_codec
from drivers.dicom.wire.dataset import DataSet, read
from drivers.dicom.wire.names import is_name_match
from gateway.core.contracts.document_transport import ArchivedDocument
from tests.drivers.dicom.unusual_objects import IMPLICIT_CODE, image_with, sequence

FILES = sorted(Path(pydicom.data.__file__).with_name("charset_files").glob("*.dcm"))
NAME = 0x0010_0010
CHINESE = b"Zhang=\x1b$)A\xd5\xc5^\x1b$)A\xd0\xa1\xb6\xab"


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.name)
def test_patient_names_match_pydicom(path):
    name = "".join(read(path.read_bytes()).values(NAME, "PN"))
    assert name.rstrip("=") == str(dcmread(path).get("PatientName", ""))


@pytest.mark.parametrize(
    ("sets", "data", "expected"),
    [
        ("\\ISO 2022 IR 58", CHINESE, ("Zhang=张^小东",)),
        ("\\ISO 2022 IR 149", "홍^길동".encode("euc_kr"), ("홍^길동",)),  # without escape sequences
        ("ISO 2022 IR 100\\ISO 2022 IR 144", b"\xdc\x1b-L\xb6^\xdc", ("ÜЖ^Ü",)),
        ("ISO 2022 IR 100\\ISO 2022 IR 144", b"\xdc", ("Ü",)),
        ("\\ISO 2022 IR 166", b"\x1b-T\xa1", ("ก",)),
        ("\\ISO 2022 IR 87", b"\x1b$B$\\$^\x1b(B\\A", ("ぼま", "A")),  # delimiters inside characters
        ("\\ISO 2022 IR 87\\ISO 2022 IR 159", b"\x1b$(D0!\x1b(B", ("丂",)),
        ("ISO 2022 IR 13\\ISO 2022 IR 87", b"\xd4\x1b$B;3\x1b(J\xcf", ("ﾔ山ﾏ",)),
        ("ISO 2022 IR 100", b"A\x1b-Z\xdc", ("A\ufffd\ufffd",)),
    ],
)
def test_code_extensions(sets, data, expected):
    assert DataSet({NAME: ("PN", data)}, initial_codec(sets)).values(NAME) == expected


def test_queries_and_responses_in_gb2312(monkeypatch):
    monkeypatch.setattr(charset, "handled_encodings", charset.handled_encodings)  # restored afterwards
    handle_gb2312_escapes()
    encodings = charset.convert_encodings(["", "ISO 2022 IR 58"])
    assert charset.decode_bytes(CHINESE, encodings, {ord("^")}) == "Zhang=张^小东"
    assert charset.encode_string("张", encodings) == b"\x1b$)A\xd5\xc5"


@pytest.fixture
def index(tmp_path):
    objects = [
        ("1", "PRÜFUNG^Groß", "CT"),
        ("1", "PRÜFUNG^Groß", "SR"),
        ("2", "Тест^Четыре^^", "MR"),
        ("3", "Yamada^Tarou=山田^太郎", "US"),
        ("4", "ΟΔΥΣΣΕΑΣ^[A]", ""),
    ]
    documents = [
        ArchivedDocument(
            id=f"1/{n}",
            fields={
                "SOPInstanceUID": f"9.{n}",
                "StudyInstanceUID": uid,
                "PatientName": name,
                "Modality": kind,
            },
        )
        for n, (uid, name, kind) in enumerate(objects)
    ]
    with contextlib.closing(ObjectIndex(tmp_path / "index")) as index:
        index.add(documents)
        yield index


def studies(index, **keys):
    return "".join(study["StudyInstanceUID"] for study in index.queries.find("STUDY", keys))


def instances(index, **keys):
    return [entry["SOPInstanceUID"] for entry in index.queries.find("IMAGE", keys)]


def test_names_match_in_any_script(index):
    expected = {
        "PRÜFUNG^Groß": "1", "prü*": "1", "PRU\u0308FUNG^GRO?": "1", "PRUFUNG*": "", "тест^ЧЕТЫРЕ": "2",
        "Тест": "", "山田^太郎": "3", "=山田*": "3", "yamada^tarou": "3", "Yamada^Tarou=山田^太郎": "3",
        "Other=山田^太郎": "", "ΟΔΥΣ*": "4", "οδυσσεας^[a]": "4",
    }  # fmt: skip
    assert {name: studies(index, PatientName=name) for name in expected} == expected


def test_modalities_select_whole_studies(index):
    expected = {"MR": "2", "SR\\US": "13", "?R": "12", "XA": "", "": "1234", "*": "1234"}
    assert {modality: studies(index, ModalitiesInStudy=modality) for modality in expected} == expected
    (study,) = index.queries.find("STUDY", {"ModalitiesInStudy": "SR"})
    assert (study["NumberOfStudyRelatedInstances"], study["ModalitiesInStudy"]) == ("2", "CT\\SR")


@pytest.mark.parametrize(("one", "other"), [("WEISS", "Weiß"), ("\u0131ş\u0131k", "IŞIK"), ("ipek", "İPEK")])
def test_special_case_mappings(one, other):
    assert is_name_match(f"{one}*", f"{other}^A")
    assert is_name_match(other, one)
    assert not is_name_match(f"{one}x", other)


def test_totals_include_objects_that_do_not_match(index):
    for level in ("STUDY", "IMAGE"):
        (entry,) = index.queries.find(level, {"Modality": "SR"})
        assert (entry["NumberOfStudyRelatedInstances"], entry["ModalitiesInStudy"]) == ("2", "CT\\SR")


def test_an_index_of_an_older_release_is_rebuilt_once(index):
    data = next(path for path in FILES if path.name == "chrI2.dcm").read_bytes()
    archive = SimpleNamespace(content=lambda _id, by: iter([data]))
    fields = {"SOPInstanceUID": dcmread(next(p for p in FILES if p.name == "chrI2.dcm")).SOPInstanceUID}
    garbled = ArchivedDocument(id="1/9", fields={**fields, "PatientName": "Hong^Gildong=\ufffd"})
    index.add([garbled])
    index.upgrade()
    assert index.last() == ""
    assert len(instances(index, PatientName="Hong*")) == 1
    index.add([redecode(archive, garbled)])
    index.upgrade()
    assert index.last() == "1/9"
    assert instances(index, PatientName="홍*") == instances(index, PatientName="Hong*") != []


def test_attributes_that_an_older_release_missed_are_indexed(index):
    data = image_with(sequence(b"UN", IMPLICIT_CODE), SOPInstanceUID="1.2")
    archive = SimpleNamespace(content=lambda _id, by: iter([data]))
    index.add([redecode(archive, ArchivedDocument(id="1/9", fields={"SOPInstanceUID": "1.2"}))])
    assert instances(index, PatientID="VIP7") == ["1.2"]
