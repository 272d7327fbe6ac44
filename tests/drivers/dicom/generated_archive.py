"""Generated archives whose series disagree about their study, queries for them, and a reference model."""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from fnmatch import fnmatchcase

Attributes = Mapping[str, str]
CT, MR = "1.2.840.10008.5.1.4.1.1.2", "1.2.840.10008.5.1.4.1.1.4"
UNIQUE = {
    "PATIENT": "PatientID",
    "STUDY": "StudyInstanceUID",
    "SERIES": "SeriesInstanceUID",
    "IMAGE": "SOPInstanceUID",
}
OF_STUDY = {
    "PatientName": ("ALPHA^A", "BETA^B", "ALPHA^B"),
    "AccessionNumber": ("A17", "A18", "B20"),
    "StudyDescription": ("CT Head", "Perfusion maps", "Chest"),
    "StudyDate": ("20260101", "20260115", "20260301"),
}
OF_SERIES = {
    "Modality": ("CT", "MR"),
    "SeriesDate": ("20260101", "20260301"),
    "ProtocolName": ("Routine", "Stroke"),
    "StationName": ("ROOM1", "ROOM2"),
}
_LISTS = {"ModalitiesInStudy": "Modality", "SOPClassesInStudy": "SOPClassUID"}


def archive(chance: random.Random, *, has_mixed_patients: bool = False) -> list[Attributes]:
    """Return the objects of six studies of three patients."""
    objects = []
    for study in range(1, 7):
        usual = {name: chance.choice(values) for name, values in OF_STUDY.items()}
        patient = {"PatientID": f"P{study % 3}", "IssuerOfPatientID": "CLINIC"}
        for series in range(1, chance.randint(2, 4) + 1):
            shared = {**patient, **usual, **{name: chance.choice(OF_SERIES[name]) for name in OF_SERIES}}
            for name, values in OF_STUDY.items():
                if chance.random() < 0.3:
                    shared[name] = chance.choice(("", "", *values))
            if series > 1 and chance.random() < 0.4:
                others = {"PatientID": "P9", "IssuerOfPatientID": "PRACTICE"}
                name = chance.choice(list(others))
                shared[name] = chance.choice(("", others[name])) if has_mixed_patients else ""
            shared |= {"StudyInstanceUID": f"1.2.{study}", "SeriesInstanceUID": f"1.2.{study}.{series}"}
            shared |= {
                "SOPClassUID": CT if shared["Modality"] == "CT" else MR,
                "InstitutionName": f"H{study}",
            }
            for number in range(1, chance.randint(1, 2) + 1):
                instance = f"1.2.{study}.{series}.{number}"
                objects.append({**shared, "SOPInstanceUID": instance, "InstanceNumber": str(number)})
    return objects


def queries(chance: random.Random, objects: Sequence[Attributes]) -> Iterator[tuple[str, Attributes]]:
    """Yield levels and conditions without end. The values come from different objects of one study."""
    while True:
        level = chance.choice(["PATIENT", "STUDY", "STUDY", "SERIES", "IMAGE"])
        names = ["PatientID", "PatientName"]
        names += [*OF_STUDY, "StudyInstanceUID", "ModalitiesInStudy"] if level != "PATIENT" else []
        names += [*OF_SERIES, "SeriesInstanceUID"] if level in {"SERIES", "IMAGE"} else []
        names += ["InstanceNumber", "SOPInstanceUID"] if level == "IMAGE" else []
        uid = chance.choice(objects)["StudyInstanceUID"]
        study, keys = [item for item in objects if item["StudyInstanceUID"] == uid], {}
        for name in chance.sample(names, chance.randint(0, 2)):
            if not (text := chance.choice(study)[_LISTS.get(name, name)]):
                continue
            if name.endswith("Date"):
                text = chance.choice([text, f"{text}-", f"-{text}"])
            elif name.endswith("UID"):
                text = chance.choice([text, f"{text}\\{chance.choice(objects)[name]}"])
            elif name not in {"InstanceNumber", "Modality", "ModalitiesInStudy"}:
                text = chance.choice([text, f"{text[:2]}*"])
            keys[name] = text
        yield level, keys


def patient_of(item: Attributes, objects: Sequence[Attributes]) -> tuple[str, str]:
    """Return an object's patient ID and issuer. A missing one is that of its study, if there is only one."""

    def completed(name: str, own: Attributes, among: list[Attributes]) -> str:
        values = {other[name] for other in among if other[name]}
        return own[name] or (values.pop() if len(values) == 1 else "")

    study = [other for other in objects if other["StudyInstanceUID"] == item["StudyInstanceUID"]]
    number = completed("PatientID", item, study)
    same = [other for other in study if completed("PatientID", other, study) == number]
    return number, completed("IssuerOfPatientID", item, same)


def is_match(name: str, key: str, value: str) -> bool:
    """Apply PS3.4, C.2.2.2 to one value."""
    if name.endswith("Date") and "-" in key:
        first, last = key.split("-")
        return bool(value) and int(first or 0) <= int(value) <= int(last or 99999999)
    return any(fnmatchcase(value, pattern) for pattern in key.split("\\"))


def expected(level: str, keys: Attributes, objects: Sequence[Attributes]) -> set[str]:
    """Return the unique keys of the matches: each condition holds for some object of its own entity."""
    patients = [patient_of(item, objects) for item in objects]

    def entity(name: str, number: int) -> object:
        item = objects[number]
        if name in _LISTS:
            return item["StudyInstanceUID"]
        if name in {"InstanceNumber", "SOPInstanceUID"}:
            return number
        is_of_series = name in {*OF_SERIES, "SeriesInstanceUID"}
        return patients[number], item["SeriesInstanceUID" if is_of_series else "StudyInstanceUID"]

    matching = set(range(len(objects)))
    for name, key in keys.items():
        values = enumerate(item[_LISTS.get(name, name)] for item in objects)
        entities = {entity(name, number) for number, value in values if is_match(name, key, value)}
        matching = {number for number in matching if entity(name, number) in entities}
    return {
        patients[number][0] if level == "PATIENT" else objects[number][UNIQUE[level]] for number in matching
    }
