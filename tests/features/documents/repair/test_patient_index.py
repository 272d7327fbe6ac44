"""The search finds all documents of a patient, and none of another."""

import asyncio
import json
import random
import sqlite3
from contextlib import closing
from urllib.parse import urlencode

import msgspec
import pytest

from drivers.hl7.documents import KIND
from gateway.core.documents.document import Document
from gateway.features.documents.records import StoredDocument
from gateway.features.documents.repair import patient_index, patient_search, requests
from gateway.features.documents.repair.patient_index import FILE_NAME, PatientIndex
from tests.features.documents.repair.messages import hl7
from tests.simulation.gateway.machine import Machine
from tests.support.declared_limits import reaches
from tests.support.seeds import seeds
from tests.support.virtual_time import run

pytestmark = pytest.mark.slow


class Archive:
    """An index over a list of records, whose numbers start at 1."""

    def __init__(self, folder):
        self.folder, self.records, self.count, self.reads = folder, [], 0, 0
        self.open()

    def open(self):
        self.index = PatientIndex(
            self.folder, lambda after: (row for row in self.records if row.position > after), self.subjects
        )

    def subjects(self, stored):
        self.reads += 1
        return KIND.subjects(stored.document.data)

    def add(self, kind, *segments):
        self.count += 1
        document = Document.of("hl7v2", hl7(kind, "C", *segments))
        self.records.append(StoredDocument(position=(1, self.count), document=document))
        return self.count

    def copy(self, stored):
        self.count += 1
        self.records.append(msgspec.structs.replace(stored, position=(1, self.count), origin=stored.id))

    def expire(self, last):
        self.records = [row for row in self.records if row.position > (1, last)]
        self.index.prune(((0, 0, 1, last),))

    def find(self, text):
        while (hits := self.index.search(text, upto=(1, self.count))) is None:
            pass
        return {number for _, number in hits.ids}

    def close(self):
        self.index.close()


@pytest.fixture
def archive(tmp_path):
    with closing(Archive(tmp_path)) as archive:
        yield archive


@pytest.mark.parametrize(
    "text",
    [
        "a-4711",
        "123 45",
        "müller",
        "MULLER",
        "Mueller",
        "ann Müller",
        "O'Neil, Ann",
        "oneil",
        "mül*",
        "ann A-4711",
    ],
)
def test_any_name_or_number_finds_all_documents_of_the_patient(archive, text):
    archive.add("ADT^A01", "PID|||A-4711^^^HOSP~123 45^^^STATE^SS||MÜLLER-O'NEIL^ANN")
    archive.add("ORM^O01", "PID|||A-4711", "ORC|NW|P1|F1")
    archive.add("ADT^A01", "PID|||A-47110||MILLS^ANN")
    assert archive.find(text) == {1, 2}
    assert archive.find("p1") == archive.find("F1") == {2}
    assert not any(map(archive.find, ("*", "%", ",", "'", "mül", "müller bob")))


@pytest.mark.parametrize(
    "text", ["Müller", "sorensen", "soerensen", "lukasz", "815", "000815^^^HOSP", "000815 (hosp)"]
)
def test_a_patient_is_found_as_people_type_or_paste(archive, text):
    archive.add("ADT^A01", "PID|||000815^^^HOSP||MUELLER-SØRENSEN^ŁUKASZ")
    archive.add("ADT^A01", "PID|||000815^^^ER||SMITH^BOB")
    assert archive.find(text) == ({1, 2} if text == "815" else {1})


def test_a_shared_secondary_number_does_not_join_patients(archive):
    archive.add("ADT^A01", "PID|||1~999^^^STATE^SS||TWIN^ANN")
    archive.add("ADT^A01", "PID|||2~999^^^STATE^SS||TWIN^BOB")
    assert (archive.find("ann"), archive.find("999")) == ({1}, {1, 2})


def test_a_move_takes_along_only_its_visit(archive):
    for visit in ("V1", "V2"):
        archive.add("ADT^A01", "PID|||1||ANN", "PV1" + "|" * 19 + visit)
    archive.add("ADT^A45", "PID|||2||BOB", "MRG|1||||V1", "PV1" + "|" * 19 + "V1")
    archive.add("ADT^A31", "PID|||2||BOB")
    assert (archive.find("bob"), archive.find("ann")) == ({1, 3, 4}, {1, 2, 3})


@seeds(3, of=10)
def test_search_agrees_with_a_model_of_colliding_numbers_merges_and_retention(archive, seed):
    chance = random.Random(seed)
    numbers = [f"{value}^^^{authority}" for value in range(1, 5) for authority in ("HOSP", "ER", "LAB")]
    person = {number: number for number in numbers}
    about = {}

    def stored_of(number):
        return {row.id[1] for row in archive.records if person[about[row.id[1]]] == person[number]}

    for _ in range(60):
        number, old = chance.sample(numbers, 2)
        name = f"N{numbers.index(number)}"
        action = chance.choice(["merge", "copy", "expire", "restart", *["none"] * 6])
        if action == "merge":
            about[archive.add("ADT^A40", f"PID|||{number}", f"MRG|{old}")] = number
            person = {key: person[number] if value == person[old] else value for key, value in person.items()}
        elif action == "copy" and archive.records:
            archive.copy(chance.choice(archive.records))
        elif action == "expire":
            archive.expire(chance.randint(0, archive.count))
            person = {key: value if stored_of(key) else key for key, value in person.items()}
        elif action == "restart":
            archive.close()
            archive.open()
        about[archive.add("ORU^R01", f"PID|||{number}||{name}")] = number
        assert archive.find(name) == stored_of(number)
    assert archive.reads == len(about)


def test_nothing_remains_of_deleted_documents(archive, tmp_path):
    archive.add("ADT^A40", "PID|||886420133||Quimbleford", "MRG|886420134")
    archive.add("ORM^O01", "PID|||886420133", "ORC|NW|886420135")
    assert archive.find("886420134") == {1, 2}
    archive.expire(2)
    archive.close()
    data = b"".join(file.read_bytes() for file in tmp_path.iterdir()).lower()
    assert b"88642013" not in data
    assert b"quimbleford" not in data


def test_a_damaged_index_is_rebuilt_in_batches(archive, tmp_path):
    (tmp_path / FILE_NAME).write_bytes(b"damaged" * 1000)
    for number in range(1001):
        archive.add("ADT^A31", f"PID|||{number % 1000}")
    assert archive.index.search("0", upto=(1, 1001)) is None
    assert archive.find("0") == {1, 1001}


@reaches("gateway.features.documents.repair.patient_search.PATIENTS_MAX")
def test_too_many_patients_are_an_error(archive, monkeypatch):
    monkeypatch.setattr(patient_search, "PATIENTS_MAX", 2)
    for number in range(3):
        archive.add("ADT^A31", f"PID|||{number}||SMITH")
    with pytest.raises(ValueError, match="found more than 2 patients"):
        archive.find("smith")
    assert archive.find("smith 1") == {2}


def test_a_search_reports_its_progress_until_the_index_is_complete(tmp_path, monkeypatch):
    async def main():
        machine = Machine(1, tmp_path)
        documents = {
            "readers": ["anna"],
            "sources": {"ward": {"driver": "hl7", "listen": "127.0.0.1:2575"}},
            "destinations": {"lab": {"driver": "hl7", "host": "127.0.0.1:2576"}},
            "routes": [{"to": "lab"}],
        }
        machine.configure(json.dumps({"version": 1, "gateway": {"name": "gw"}, "documents": documents}))
        await machine.start()
        try:
            await asyncio.sleep(1)
            reader, writer = await asyncio.open_connection("127.0.0.1", 2575)
            with closing(writer):
                for number in range(5):
                    writer.write(b"\x0b" + hl7("ADT^A01", f"C{number}", "PID|||1||MILLER") + b"\x1c\r")
                    await reader.readuntil(b"\x1c\r")
            path = "/v1/documents/find?" + urlencode({"by": "anna", "json": '{"text": "miller"}'})
            return [(await machine.request("POST", path)).json() for _ in range(3)]
        finally:
            await machine.stop()

    monkeypatch.setattr(patient_index, "_BATCH_RECORDS", 2)
    monkeypatch.setattr(requests, "BATCHES_PER_REQUEST", 1)
    responses = run(main())
    assert [found.get("indexing") for found in responses] == [2, 4, None], responses
    assert [len(found["documents"]) for found in responses] == [0, 0, 5]


def add_undeclared(archive, codec):
    data = "MSH|^~\\&|HIS|HOSP|||20260101||ADT^A01|C|P|2.5\rPID|||7||GARCÍA-MÜLLER^ANN\r".encode(codec)
    archive.count += 1
    archive.records.append(StoredDocument(position=(1, archive.count), document=Document.of("hl7v2", data)))


@pytest.mark.parametrize("codec", ["utf-8", "latin-1"])
def test_accented_names_are_found_without_a_character_set(archive, codec):
    add_undeclared(archive, codec)
    assert archive.find("garcia") == archive.find("müller") == {1}


def test_a_name_that_cannot_be_decoded_is_indexed_only_once(archive):
    archive.add("ADT^A01", "PID|||7||GARC\ufffdA")
    for _ in range(2):
        assert (archive.find("7"), archive.reads) == ({1}, 1)
        archive.close()
        archive.open()


@pytest.mark.parametrize(
    "earlier", ["DROP TABLE decoded", "UPDATE decoded SET number = 0"], ids=["upgrade", "after a rollback"]
)
def test_names_that_an_earlier_release_did_not_decode_are_indexed_again(archive, earlier):
    archive.add("ADT^A01", "PID|||7||GARC\ufffdA")
    archive.add("ADT^A01", "PID|||8||MILLS")
    assert archive.find("garcia") == set()
    archive.close()
    with closing(sqlite3.connect(archive.folder / FILE_NAME)) as database:
        database.executescript(earlier)
    add_undeclared(archive, "utf-8")
    archive.records[0] = msgspec.structs.replace(archive.records.pop(), position=(1, 1))
    archive.open()
    assert (archive.find("garcia"), archive.find("mills"), archive.reads) == ({1}, {2}, 3)


def test_a_placeholder_does_not_lead_to_another_patient(archive):
    shared = "0000000000^^^STATE^NI"
    for numbers in (f"{shared}~4711^^^H^MR", f"{shared}~5020^^^H^MR", shared):
        archive.add("ADT^A08", f"PID|||{numbers}")
    assert (archive.find("4711"), archive.find("5020")) == ({1, 3}, {2, 3})
    archive.add("ADT^A40", f"PID|||{shared}~5020^^^H^MR", f"MRG|{shared}~4711^^^H^MR")
    assert archive.find("5020") == {1, 2, 3, 4}
