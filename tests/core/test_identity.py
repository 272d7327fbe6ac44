"""Identities, and the matching of two configurations."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.core.changes.outline import DeviceOutline, Outline, Succession, TagOutline
from gateway.core.changes.stepwise_succession import StepwiseSuccession
from gateway.core.changes.tag_matching import match_tags
from gateway.core.identity import Identities, IdentityEntry, Uids, match
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.flow.outboxes.renamed_layout import renamed_layout

NAMES = "abcd"


def parse(text):
    """Read entries of the form NAME=UID@ADDRESS."""
    parts = (word.partition("@") for word in text.split())
    return tuple(IdentityEntry(*name.partition("=")[::2], address) for name, _, address in parts)


def device(link, station, tags="x@1", uid=""):
    outlines = {tag.name: TagOutline(tag.uid, tag.address, ValueType.INT, "") for tag in parse(tags)}
    return DeviceOutline(uid, link, station, outlines)


def site(links, **devices):
    return Outline(links=parse(links), devices=devices)


@st.composite
def entries(draw):
    """Entries with distinct names and distinct identities, as validation ensures."""
    identities = draw(st.just(NAMES) | st.permutations(NAMES))
    return [
        IdentityEntry(name, "" if identity == name else identity, draw(st.sampled_from(["", "1", "2", "3"])))
        for name, identity in zip(NAMES, identities, strict=True)
        if draw(st.booleans())
    ]


@st.composite
def outlines(draw):
    links = draw(entries()) or [IdentityEntry("a")]
    devices = {
        name: device(
            draw(st.sampled_from(links)).name,
            at,
            " ".join("{}={}@{}".format(*tag) for tag in draw(entries())),
            uid,
        )
        for name, uid, at in draw(entries())
    }
    return Outline(links=tuple(links), devices=devices)


@pytest.mark.parametrize(
    ("old", "new", "pairs"),
    [
        ("a@1", "b=a@2 a=z@1", {"a": "b"}),
        ("b=a@1", "a@2", {"b": "a"}),
        ("a@1 b@2", "a@2 b@1", {"a": "b", "b": "a"}),
        ("a@1", "a@2", {"a": "a"}),
        ("a@1 b@1", "a@1 c@1", {"a": "a", "b": "c"}),
        ("a@1 b@1 c@1", "d@1", {}),
        ("a", "b", {}),
        ("a@1", "a=z@2", {}),
    ],
)
def test_entries_match_by_uid_then_address_then_name(old, new, pairs):
    assert match(parse(old), parse(new)) == pairs


@given(entries(), entries())
def test_a_rollback_reverses_the_match_and_order_does_not_matter(old, new):
    pairs = match(old, new)
    assert sorted((after, before) for before, after in pairs.items()) == sorted(match(new, old).items())
    assert match(old[::-1], new) == pairs


@given(entries(), st.permutations(NAMES))
def test_any_renames_with_uid_are_followed(old, order):
    names = dict(zip(NAMES, order, strict=True))
    new = [
        IdentityEntry(names[e.name], "" if names[e.name] == e.identity else e.identity, e.address)
        for e in old
    ]
    assert match(old, new) == {entry.name: names[entry.name] for entry in old}


@given(entries(), entries())
def test_an_identity_leads_to_its_name_and_never_to_another_entry(devices, tags):
    uids = {tag.name: tag.uid for tag in tags if tag.uid}
    identities = Identities({entry.name: Uids(entry.uid, uids) for entry in devices})
    names = {entry.identity: entry.name for entry in devices}
    names |= {f"{d.identity}/{t.identity}": f"{d.name}/{t.name}" for d in devices for t in tags}
    for identity in (*NAMES, *(f"{first}/{second}" for first in NAMES for second in NAMES)):
        if identity in names:
            assert (identities.name_of(identity), identities.of(names[identity])) == (
                names[identity],
                identity,
            )
        else:
            assert identities.name_of(identity) not in names.values()


@given(outlines())
def test_a_stored_outline_succeeds_itself(outline):
    succession = Succession(msgspec.json.decode(msgspec.json.encode(outline), type=Outline), outline)
    names = [f"{name}/{tag}" for name, item in outline.devices.items() for tag in item.tags]
    assert succession.tags == {name: name for name in names}
    assert all(succession.is_same_field_point(name, name) and not succession.is_lost(name) for name in names)


@given(outlines(), outlines())
def test_no_tag_succeeds_two(old, new):
    pairs = Succession(old, new).tags
    assert len(set(pairs.values())) == len(pairs)
    assert all(old.tag(before) and new.tag(after) for before, after in pairs.items())


def test_a_corrected_host_is_the_same_field_point_but_another_unit_or_address_is_not():
    def is_same(links, now):
        return Succession(site("l@h m@h", d=device("l", "1")), site(links, d=now)).is_same_field_point(
            "d/x", "d/x"
        )

    assert is_same("l@other m@h", device("l", "1"))
    assert is_same("l@h m@h", device("m", "1"))
    assert not is_same("l@h m@other", device("m", "1"))
    assert not is_same("l@h", device("l", "2"))
    assert not is_same("l@h", device("l", "1", "x@2"))


@pytest.mark.parametrize("names", ["cd", "ba"])
def test_devices_with_their_own_links_to_one_host_are_found_by_unit(names):
    def pair(a, b):
        return site(f"{a}@h {b}@h", **{a: device(a, "1"), b: device(b, "2")})

    assert Succession(pair(*"ab"), pair(*names)).tags == {"a/x": f"{names[0]}/x", "b/x": f"{names[1]}/x"}


def test_a_uid_does_not_make_the_host_of_another_link_the_same_field_point():
    devices = {"a": device("a", "1", uid="z"), "b": device("b", "1")}
    succession = Succession(site("a=z@1 b@2", **devices), site("a=z@2 b@1", **devices))
    assert succession.tags["a/x"] == "a/x"
    assert not succession.is_same_field_point("a/x", "a/x")
    assert succession.is_same_field_point("a/x", "b/x")


def test_a_tag_that_moves_to_another_device_is_found_but_loses_its_identity():
    old = site("l@h", a=device("l", "1", "x@1 y@2"))
    succession = Succession(old, site("l@h", a=device("l", "1", "w=x@1"), b=device("l", "1", "z@2")))
    assert succession.tags == {"a/x": "a/w", "a/y": "b/z"}
    assert list(filter(succession.is_lost, ["a", "a/x", "a/y", "a/unknown", "b", ""])) == ["a/y"]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("a@1 b@2", "a=b@1 b=a@2", {"a": "a", "b": "b"}),  # added after a swap by hand
        ("a=b@1 b=a@2", "a@1 b@2", {"a": "a", "b": "b"}),  # lost in a restore
        ("a=c@1 b=d@2", "a=c@2 b=d@1", {"a": "a", "b": "b"}),  # both sides state it
        ("a@1", "b=a@2 c@1", {"a": "b"}),  # a rename with a new address
    ],
)
def test_a_uid_that_is_added_or_lost_pairs_no_entries_crosswise(old, new, expected):
    assert match(parse(old), parse(new)) == expected


@pytest.mark.parametrize(
    ("old", "new", "writable", "expected"),
    [
        pytest.param("a@1 b@2", "n@1 a@2 b@3", "nab", "aa bb", id="inserted"),
        pytest.param("a@1 b@2 c@3", "b@1 c@2", "", "bb cc", id="deleted"),
        pytest.param("a@1 b@2", "a@2", "", "aa", id="input of a removed tag"),
        pytest.param("a@1 b@2", "a@2 b@3", "ab", "aa bb", id="off by one"),
        pytest.param("a@1 b@2 x@9", "a@2 b@3", "ab", "aa bb", id="off by one, and a removal"),
        pytest.param("a@1 b@2 x@9", "n@1 a@2 b@3 y@9", "ab", "aa bb xy", id="inserted, and a rename"),
        pytest.param("a@1 b@2", "n@1 x=a@2 b@3", "xb", "ax bb", id="renamed while it moves"),
        pytest.param("a@1 b@2", "a@2 b@1", "", "ab ba", id="exchanged"),
        pytest.param("a@1 b@2", "a=a@2 b=b@1", "", "aa bb", id="exchanged addresses"),
        pytest.param("a@1 b@2", "a=b@2 b=a@1", "", "ab ba", id="exchanged names"),
        pytest.param("a@1 b@2", "a=p@2 b=q@1", "", "ab ba", id="provisional"),
        pytest.param("a@1 b@2 c@3", "a@2 b@3", "ab", "ba cb", id="renumbered"),
        pytest.param("a@1 b@2 x@8 y@9", "a@2 x@9", "a", "ba yx", id="renumbered with feedback"),
        pytest.param("a@1 b@2 c@3", "a=a@2 b=b@3", "ab", "aa bb", id="not renumbered"),
        pytest.param("a@2 b@3", "a=b@2 b=c@3", "ab", "aa bb", id="keys added afterwards"),
    ],
)
def test_a_tag_keeps_its_name_unless_the_edit_is_ambiguous(old, new, writable, expected):
    assert match_tags(parse(old), parse(new), writable) == dict(expected.split())


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ("a@1 b@2, a@3 b@2, a@3 b@1, a@2 b@1", "aa bb"),
        ("a@1 b@2, a=a@2 b=b@1, a@2 b@1", "aa bb"),
        ("a@1 b@2, a=p@2 b=q@1, a=a@2 b=b@1", "aa bb"),
        ("a@1 b@2, a=p@2 b=q@1, a=b@2 b=a@1", "ab ba"),
        ("a@1, x@1, x@2", "ax"),
        ("a@1 b@2, b@2, a@3 b@2", "bb"),
    ],
)
def test_waiting_values_follow_each_edit_and_its_answer(steps, expected):
    sites = [site("l@h", d=device("l", "1", tags)) for tags in steps.split(",")]
    assert StepwiseSuccession(sites).tags == {f"d/{old}": f"d/{new}" for old, new in expected.split()}


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        pytest.param("a@1 b@2 c@3, a@2 b@1 c@3", "a b c", id="unanswered"),
        pytest.param("a@1 b@2, P", "a b", id="provisional"),
        pytest.param("a@1 b@2, P, P c@3", "a b", id="a further edit"),
        pytest.param("a@1 b@2, P, a=a@2 b=b@1", "a b", id="addresses"),
        pytest.param("a@1 b@2, P, a=b@2 b=a@1", "b a", id="names"),
        pytest.param("a@1 b@2, P, a@1 b@2", "a b", id="undone"),
        pytest.param("b=b-at-00000001@1, a@1 b@2", "b", id="recorded before the edit is undone"),
        pytest.param("a@5 b@6, a@1 b@2, P", "a b", id="moved before"),
        pytest.param("a@5 b@6, a@1 b@2, P, a=b@2 b=a@1", "b a", id="moved before, names"),
        pytest.param("a@1 b@2, b=b-at-00000001@1", "a b", id="deleted"),
        pytest.param("a@1 b@2, b=b-at-00000001@1, b=a@1", "b b-removed", id="deleted, names"),
        pytest.param("a@1, x@1, x@1 a@2", "x", id="two plain edits"),
    ],
)
def test_waiting_values_keep_their_names_until_the_answer(steps, expected):
    steps = steps.replace("P", "a=a-at-00000002@2 b=b-at-00000001@1")
    sites = [site("l@h", d=device("l", "1", tags)) for tags in steps.split(",")]
    points = [Point(device="d", tag=tag, type=ValueType.INT) for tag in sites[0].devices["d"].tags]
    for followed in (None, frozenset("ab")):
        layout = renamed_layout(
            Layout(device="d", scan="", points=points), StepwiseSuccession(sites), followed
        )
        assert list(layout.index) == expected.split()


def test_a_served_address_follows_its_tag_and_not_the_register():
    old, new = (site("l@h", d=device("l", "1", tags)) for tags in ("a@1 x@5 y@5", "n@1 a@2 x@5 y@5"))
    is_same = Succession(old, new).is_same_signal
    assert [is_same(f"d/{a}", f"d/{b}") for a, b in ("aa", "an", "xy")] == [True, False, True]


@pytest.mark.parametrize(("unit", "uid", "is_same"), [("3", "", True), ("2", "", False), ("2", "d", True)])
def test_a_served_device_needs_an_answer_only_to_take_over_an_address(unit, uid, is_same):
    old = site("l@h", d=device("l", "1"), unserved=device("l", "2", ""))
    new = site("l@h", d=device("l", unit, uid=uid))
    assert Succession(old, new).is_same_signal("d/x", "d/x") == is_same
