"""What users write of `analyze`: who works out what values will be."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated

from pydantic import Field

from gateway.config.faults import locate
from gateway.config.model import Model, Name
from gateway.config.reading import Reading
from gateway.config.topics import Use
from gateway.config.values import Duration, Text
from gateway.core.errors import Problem


class AnalyzeSection(Model):
    """Questions to an analyst far away. Without it this machine answers them."""

    uplink: Name | None = Field(None, description="Name of the uplink.")
    topic: Text | None = Field(
        None,
        min_length=1,
        description="Topic of the questions, with {gateway} and {site}. Answers come on this topic followed "
        "by /answer.",
    )
    within_ns: Annotated[int, Duration("1s", "10m")] = Field(
        "30s",
        validate_default=True,
        alias="within",
        description="How long an answer may take. After it this machine answers.",
    )

    def answers_on(self, uplink: str) -> str:
        """The topic on which answers come over an uplink; empty where none do."""
        return f"{self.topic}/answer" if uplink == self.uplink else ""

    def problems(self) -> Iterable[Problem]:
        for key, other in (("uplink", "topic"), ("topic", "uplink")):
            if getattr(self, key) is None and getattr(self, other) is not None:
                yield Problem((other,), f"{other} without {key}", f"{key}: beside it")


def read_analyze(reading: Reading) -> AnalyzeSection | None:
    """Return the section with its topic as it is sent, and reserve that topic."""
    section = reading.model(AnalyzeSection)
    if section is None or not section.topic:
        return section
    name, node, topics = section.uplink or "", reading.node, reading.host.topics
    topic = reading.own_topic(name, section.topic, node, purpose="questions", owner="analyze")
    if not topic:
        return None
    place = locate(node, ("topic",), node.place)
    topics.claim(topics.uplinks[name], f"{topic}/answer", Use(place, "answers", "analyze"))
    topics.count_subscription(topics.uplinks[name], f"{section.topic}/answer", place)
    return section.model_copy(update={"topic": topic})
