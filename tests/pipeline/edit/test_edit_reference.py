"""Random steps give the same result as a naive implementation on nested lists."""

from __future__ import annotations

import json
from copy import deepcopy
from itertools import product
from random import Random

import pytest

from gateway.pipeline.plan.document_kinds import DocumentKinds
from tests.support.edit_steps import apply_steps

pytestmark = pytest.mark.slow

KINDS = DocumentKinds()
LEVELS = ("PID", "OBR", "OBX")
TABLE = {"a": "b", "b": "c", "c": "a"}
FIELDS = (3, 4)


def random_rows(random):
    """Return the fields of each segment by its address: (patient,), (patient, order) and so on."""
    rows = {}

    def add(address):
        rows[address] = {field: random.choices("abc", k=random.randint(1, 3)) for field in FIELDS}
        for child in range(random.randint(1, 3) if len(address) < len(LEVELS) else 0):
            add((*address, child))

    for patient in range(random.randint(1, 2)):
        add((patient,))
    return rows


def random_step(random, depth, levels):
    """Return an action, conditions and paths. A path is the depth of a segment and a field."""
    paths = [(level, field) for level in levels for field in FIELDS]
    action = random.choice(["set", "copy", "replace", "lookup", "remove", "build"])
    when = {path: random.sample("abc", 2) for path in random.sample(paths, random.randint(0, 1))}
    targets = random.sample(paths, 2)
    sources = random.choices(paths, k=len(targets))
    return depth, action, when, dict(zip(targets, sources, strict=True))


def reference(rows, depth, action, when, pairs):
    """Select on a snapshot, then change each distinct target of each path once. False is a conflict."""

    def first(state, address, path):
        return "".join(state[address[: path[0]]][path[1]][:1])

    selected = [
        address
        for address in rows
        if len(address) == depth and all(first(rows, address, path) in when[path] for path in when)
    ]
    for target, source in pairs.items():
        before, values = deepcopy(rows), {}
        for address in selected:
            old, other = first(before, address, target), first(before, address, source)
            new = {
                "set": "a",
                "copy": other,
                "replace": f"x{old}",
                "lookup": TABLE.get(old, old),
                "build": f"{old}-{other}",
            }
            value = [new[action]] if action in new else []
            if values.setdefault(address[: target[0]], value) != value:
                return False
        for address, value in values.items():
            rows[address][target[1]][:1] = value
    return True


def written(step, each, name):
    _, action, when, pairs = step
    values = {
        name(target): {
            "set": "a",
            "copy": name(source),
            "replace": {"pattern": "^", "with": "x"},
            "lookup": {"table": "t.csv", "missing": "keep"},
            "build": f"{{{name(target)}}}-{{{name(source)}}}",
        }.get(action)
        for target, source in pairs.items()
    }
    conditions = {name(path): patterns for path, patterns in when.items()}
    return {"each": each, "when": conditions, action: list(values) if action == "remove" else values}


def as_hl7(rows):
    lines = [f"{LEVELS[len(at) - 1]}|||{'~'.join(row[3])}|{'~'.join(row[4])}" for at, row in rows.items()]
    return "\r".join(["MSH|^~\\&|||||||ORU^R01|1", *lines]).encode()


def as_json(rows):
    root, *items = ({f"f{field}": values for field, values in row.items()} for row in rows.values())
    return json.dumps({**root, "items": items}, separators=(",", ":")).encode()


@pytest.mark.parametrize("type_", ["hl7v2", "json"])
def test_random_steps(type_):
    for seed in range(300):
        random, is_json, steps = Random(seed), type_ == "json", []
        rows = {
            at: row for at, row in random_rows(random).items() if not is_json or (at[0] == 0 and len(at) < 3)
        }
        encode = as_json if is_json else as_hl7
        original, applies = encode(rows), True
        while applies and len(steps) < 3 and all(values for row in rows.values() for values in row.values()):
            depth = 2 if is_json else random.randint(1, 3)
            step = random_step(random, depth, range(1, depth + 1))
            applies = reference(rows, *step)
            if is_json:
                steps.append(written(step, "items", lambda path: f"{'.' * (path[0] - 1)}f{path[1]}[0]"))
            else:
                steps.append(
                    written(step, LEVELS[depth - 1], lambda path: f"{LEVELS[path[0] - 1]}-{path[1]}[1]")
                )
        if not applies:
            with pytest.raises(ValueError, match=f"step {len(steps)} .*different values for one target"):
                apply_steps(KINDS[type_], original, steps, TABLE)
            continue
        assert apply_steps(KINDS[type_], original, steps, TABLE) == encode(rows), (seed, steps)


@pytest.mark.parametrize("type_", ["json", "fhir"])
def test_copy_reads_all_sources_first_and_needs_one_value_for_a_target(type_):
    names = [{"given": ["a"]}, {"given": ["b"]}]
    extensions = [{"url": "a", "extension": [{"url": "c", "valueCode": "d"}]}, {"url": "b"}]
    data = json.dumps({"resourceType": "Patient", "name": names, "extension": extensions}).encode()

    def copied(each, paths):
        return json.loads(apply_steps(KINDS[type_], data, [{"each": each, "copy": paths}]))

    result = copied("extension", {".extension[0]": "extension[0]"})["extension"]
    assert [item["extension"] for item in result] == [extensions[:1]] * 2
    appending = {"identifier[+].value": ".given[0]", "identifier[-1].id": ".given[0]"}
    assert copied("name", appending)["identifier"] == [{"value": text, "id": text} for text in "ab"]
    for others in ({}, appending):
        with pytest.raises(ValueError, match="different values for one target"):
            copied("name", {"id": ".given[0]", **others})


@pytest.mark.parametrize("type_", ["hl7v2", "json"])
def test_a_copy_into_an_empty_field_takes_the_first_value(type_):
    for old, *values in product(["", "a", "b"], repeat=4):
        encode, each, target = (as_json, "items", "f3[0]") if type_ == "json" else (as_hl7, "OBR", "PID-3")
        rows = {(0,): {3: [old], 4: []}} | {(0, at): {3: [text], 4: []} for at, text in enumerate(values)}
        source = ".f3[0]" if type_ == "json" else ".3"
        step = {"each": each, "when": {target: "!*"}, "copy": {target: source}}
        result = apply_steps(KINDS[type_], encode(rows), [step])
        rows[0,][3] = [next(filter(None, [old, *values]), "")]
        assert result == encode(rows)


@pytest.mark.parametrize("type_", ["json", "fhir"])
def test_an_appending_step_reads_its_sources_first(type_):
    data = json.dumps({"resourceType": "Patient", "name": [{"given": [text]} for text in "ab"]}).encode()

    def names(**action):
        return json.loads(apply_steps(KINDS[type_], data, [{"each": "name", **action}]))["name"]

    assert names(build={".given[+]": "{name[0].given[-1]}x"}) == [{"given": [text, "ax"]} for text in "ab"]
    assert names(copy={"name[+].family": "name[-1].given[0]"})[2:] == [{"family": "b"}] * 2
    chained = names(copy={"name[+].family": ".given[0]", "name[-1].text": "name[-1].family"})
    assert chained[2:] == [{"family": text, "text": text} for text in "ab"]
