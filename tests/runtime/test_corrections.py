"""Changes that a reload treats as corrections: of a topic, of labels and attributes, or of an expression."""

from __future__ import annotations

from pathlib import Path

import pytest

from gateway.config.load import load
from gateway.config.site import Site
from gateway.core.batch import Batch
from gateway.core.point import Layout, Point, ValueType
from gateway.pipeline.delivery.assignment import Assignment, assign
from gateway.pipeline.plan.compiled import Link, compile_site, fingerprint
from gateway.pipeline.plan.consumers import delivery_facts
from gateway.pipeline.plan.kinds import kinds
from gateway.pipeline.plan.presentation import with_current_labels
from gateway.pipeline.plan.rules import RuleCompiler
from gateway.pipeline.plan.subscriptions import stream_name

SITE = """
version: 1
gateway: {name: gw1}
links: {plc: {driver: modbus, host: 10.0.0.1}}
devices:
  pump:
    link: plc
    unit: 1
    attributes: {hall: h1}
    tags:
      mode: {at: "hr:0", type: uint16, enum: {1: old}, write: {}}
      flow: {at: "hr:1", type: uint16, expr: value * 2, unit: l}
uplinks: {cloud: {kind: mqtt, url: "mqtt://b"}}
publish:
  - {match: "*/mode", uplink: cloud, topic: "a/{hall}/{tag}", fields: {x: label}}
  - {match: "*/flow", uplink: cloud, topic: "b/{device}"}
"""


def site(folder: Path, *changes: tuple[str, str]) -> Site:
    text = SITE
    for before, after in changes:
        assert before in text
        text = text.replace(before, after)
    (folder / "gateway.yaml").write_text(text)
    return load(folder, kinds())


def corrected_topics(folder: Path, *changes: tuple[str, str]) -> dict[str, str]:
    """Return the new topic of each corrected rule, by old topic."""
    assignment = Assignment()
    for version in site(folder), site(folder, *changes):
        assignment = assign(assignment, delivery_facts(version).consumers)
    return {old.split()[1]: new.split()[1] for old, new in assignment.successors.items()}


def test_a_rule_with_another_topic_is_the_same_rule(tmp_path: Path) -> None:
    assert corrected_topics(tmp_path) == {}
    assert corrected_topics(tmp_path, ("a/{hall}/{tag}", "c/{tag}")) == {"a/{hall}/{tag}": "c/{tag}"}
    corrected = corrected_topics(tmp_path, ("a/{hall}/{tag}", "c/{tag}"), ("b/{device}", "d"))
    assert corrected == {"a/{hall}/{tag}": "c/{tag}", "b/{device}": "d"}


def test_removed_rule_or_rule_for_other_tags_is_not_a_correction(tmp_path: Path) -> None:
    removed_rule = '  - {match: "*/flow", uplink: cloud, topic: "b/{device}"}\n'
    assert corrected_topics(tmp_path, (removed_rule, "")) == {}
    assert (
        corrected_topics(
            tmp_path, ('"*/flow", uplink: cloud, topic: "b', '"*/mode", uplink: cloud, topic: "c')
        )
        == {}
    )
    assert (
        corrected_topics(
            tmp_path, (removed_rule, removed_rule.replace("b/", "c/") + removed_rule.replace("b/", "d/"))
        )
        == {}
    )


@pytest.mark.parametrize(
    ("before", "then", "is_kept"),
    [
        ("{1: old}", "{1: new, 2: more}", True),
        ("hall: h1", "hall: h2", True),
        ("value * 2", "value * 3", True),
        (", expr: value * 2", "", False),  # the driver's limits depend on it
        ('at: "hr:1"', 'at: "hr:2"', False),
        ("unit: l", "unit: m3", False),  # the journal's values are in the old unit
        ("unit: 1", "unit: 2", False),
        ("version: 1", "version: 1\nscan: {normal: 3s}", False),
    ],
)
def test_link_stays_open_for_changes_that_do_not_affect_its_driver(
    before: str,
    then: str,
    is_kept: bool,
    tmp_path: Path,
) -> None:
    old = site(tmp_path)
    parts = compile_site(old).links["plc"]
    link = Link(old.links["plc"], fingerprint(old, "plc"), parts, None)
    now = compile_site(site(tmp_path, (before, then)), known={"plc": link})
    assert (now.links["plc"] is parts) is is_kept


def test_backlog_is_published_with_the_current_labels_and_attributes(tmp_path: Path) -> None:
    old = site(tmp_path)
    (layout,) = compile_site(old).layouts
    batch = Batch(layout=layout, values=(1, 2.0), received_ns=0)
    now = site(tmp_path, ("{1: old}", "{1: new}"), ("hall: h1", "hall: h2"))
    (route,) = RuleCompiler(now).routes(stream_name(now.publish[0]), layout)
    assert route.messages(batch) == [(b"a/h2/mode", b'{"x":"new"}')]
    layout.show_as(with_current_labels(layout, now))
    assert (layout.points[0].labels, layout.attributes["hall"]) == (((1, "new"),), "h2")
    assert with_current_labels(layout, now) is layout


def test_old_values_keep_their_labels_if_the_tag_type_changed(tmp_path: Path) -> None:
    (layout,) = compile_site(site(tmp_path)).layouts
    now = site(tmp_path, ("type: uint16, enum: {1: old}", "bit: 0, enum: {1: open}"))
    assert with_current_labels(layout, now).points[0].labels == ((1, "old"),)


def test_values_stay_on_the_old_topic_if_the_new_one_needs_a_missing_attribute(tmp_path: Path) -> None:
    old = site(tmp_path).publish[0]
    now = site(tmp_path, ("hall: h1", "line: l1"), ("a/{hall}/{tag}", "c/{line}/{tag}"))
    removed = Layout(
        device="gone",
        scan="",
        points=[Point(device="gone", tag="mode", type=ValueType.INT)],
        attributes={"hall": "h9"},
    )
    compiler = RuleCompiler(now, {stream_name(old): (now.publish[0], old)})
    (route,) = compiler.routes(stream_name(old), removed)
    assert route.messages(Batch(layout=removed, values=(1,), received_ns=0)) == [
        (b"a/h9/mode", b'{"x":null}')
    ]


def test_display_texts_can_only_be_copied_between_layouts_with_the_same_points() -> None:
    first, other = (
        Layout(device="d", scan="", points=[Point(device="d", tag=tag, type=ValueType.INT)]) for tag in "ab"
    )
    with pytest.raises(ValueError, match="cannot copy display texts from"):
        first.show_as(other)
