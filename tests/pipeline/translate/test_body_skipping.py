"""Skipping the parts of a body whose fields are empty changes no result, error or warning.

The reference is the same map for a kind that does not say which fields a path needs.
"""

from __future__ import annotations

from random import Random

from drivers.hl7.documents import KIND, Hl7Documents
from gateway.core.documents.document import Document
from gateway.pipeline.translate.documents.document import compile_document_map
from gateway.pipeline.translate.documents.document_spec import DocumentSpec, OutputSpec
from gateway.pipeline.translate.documents.document_zone import SourceZone
from gateway.pipeline.translate.documents.json_document import KIND as JSON

PATHS = "OBX OBR SPM NTE-1 ZZ1-1 OBX[2]-1 OBX-1 OBX-2[2] OBX-3.2 OBX-4.* OBR-2 . . .1 .2 .3 .2.2 .*".split()
LISTS = ["OBX[*]", "OBX-2[*]", "OBR-1[2..].*"]
STEPS = ["number", "number?", "time-or-omit", "warn"]
FIELDS = ["", "", "", "a", "1", '""', "202601010800", "a^1", "^^a", "a&1^1&a", "a~1^a"]


class DenseKind(Hl7Documents):
    def input_of(self, _path):
        return None


class RecordingKind(Hl7Documents):
    def __init__(self):
        self.followed = []

    def nodes(self, path):
        find = super().nodes(path)
        return lambda node: self.followed.append(path) or find(node)


def outcome(kind, body, shapes, messages):
    spec = DocumentSpec(type="hl7v2", shapes=shapes, outputs=(OutputSpec(topic="t", body=body),))
    translator = compile_document_map(spec, {"hl7v2": kind, "json": JSON}, gateway="gw", site="clinic")
    events = []
    zone = SourceZone(warn=events.append, on_malformed=events.append, on_map_warning=events.append)
    for segments in messages:
        data = "\r".join([r"MSH|^~\&|||||||ORU^R01", *segments]).encode()
        try:
            events += [
                written.document.data for written in translator.forward(Document.of("hl7v2", data), zone)
            ]
        except ValueError as error:
            events.append(str(error))
    return events


def random_body(random, shapes, depth):
    def field(paths=PATHS):
        shape = [random.choice(shapes)] if shapes and random.random() < 0.3 else []
        step = [random.choice(STEPS)] if random.random() < 0.25 else []
        return " | ".join([random.choice(paths) + random.choice(["", "", "?"]), *shape, *step])

    def inner():
        return random_body(random, shapes, depth - 1)

    def several(make):
        return [make() for _ in range(random.randint(1, 3))]

    if depth == 0:
        return random.choice(
            [f"{{{field(PATHS + LISTS)}}}"] * 3 + [f"{{{field()}}}-{{{field()}}}", "k", "{#}"]
        )
    body = random.choice([
        lambda: dict(zip("abc", several(inner), strict=False)),
        lambda: {"$then": several(inner)},
        lambda: {"$include": {"a": inner()}, "b": inner()},
        lambda: {random.choice(["$first", "$lines"]): several(inner)},
        lambda: {random.choice(["$then", "$identity", "$link"]): inner()},
    ])()  # fmt: skip
    conditions = {
        "$when": {field(): random.choice(["", "a", ["1", ""], f"{{{field()}}}"])},
        "$with": several(field),
        "$null": random.choice(PATHS),
    }
    return body | {key: value for key, value in conditions.items() if random.random() < 0.2}


def random_message(random):
    names = random.choices(["OBR", "OBX", "OBX", "NTE", "SPM", "ZZ1"], k=random.randint(0, 5))
    return ["|".join([name, *random.choices(FIELDS, k=random.randint(0, 4))]) for name in names]


def test_skipping_changes_nothing():
    for seed in range(120):
        random = Random(seed)
        shapes = {"Inner": {"$first": [random_body(random, [], 1)]}}
        shapes["Outer"] = {"a": random_body(random, ["Inner"], 2), "b": random_body(random, ["Inner"], 1)}
        body = {"own": "{. | Outer}", "results": "{OBX[*] | Outer}", "values": "{OBX[*]-2[*] | Outer}"}
        messages = [random_message(random) for _ in range(8)]
        assert outcome(KIND, body, shapes, messages) == outcome(DenseKind(), body, shapes, messages), seed


def test_only_populated_fields_are_read_and_each_once():
    body = {
        "code": "{OBX-3}",
        "again": {"$with": "OBX-3", "$then": "{OBX-3 | upper}"},
        "method": {"system": "s", "code": "{OBX-17.1}", "text": ["{OBX-17.2}", "{SPM | Specimen}"]},
        "deleted": {"$null": "OBX-1", "$then": True},
    }
    messages, shapes = [["OBX|1||a"]], {"Specimen": "{SPM-1}"}
    kind = RecordingKind()
    assert outcome(kind, body, shapes, messages) == [b'{"code":"a","again":"A"}']
    assert kind.followed == ["OBX-3"]


def test_a_text_warns_before_it_finds_that_a_field_is_missing():
    assert outcome(KIND, {"a": "{OBX-1? | warn} {OBX-2}", "b": "{OBX-3}"}, {}, [["OBX|careful"]]) == [
        "careful"
    ]
