"""The query index agrees with the reference model on archives whose objects disagree about their study."""

from __future__ import annotations

import random
from contextlib import closing
from itertools import islice

import pytest

from drivers.dicom.index import ObjectIndex
from drivers.dicom.index_queries import (
    MIXED_STUDY,
    OTHER_PATIENT,
    PARTLY_ISSUED,
    SEVERAL_ISSUERS,
    SEVERAL_PEOPLE,
    patient_key,
)
from gateway.core.contracts.document_transport import ArchivedDocument
from tests.drivers.dicom.generated_archive import UNIQUE, archive, expected, is_match, patient_of, queries
from tests.support.declared_limits import reaches
from tests.support.seeds import seeds


@pytest.fixture
def index_of(tmp_path):
    with closing(ObjectIndex(tmp_path / "index")) as index:

        def fill(objects):
            index.add([ArchivedDocument(id=f"1/{n}", fields=fields) for n, fields in enumerate(objects)])
            return index.queries

        yield fill


@seeds(2, of=200)
def test_queries_agree_with_the_model(index_of, seed):
    chance = random.Random(seed)
    objects = archive(chance, has_mixed_patients=True)
    chance.shuffle(objects)
    index = index_of(objects)
    for level, keys in islice(queries(chance, objects), 40):
        entries = list(index.find(level, keys))
        uids = [entry[UNIQUE[level]] for entry in entries]
        assert set(uids) == expected(level, keys, objects), (level, keys)
        assert level == "PATIENT" or len(uids) == len(set(uids))
        for entry in entries:
            assert all(any(is_match(name, keys[name], v) for v in entry[name].split("\\")) for name in keys)


@seeds(2, of=200)
@pytest.mark.parametrize("level", UNIQUE)
def test_a_match_as_a_request_retrieves_what_it_counts_or_withholds_other_patients(index_of, seed, level):
    objects = archive(random.Random(seed), has_mixed_patients=True)
    index, patients = (
        index_of(objects),
        {item["SOPInstanceUID"]: patient_of(item, objects) for item in objects},
    )
    for entry in index.find(level, {}):
        patient = entry["PatientID"], entry["IssuerOfPatientID"]
        if not all(patient):  # an unknown patient selects nobody
            continue
        selection, unique = index.select(level, entry), UNIQUE[level]
        own = {instance for instance in patients if patients[instance] == patient}
        whole = {item["SOPInstanceUID"] for item in objects if item[unique] == entry[unique]}
        whole = own if level == "PATIENT" else whole
        assert {location.instance for location in selection.objects} == whole & own
        assert {location.instance for location in selection.withheld} == whole - own
        counts = {**entry, **index.patient_counts(*patient_key(entry)), "NumberOfImageRelatedInstances": "1"}
        assert counts[f"NumberOf{level.title()}RelatedInstances"] == str(len(whole))


def test_objects_without_a_study_do_not_share_a_patient(index_of):
    index = index_of([{"SOPInstanceUID": "1", "PatientID": "4711"}, {"SOPInstanceUID": "2"}])
    assert [entry["PatientID"] for entry in index.find("IMAGE", {})] == ["4711", ""]
    assert [item.instance for item in index.select("PATIENT", {"PatientID": "4711"}).objects] == ["1"]


def test_a_study_shows_its_first_values_and_a_series_its_own(index_of):
    values = [("", ""), ("CT Head", "North"), ("Perfusion maps", "South")]
    index = index_of(
        {"StudyInstanceUID": "1", "SeriesInstanceUID": f"1.{n}", "SOPInstanceUID": f"1.{n}.1"}
        | {"StudyDescription": description, "InstitutionName": institution}
        for n, (description, institution) in enumerate(values)
    )

    def shown(level):
        return [(entry["StudyDescription"], entry["InstitutionName"]) for entry in index.find(level, {})]

    assert shown("STUDY") == [values[1]]
    assert shown("SERIES") == [("CT Head", ""), *values[1:]]


@seeds(3, of=100)
def test_a_retrieval_counts_every_accepted_object_that_it_cannot_send(tmp_path, seed):
    chance = random.Random(seed)
    objects = archive(chance)
    chance.shuffle(objects)
    log = [*objects, *chance.sample(objects, 8)]  # some are resent
    with closing(ObjectIndex(tmp_path / "index")) as index:
        for number, fields in enumerate(log):
            index.add([ArchivedDocument(id=f"1/{number}", fields=fields)])
            if number in {len(objects) - 1, len(log) - 3}:
                index.remove_before(f"1/{chance.randint(1, number)}")
    with closing(ObjectIndex(tmp_path / "index")) as index:
        for level, unique in UNIQUE.items():
            for key in {item[unique] for item in objects} - {""}:
                accepted = expected("IMAGE", {unique: key}, objects)
                selection = index.queries.select(level, {unique: key})
                sent = {location.instance for location in selection.objects}
                assert sent <= accepted
                assert selection.missing == len(accepted - sent), (level, key)


def identified(number, patient_id, issuer, study=""):
    uids = {"StudyInstanceUID": study or str(number), "SeriesInstanceUID": str(number)}
    return {**uids, "SOPInstanceUID": f"{number}.1", "PatientID": patient_id, "IssuerOfPatientID": issuer}


@reaches("drivers.dicom.missing_objects.OBJECTS_MAX")
def test_an_old_series_stays_incomplete_with_one_record(tmp_path, monkeypatch):
    monkeypatch.setattr("drivers.dicom.missing_objects.OBJECTS_MAX", 4)
    with closing(ObjectIndex(tmp_path / "index")) as index:
        for number in range(12):
            fields = identified(number // 4, "X", "") | {"SOPInstanceUID": f"9.{number}"}
            index.add([ArchivedDocument(id=f"1/{number}", fields=fields)])
            index.remove_before("")
        index.skip("1/12", {"StudyInstanceUID": "3", "SOPInstanceUID": "9.12"})
        missing = [index.queries.select("STUDY", {"StudyInstanceUID": uid}).missing for uid in "01234"]
    assert missing == [1, 1, 3, 1, 0]


@pytest.mark.parametrize(
    ("study", "patient_id", "issuer", "result"),
    [
        ("1", "P", "H1", (1, 0)),
        ("1", "Q", "", OTHER_PATIENT),
        ("2", "X", "H2", OTHER_PATIENT),
        ("4", "P", "H1", (1, 0)),
        ("1\\2", "P", "", (1, 1)),
        ("1\\2", "", "", (2, 0)),
        ("6", "", "", MIXED_STUDY),
        ("6", "Y", "", MIXED_STUDY),
        ("6", "Y", "H2", (1, 1)),
        ("", "X", "", SEVERAL_ISSUERS),
        ("", "X", "H2", (1, 0)),
        ("", "P", "H1", OTHER_PATIENT),
        ("", "UNKNOWN", "H1", (0, 0)),
    ],
)
def test_a_retrieval_never_mixes_patients_or_hides_a_contradiction(
    index_of, study, patient_id, issuer, result
):
    patients = [("P", ""), ("X", "H1"), ("X", "H2"), ("", ""), ("", ""), ("Y", "H1"), ("Y", "H2", "6")]
    index = index_of(identified(number, *patient) for number, patient in enumerate(patients, 1))
    keys = {"StudyInstanceUID": study, "PatientID": patient_id, "IssuerOfPatientID": issuer}
    selection = index.select("STUDY" if study else "PATIENT", keys)
    assert (selection.refusal or (len(selection.objects), len(selection.withheld))) == result


@pytest.mark.parametrize(
    ("issuers", "name", "born", "refusal"),
    [
        (("", ""), "Dupré^Ann", "19990909", SEVERAL_PEOPLE),
        (("", ""), "Dupré^Eve", "19700101", SEVERAL_PEOPLE),
        (("", ""), "Roe^Ann", "", SEVERAL_PEOPLE),
        (("", ""), "DUPRE^ANN^B^DR", "1970.01.01", ""),
        (("", ""), "Dupre, Ann", "", ""),
        (("", ""), "^^", "", ""),
        (("H1", "H1"), "Roe^Ann", "19990909", ""),
        (("H1", ""), "Dupré^Ann", "19700101", PARTLY_ISSUED),
    ],
)
def test_a_patient_id_that_may_mean_two_people_lists_both_and_retrieves_only_by_study(
    index_of, issuers, name, born, refusal
):
    first, second = (issuers[0], "Dupré^Ann", "19700101"), (issuers[1], name, born)
    index = index_of(
        identified(number, "Z", issuer) | {"PatientName": name, "PatientBirthDate": born}
        for number, (issuer, name, born) in enumerate([first, second, first])
    )
    listed = [
        (entry["PatientName"], index.patient_counts(*patient_key(entry))["NumberOfPatientRelatedStudies"])
        for entry in index.find("PATIENT", {"PatientID": "Z"})
    ]
    assert listed == ([("Dupré^Ann", "2"), (name, "1")] if refusal else [("Dupré^Ann", "3")])
    selection = index.select("PATIENT", {"PatientID": "Z"})
    assert (selection.refusal, len(selection.objects)) == (refusal, 0 if refusal else 3)
    assert len(selection.refusal) <= 64  # the length of an ErrorComment
    assert len(index.select("STUDY", {"PatientID": "Z", "StudyInstanceUID": "1"}).objects) == 1


def test_studies_without_a_patient_id_are_different_patients(index_of):
    index = index_of([identified(1, "", ""), identified(2, "", ""), identified(3, "", "", study="2")])
    counts = [index.patient_counts(*patient_key(entry)) for entry in index.find("PATIENT", {})]
    assert [count["NumberOfPatientRelatedInstances"] for count in counts] == ["1", "2"]


@pytest.mark.parametrize(
    ("name", "key", "matching", "others"),
    [
        ("StudyTime", "1015", ["1015", "101500", "101559.9", "10:15:30"], ["", "10", "1016", "101459.9"]),
        ("StudyTime", "101500.0", ["1015", "101500", "101500.05"], ["101500.1", "101501"]),
        ("SeriesTime", "100000-1015", ["10", "1000", "101559"], ["", "0959", "1016"]),
        ("StudyDate", "20260111", ["20260111", "2026.01.11"], ["", "2026.01.12"]),
        ("StudyDate", "2026.01.10-20260112", ["20260110", "2026.01.11"], ["", "2026.01.13", "20260109"]),
        ("InstanceNumber", "7", ["7", "007", "+7"], ["", "70", "-7", "7x"]),
        ("SeriesNumber", "00", ["0"], ["", "x", "1"]),
    ],
)
def test_times_and_numbers_match_by_value(index_of, name, key, matching, others):
    index = index_of(identified(n, "X", "") | {name: value} for n, value in enumerate(matching + others))
    assert [entry[name] for entry in index.find("IMAGE", {name: key})] == matching
