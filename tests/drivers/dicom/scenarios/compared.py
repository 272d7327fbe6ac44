"""The gateway and Orthanc get the same generated archives, queries and retrievals."""

from __future__ import annotations

import random
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from itertools import islice
from pathlib import Path

from pydicom.dataset import Dataset, FileMetaDataset
from pydicom.uid import ExplicitVRLittleEndian
from pynetdicom import build_role, evt

from drivers.dicom.child.describing import value_text
from drivers.dicom.child.waiting import WaitingAE
from drivers.dicom.wire import terms
from tests.drivers.dicom.generated_archive import CT, MR, UNIQUE, Attributes, archive, expected, queries
from tests.drivers.dicom.peers import ARCHIVE, PORT, echo, site, start_orthanc
from tests.system.process import Gateway
from tests.system.waiting import LOOPBACK, until

WORKSTATION = ARCHIVE + 1
ROOTS = {
    "PATIENT": (terms.PATIENT_ROOT_FIND, terms.PATIENT_ROOT_MOVE, terms.PATIENT_ROOT_GET),
    "STUDY": (terms.STUDY_ROOT_FIND, terms.STUDY_ROOT_MOVE, terms.STUDY_ROOT_GET),
}
SHOWN = {
    "STUDY": ("InstitutionName", "ModalitiesInStudy", "SOPClassesInStudy", "NumberOfStudyRelatedInstances"),
    "SERIES": ("SeriesDate", "ProtocolName", "StationName", "NumberOfSeriesRelatedInstances"),
}


def data_set(attributes: Attributes) -> Dataset:
    result = Dataset()
    result.update(dict(attributes))
    return result


class Workstation:
    """Stores, queries and retrieves at one archive at a time."""

    def __init__(self) -> None:
        self._received: list[str] = []
        self._handlers = [(evt.EVT_C_STORE, self._on_store)]
        self.ae = WaitingAE("WS")
        for sop_class in (CT, MR, *ROOTS["PATIENT"], *ROOTS["STUDY"]):
            self.ae.add_requested_context(sop_class, ExplicitVRLittleEndian)
        for sop_class in (CT, MR):
            self.ae.add_supported_context(sop_class)
        self.ae.start_server((LOOPBACK, WORKSTATION), block=False, evt_handlers=self._handlers)

    def _on_store(self, event: evt.Event) -> int:
        self._received.append(event.request.AffectedSOPInstanceUID)
        return 0

    @contextmanager
    def at(self, title: str, port: int, *, gets: bool = False) -> Iterator[None]:
        roles = [build_role(sop_class, scp_role=True) for sop_class in (CT, MR) if gets]
        self._peer = self.ae.associate(
            LOOPBACK, port, ae_title=title, ext_neg=roles, evt_handlers=self._handlers
        )
        yield
        self._peer.release()

    def store(self, attributes: Attributes) -> None:
        image = data_set(attributes)
        image.file_meta = FileMetaDataset()
        image.file_meta.TransferSyntaxUID = ExplicitVRLittleEndian
        assert self._peer.send_c_store(image).Status == 0

    def find(self, level: str, keys: Attributes) -> list[dict[str, str]]:
        keys = {UNIQUE[level]: "", **keys}
        query = data_set({"QueryRetrieveLevel": level, **keys})
        *matches, (last, _) = self._peer.send_c_find(query, ROOTS.get(level, ROOTS["STUDY"])[0])
        assert last.Status == 0, (level, keys, last)
        return [{name: value_text(match.get(name, "")) for name in keys} for _, match in matches]

    def retrieve(self, level: str, keys: Attributes, *, is_move: bool) -> list[str]:
        self._received.clear()
        query, (_, move, get) = (
            data_set({"QueryRetrieveLevel": level, **keys}),
            ROOTS.get(level, ROOTS["STUDY"]),
        )
        responses = (
            self._peer.send_c_move(query, "WS", move) if is_move else self._peer.send_c_get(query, get)
        )
        last, _ = list(responses)[-1]
        assert last.Status == 0, (level, keys, last)
        return sorted(self._received)


def one_archive(folder: Path) -> None:
    compare(folder, seed=0, query_count=25, retrieval_count=2)


def many_archives(folder: Path) -> None:
    for seed in range(1, 4):
        (folder / str(seed)).mkdir()
        compare(folder / str(seed), seed=seed, query_count=100, retrieval_count=6)


def compare(folder: Path, *, seed: int, query_count: int, retrieval_count: int) -> None:
    chance, config = random.Random(seed), site(query={"WS": []}, move_to={"WS": f"{LOOPBACK}:{WORKSTATION}"})
    del config["documents"]["destinations"]
    objects = archive(chance)
    asked = list(islice(queries(chance, objects), query_count))
    asked += [(level, dict.fromkeys(names, "")) for level, names in SHOWN.items()]
    with ExitStack() as stack:
        gateway, workstation = Gateway(folder / "gateway", config), Workstation()
        stack.callback(workstation.ae.shutdown)
        orthanc = stack.enter_context(start_orthanc(folder, ws=["WS", LOOPBACK, WORKSTATION]))
        stack.callback(orthanc.kill)
        stack.callback(gateway.kill)
        gateway.start()
        servers, matches = (("GATEWAY", PORT), ("ARCHIVE", ARCHIVE)), []
        for title, port in servers:
            until(lambda: echo(title, port=port) == "", title)  # noqa: B023 - called at once
            with workstation.at(title, port):
                for item in objects:
                    workstation.store(item)
                matches.append([workstation.find(level, keys) for level, keys in asked])
        for (level, keys), ours, theirs in zip(asked, *matches, strict=True):
            check_query(level, keys, ours, theirs, objects)
        for level in UNIQUE:
            with workstation.at(*servers[0]):
                above = list(UNIQUE.values())[: list(UNIQUE).index(level)]
                names = [*above, "IssuerOfPatientID", "PatientName", "AccessionNumber", "StudyDescription"]
                rows = workstation.find(level, dict.fromkeys(names[: 2 if level == "PATIENT" else None], ""))
            for number, row in enumerate(chance.sample(rows, min(retrieval_count, len(rows)))):
                # Orthanc would send every study with the row's accession number, even of other patients.
                # PS3.4, C.4.2.1.4.1 allows only unique keys, so it gets these, and the gateway the whole row.
                received, unique = [], {name: row[name] for name in (*above, UNIQUE[level])}
                for server, keys in zip(servers, (row, unique), strict=True):
                    with workstation.at(*server, gets=bool(number % 2)):
                        received.append(workstation.retrieve(level, keys, is_move=not number % 2))
                check_retrieval(level, row, *received, objects)


def without_patient(objects: Sequence[Attributes], name: str) -> set[str]:
    """Return the values of `name` in studies that have an object without a patient ID.

    Orthanc stores these objects as a second study of an unnamed patient. PS3.4, C.2.2.1.1 decides: a unique
    key, here the Study Instance UID, identifies one entity.
    """
    studies = {item["StudyInstanceUID"] for item in objects if not item["PatientID"]}
    return {item[name] for item in objects if item["StudyInstanceUID"] in studies}


def check_query(
    level: str,
    keys: Attributes,
    ours: list[Attributes],
    theirs: list[Attributes],
    objects: Sequence[Attributes],
) -> None:
    """Compare the matches. Each difference must have a reason in PS3.4."""
    unique, conditions = UNIQUE[level], {name: key for name, key in keys.items() if key}
    our_keys, their_keys = ({row[unique] for row in rows} - {""} for rows in (ours, theirs))
    assert our_keys == expected(level, conditions, objects), (level, keys, our_keys)
    split = without_patient(objects, unique)
    entity = "PatientID" if level == "PATIENT" else "StudyInstanceUID"
    for uid in our_keys ^ their_keys:
        own = [item for item in objects if item[unique] == uid]
        related = [item for item in objects if item[entity] == own[0][entity]]
        if uid in their_keys:
            # Orthanc puts an empty date before all others. C.2.2.2.5: a range matches dates.
            is_explained = keys.get("StudyDate", "")[:1] == "-" and not all(
                item["StudyDate"] for item in related
            )
        else:
            # Orthanc keeps only the first object's value, even an empty one. C.2.2.2.1: an entity that has
            # the value matches. The standard gives a study one value, and does not say which to discard.
            names = [name for name in conditions if name.startswith(("Patient", "Study", "Accession"))]
            is_explained = uid in split or len({tuple(item[name] for name in names) for item in related}) > 1
            # Orthanc matches ModalitiesInStudy only at the study level. C.6.2.1.2: the study has it.
            is_explained |= level != "STUDY" and "ModalitiesInStudy" in conditions
        assert is_explained, (level, keys, uid, uid in our_keys)
    if keys and not conditions:
        our_rows, their_rows = (
            {row[unique]: [sorted(row[name].split("\\")) for name in keys] for row in rows}
            for rows in (ours, theirs)
        )
        for uid in our_keys - (split if level == "STUDY" else set()):
            assert our_rows[uid] == their_rows[uid], (keys, our_rows[uid], their_rows[uid])


def check_retrieval(
    level: str, row: Attributes, ours: list[str], theirs: list[str], objects: Sequence[Attributes]
) -> None:
    """Compare the objects that have arrived for a row of a query."""
    assert ours == sorted(expected("IMAGE", {UNIQUE[level]: row[UNIQUE[level]]}, objects)), (row, ours)
    unnamed = {item["SOPInstanceUID"] for item in objects if not item["PatientID"]}  # see `without_patient`
    assert set(ours) - (unnamed if level == "PATIENT" else set()) == set(theirs), (row, ours, theirs)
