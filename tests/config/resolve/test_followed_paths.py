"""A tag with `discovered_at` is identified by that path, as in its driver."""

from types import SimpleNamespace

import pytest

from gateway.config.load import load
from gateway.config.resolve.outlines import outline_of
from gateway.core.changes.outline import Succession
from gateway.pipeline.plan.changes.changed_addresses import address_consequences
from gateway.pipeline.plan.kinds import kinds
from tests.config.editing.edit_rig import edit, operation
from tests.drivers.browse_rig import site_of


@pytest.fixture
def change(tmp_path):
    """Return the succession of two sites, whose tags are written as NAME:NUMBER:PATH."""

    def outline(text):
        tags = {
            name: {"at": f"ns=2;i={number}", "write": {}} | ({"discovered_at": path} if path else {})
            for name, number, path in (word.split(":") for word in text.split())
        }
        return outline_of(site_of(tmp_path, {"driver": "opcua", "url": "opc.tcp://127.0.0.1:1"}, {}, tags))

    return lambda old, new: Succession(outline(old), outline(new))


@pytest.mark.parametrize(
    ("new", "item", "remedy"),
    [
        ("a:2:/A", "stays at /A, although `at` is now ns=2;i=2", "change or remove `discovered_at`"),
        ("a:1:/B", "/A -> /B", "Commands go to the new addresses"),
        ("a:2:", "/A -> ns=2;i=2", "Commands go to the new addresses"),
    ],
)
def test_the_plan_says_where_commands_go(change, new, item, remedy):
    (entry,) = address_consequences(SimpleNamespace(succession=change("a:1:/A", new)))
    assert item in entry.items[0]
    assert remedy in entry.remedy


def test_an_added_path_is_no_move(change):
    assert address_consequences(SimpleNamespace(succession=change("a:1:", "a:1:/A"))) == []


@pytest.mark.parametrize(
    ("old", "new", "pairs", "is_ambiguous"),
    [
        ("a:1:/A b:2:/B", "a:2:/A b:1:/B", "aa bb", False),
        ("a:1:/A b:2:/B", "b:1:/B", "bb", False),
        ("a:1:/A", "c:1:/C", "", False),
        ("a:1:/A", "c:2:/A", "ac", False),
        ("a:1:", "c:1:/A", "ac", False),
        ("a:1:/A b:2:/B", "a:1:/B b:2:/A", "ab ba", True),
        ("a:1: b:2:", "a:2:/A b:1:/B", "ab ba", True),
    ],
)
def test_an_unchanged_path_is_the_same_tag(change, old, new, pairs, is_ambiguous):
    succession = change(old, new)
    assert {before[-1] + after[-1] for before, after in succession.tags.items()} == set(pairs.split())
    assert succession.is_ambiguous == is_ambiguous
    assert all(succession.is_same_field_point(*pair) for pair in succession.tags.items())


FORM_SITE = """version: 1
gateway: {name: g}
links: {s: {driver: opcua, url: "opc.tcp://127.0.0.1:1"}}
templates: {press: {tags: {shared: {at: "ns=2;i=1", discovered_at: /A}}}}
devices: {d: {link: s, use: press, tags: {shared: {unit: K}, own: {at: "ns=2;i=1", discovered_at: /A}}}}
"""


@pytest.mark.diagonal
@pytest.mark.parametrize("name", ["own", "shared"])
@pytest.mark.parametrize(
    ("key", "value", "path"),
    [
        (".at", "ns=2;i=2", "None"),
        ("", {"at": "/B", "discovered_at": "/A"}, "None"),
        ("", {"at": "ns=2;i=2", "discovered_at": "/B"}, "/B"),
        (".unit", "bar", "/A"),
    ],
)
def test_a_form_leaves_no_stale_path(tmp_path, name, key, value, path):
    (tmp_path / "gateway.yaml").write_text(
        edit(FORM_SITE, operation("set", f"devices.d.tags.{name}{key}", value))
    )
    assert str(load(tmp_path, kinds()).devices["d"].tags[name].model.discovered_at) == path
