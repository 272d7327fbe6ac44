"""Subscriptions at a broker: overlapping filters are merged, and the broker's limit is enforced."""

import pytest

from gateway.config.load import check
from gateway.pipeline.plan.kinds import kinds
from gateway.uplink.mqtt.compiled import _subscriptions


@pytest.mark.parametrize(
    ("filters", "needed"),
    [
        (["plant/+/+/set", "plant/+/shadow/set"], ["plant/+/+/set"]),
        (["plant/+/shadow/set", "plant/+/+/set"], ["plant/+/+/set"]),
        (["a/#", "a", "a/b/c", "a/+/#", "ab"], ["a/#", "ab"]),
        (["a/+", "a/#"], ["a/#"]),
        (["a/+/c", "a/b/+", "a/b"], ["a/+/c", "a/b/+", "a/b"]),
        (["#", "$iothub/methods/#", "$share/g/a/b"], ["#", "$iothub/methods/#", "$share/g/a/b"]),
        (["a", "a"], ["a"]),
    ],
)
def test_filter_covered_by_another_is_not_subscribed(filters, needed):
    assert [
        subscription.filter
        for subscription in _subscriptions([(topic_filter, 1) for topic_filter in filters])
    ] == needed


def test_filter_with_a_lower_qos_does_not_replace_another():
    subscriptions = _subscriptions([("a/+", 0), ("a/b", 1)])
    assert [(subscription.filter, subscription.qos) for subscription in subscriptions] == [
        ("a/b", 1),
        ("a/+", 0),
    ]
    assert [
        (subscription.filter, subscription.qos) for subscription in _subscriptions([("a/+", 1), ("a/b", 0)])
    ] == [("a/+", 1)]


def test_the_limit_of_a_broker_counts_the_topics_of_all_sections(tmp_path):
    text = """version: 1
gateway: {name: gw1}
devices: {meter: {host: 127.0.0.1, unit: 1, tags: {u: {at: "hr:0", type: uint16, write: {}}}}}
uplinks:
  cloud: {kind: mqtt, url: "mqtt://127.0.0.1:18", limits: {subscriptions: 3}}
commands: [{uplink: cloud, topic: "c/{device}/{tag}"}]
sync:
  - {match: "*/u", uplink: cloud, topic: "s/{device}"}
  - {documents: recipes, uplink: cloud, topic: recipes}
"""
    (tmp_path / "gateway.yaml").write_text(text)
    assert check(tmp_path, kinds()).errors == ()
    (tmp_path / "gateway.yaml").write_text(text + "analyze: {uplink: cloud, topic: ask}\n")
    [error] = check(tmp_path, kinds()).errors
    assert error.endswith(
        "gateway.yaml:10:33: found 4 rules that subscribe, expected at most 3 for the broker of 'cloud'"
    )
