"""The query index agrees with the reference model on archives whose objects disagree about their study."""

from __future__ import annotations

import random
from contextlib import closing
from itertools import islice

import pytest

from drivers.dicom.index import ObjectIndex
from gateway.core.contracts.document_transport import ArchivedDocument
from tests.drivers.dicom.generated_archive import UNIQUE, archive, expected, is_match, patient_of, queries
from tests.support.seeds import seeds


@pytest.fixture
def index_of(tmp_path):
    with closing(ObjectIndex(tmp_path / "index")) as index:

        def fill(objects):
            index.add([ArchivedDocument(id=f"1/{n}", fields=fields) for n, fields in enumerate(objects)])
            return index.queries

        yield fill


@seeds(4, of=200)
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


@seeds(4, of=200)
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
        counts = {**entry, **index.patient_counts(*patient), "NumberOfImageRelatedInstances": "1"}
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
