"""Skipping the tables of tags that an edit does not touch never changes a result."""

from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.config.editing.document import Document, Leaf
from gateway.config.editing.operations import Operation, apply_operations
from gateway.config.editing.workspace import Workspace
from gateway.config.parsing.reader import read
from gateway.config.parsing.tree import Mapping, Scalar
from gateway.config.secrets.inline_secrets import find_suspects
from gateway.config.tags.tag_tables import TableReader, tables_in
from gateway.pipeline.plan.kinds import kinds

BODIES = (
    ' {at: "hr:1"}',
    " {at: 40001, description: Größe 😀}  # a note",
    "\n        at: hr:2\n\n        # inside\n        invalid:\n        - 1\n# margin",
    ' {at: "hr:3", description: "see http://me:hunter2@host/"}',
    ' {at: "hr:3", description: "see http:\\x2f/me:hunter2@host/"}',
    ' {at: "hr:4", Password: hunter2}',
    ' {at: "hr:4", webhook: hunter2}',
    ' {at: "hr:4", headers: {Cookie: hunter2}}',
    ' {at: "hr:4"}  # api-key=hunter2',
)


@st.composite
def files(draw):
    text = "links: {web: {driver: http, password: first}}\ndevices:\n"
    for device in range(draw(st.integers(1, 3))):
        bodies = draw(st.lists(st.sampled_from(BODIES), min_size=1, max_size=3))
        text += f"  d{device}:\n    tags:\n" + "".join(
            f"      t{n}:{body}\n" for n, body in enumerate(bodies)
        )
        text += draw(st.sampled_from(["", "\n", "    token: after\n"]))
    text = text[:-1] if draw(st.booleans()) else text
    return text.replace("\n", draw(st.sampled_from(["\n", "\r\n"])))


def described(node):
    if isinstance(node, Leaf):
        return node
    return node.start, node.end, [(e.key, e.start, e.key_end, described(e.value)) for e in node.entries]


@given(files())
def test_the_tree_has_the_same_values_and_offsets(text):
    assert tables_in(text)
    with mock.patch("gateway.config.editing.document.tables_in", return_value=[]):
        expected = described(Document("f", text).root)
    assert described(Document("f", text).root) == expected


@given(files(), st.sampled_from(["", "\ufeff"]))
def test_the_same_secrets_are_found(text, mark):
    with mock.patch("gateway.config.secrets.inline_secrets.tables_in", return_value=[]):
        expected = find_suspects(mark + text, kinds())
    assert find_suspects(mark + text, kinds()) == expected


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_an_edit_parses_only_its_own_table(tmp_path, newline):
    devices = (f"  d{n}:\n    tags:\n      a: {{at: 4000{n}}}\n      b: {{at: 40009}}\n" for n in (1, 2, 3))
    data = ("devices:\n" + "".join(devices)).replace("\n", newline).encode()
    (tmp_path / "gateway.yaml").write_bytes(data)
    workspace = Workspace(tmp_path / "gateway.yaml", {}, kinds())
    operation = Operation(op="set", path=("devices", "d2", "tags", "a", "at"), value=40007)
    assert apply_operations(workspace, [operation]).files == {
        "gateway.yaml": data.replace(b"40002", b"40007")
    }
    entries = workspace.document("gateway.yaml").root.find("devices").value.entries
    assert [entry.key for entry in entries if entry.value.find("tags").value.unread is None] == ["d2"]


def positioned(node):
    if isinstance(node, Scalar):
        return node
    if isinstance(node, Mapping):
        return node.place, [(key, node.places[key], positioned(child)) for key, child in node.items.items()]
    return node.place, [positioned(child) for child in node.items]


@given(files())
def test_a_kept_file_is_not_parsed_again_and_each_reader_gets_its_own_tree(text):
    data = ("include: [a.yaml]\n" + text).encode()
    keeper = TableReader(keeps_files=True)
    first = keeper.read_tables(data, "first")
    first.items["devices"].items["d0"].items["tags"].items.clear()
    first.items["include"].items[0].value = "changed"
    with mock.patch.object(TableReader, "_read_with_tables", side_effect=AssertionError):
        second = TableReader().read_tables(data, "second")
    assert positioned(second) == positioned(read(data, "second")[0])
