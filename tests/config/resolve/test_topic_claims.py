"""`TopicClaims` reports the same first uses as a table of all topics."""

import random

from gateway.config.resolve.topics import TagTopics, TopicClaims


def test_claims_agree_with_a_table_of_all_topics():
    chance = random.Random(1)
    for _ in range(300):
        claims, table = TopicClaims(), {}
        for rule in range(6):
            pieces = chance.choices(["a", "b", "/", "/", "{tag}"], k=chance.randint(1, 5))
            around_tag = "".join(pieces).split("{tag}")
            tags = chance.sample(["a", "b", "ab"], 2)
            topics = TagTopics(around_tag, tags, lambda tag, rule=rule: (rule, tag))
            is_recorded = len(around_tag) > 1 and claims.claim_all(topics)
            for tag in tags:
                topic, use = tag.join(around_tag), (rule, tag)
                assert table.setdefault(topic, use) == (use if is_recorded else claims.claim(topic, use))


def test_topics_of_separate_devices_are_not_expanded():
    claims, expanded = TopicClaims(), []
    claims.claim("site/gateway/status", "status")
    for prefix, suffix in (("site/a/", ""), ("site/b/", ""), ("site/a/", "/set")):
        assert claims.claim_all(TagTopics([prefix, suffix], ["x", "y"], expanded.append))
    assert expanded == []
