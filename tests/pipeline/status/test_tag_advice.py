"""The cause of a tag's quality follows from its reasons and the state of its link."""

import pytest

from gateway.core import quality as q
from gateway.pipeline.status.tag_advice import QualityCause, TagFacts, advice_for, cause_of
from gateway.pipeline.views.source import LinkStatus, UnresponsiveLinkStatus


def facts(quality, state="up", status_type=LinkStatus, **more):
    link = status_type(name="plc", driver="any", peer="", state=state)
    return TagFacts(quality=q.parse(quality), link=link, **more)


def test_every_reason_has_a_cause_and_every_cause_has_advice():
    unexplained = [
        name for name in q.REASON_NAMES.values() if cause_of(facts(f"bad/{name}")) == "unspecified"
    ]
    assert unexplained == ["dated-later", "span-start"]  # these describe a timestamp
    assert all(advice_for(cause, facts("bad")) for cause in QualityCause)


@pytest.mark.parametrize(
    ("given", "cause"),
    [
        (facts("bad/comm-lost", "down"), "no_connection"),
        (facts("bad/comm-lost", "down", UnresponsiveLinkStatus), "no_response"),
        (facts("bad/not-yet-read", "stopped"), "link_stopped"),
        (facts("bad/not-yet-read", is_polled=False), "no_message"),
        (facts("bad/blocked"), "overridden_in_device"),
        (facts("bad/blocked", "stopped", is_disabled=True), "disabled"),
        (facts("bad/invalid", is_calculated=True), "calculation"),
    ],
)
def test_cause(given, cause):
    assert cause_of(given) == cause
