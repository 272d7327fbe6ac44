"""Every shipped configuration can be edited, and all other lines stay byte for byte."""

from __future__ import annotations

import copy
import random
from difflib import SequenceMatcher
from pathlib import Path

import pytest

from gateway.config.editing.entries import Entries
from gateway.config.editing.workspace import Workspace
from gateway.config.files import STARTER
from gateway.config.load import check
from gateway.config.parsing.tree import Mapping, Scalar, to_python
from gateway.pipeline.plan.kinds import kinds
from tests.config.editing.edit_rig import edit_files
from tests.config.editing.edit_rig import operation as op

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
SITES = [
    Path(STARTER),
    *sorted(ROOT.glob("configs/**/gateway.yaml")),
    *sorted(ROOT.glob("tests/cases/import/*/gateway.yaml")),  # as the importers write them
]
TEXTS = ["no", "1e3", "a: b", "# c", "{device}", "温度", "it's", "a, b"]
each_site = pytest.mark.parametrize("main", SITES, ids=lambda path: f"{path.parent.name}/{path.name}")


def nodes_of(node, path=()):
    """Yield the path, key position and node of everything below `node`."""
    if isinstance(node, Scalar):
        return
    for key, child in node.items.items() if isinstance(node, Mapping) else enumerate(node.items):
        yield (*path, key), node.places[key] if isinstance(node, Mapping) else child.place, child
        yield from nodes_of(child, (*path, key))


class ShippedConfiguration:
    def __init__(self, main, newline=b"\n"):
        self.main = main
        contents = Workspace(main, {}, kinds()).contents
        self.files = {name: data.replace(b"\n", newline) for name, data in contents.items()}
        self.workspace = Workspace(main, self.files, kinds())
        self.data = to_python(self.workspace.root)
        self.nodes = [
            (path, place, node)
            for path, place, node in nodes_of(self.workspace.root)
            if len(path) > 1 and self.workspace.name_of(node.place.file) in self.files and path[-1] != "use"
        ]

    def edit(self, *operations, files=None):
        files = files or self.files
        return {**files, **edit_files(self.main, *operations, changes=files)}

    def changed_lines(self, files):
        """Return the original lines that were changed or removed, as (file, number)."""
        changed = set()
        for name, data in files.items():
            if data != self.files[name]:
                matcher = SequenceMatcher(
                    None, self.files[name].splitlines(True), data.splitlines(True), False
                )
                for kind, first, end, _, _ in matcher.get_opcodes():
                    changed |= {(name, number + 1) for number in range(first, end) if kind != "equal"}
        return changed

    def lines_of(self, place, node):
        last = max([place.line, node.place.line, *(child.place.line for _, _, child in nodes_of(node))])
        return {(self.workspace.name_of(place.file), line) for line in range(place.line, last + 1)}


@each_site
def test_saving_every_form_unchanged_changes_nothing(main):
    site = ShippedConfiguration(main)
    entries = Entries(site.workspace)
    paths = [path for path, _, _ in site.nodes if len(path) == 2 or (len(path) == 4 and path[2] == "tags")]
    operations = []
    for path in paths:
        page = entries.page(path, limit=0)
        operations.append(op("set", path, page.value, version=page.version))
    assert operations
    assert site.edit(*operations) == site.files


def check_edits(site, nodes, chance):
    for path, place, node in nodes:
        text = chance.choice(TEXTS)
        if isinstance(node, Scalar):
            files = site.edit(op("set", path, text))
            expected = parent = copy.deepcopy(site.data)
            for key in path[:-1]:
                parent = parent[key]
            parent[path[-1]] = text
            result = to_python(Workspace(site.main, files, kinds()).root)
            if path[0] == "publish" and path[2] in {"topic", "table", "match", "where"}:
                result["publish"][path[1]].pop("uid", None)
            assert result == expected, path
            assert len(site.changed_lines(files)) <= 1, path
            assert site.changed_lines(files) <= site.lines_of(place, node), path
        elif isinstance(node, Mapping):
            files = site.edit(op("add", [*path, text], {"a": [text]}))
            assert files != site.files, path
            assert len(site.changed_lines(files)) <= 1, path  # a line in braces
            assert site.edit(op("remove", [*path, text]), files=files) == site.files, path


@pytest.mark.diagonal
@each_site
@pytest.mark.parametrize("newline", [b"\n", b"\r\n"], ids=["LF", "CRLF"])
def test_edits_keep_all_other_lines(main, newline):
    site, chance = ShippedConfiguration(main, newline), random.Random(newline)
    check_edits(site, chance.sample(site.nodes, min(6, len(site.nodes))), chance)


@pytest.mark.long
@each_site
def test_every_value_can_be_edited(main):
    site = ShippedConfiguration(main)
    check_edits(site, site.nodes, random.Random(0))


@each_site
def test_removing_a_rule_removes_only_its_lines(main):
    site = ShippedConfiguration(main)
    for path, place, node in site.nodes:
        if len(path) == 2 and isinstance(path[1], int):
            files = site.edit(op("remove", path))
            removed = sum(site.files[name].count(b"\n") - data.count(b"\n") for name, data in files.items())
            assert removed == len(site.changed_lines(files)) == len(site.lines_of(place, node)), path


@each_site
def test_renames_keep_the_configuration_valid_and_can_be_undone(main):
    site = ShippedConfiguration(main)
    paths = [
        path for path, _, _ in site.nodes if len(path) == 2 and path[0] in {"links", "uplinks", "templates"}
    ]
    files = site.edit(*(op("rename", path, f"{path[1]}2") for path in paths))
    assert (
        site.edit(*(op("rename", [path[0], f"{path[1]}2"], path[1]) for path in paths), files=files)
        == site.files
    )
    instead = {main.parent / name: data for name, data in files.items()}
    assert len(check(main, kinds(instead=instead)).errors) == len(check(main, kinds()).errors)
