"""Records the first use of each topic on a broker, without a string for every tag of a large site."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, Generic, NamedTuple, TypeVar

Use = TypeVar("Use")


class TagTopics(NamedTuple, Generic[Use]):
    """The topics of several tags that differ only in the tag's name, which contains no slash."""

    around_tag: Sequence[str]  # the fixed strings around each occurrence of the name; at least two
    tags: Sequence[str]
    use_of: Callable[[str], Use]


class TopicClaims(Generic[Use]):
    """The topics in use on one broker.

    Two topics can be equal only if they have the same number of levels and the same parent levels. So
    `TagTopics` stay unexpanded for as long as nothing else is claimed below their fixed parent levels.
    """

    def __init__(self) -> None:
        self._uses: Final[dict[str, Use]] = {}
        # Both are keyed by the number of slashes in the topic, and by parent levels such as "site/pump/".
        self._occupied: Final[set[tuple[int, str]]] = set()  # includes the parents of each entry
        self._unexpanded: Final[dict[tuple[int, str], TagTopics[Use]]] = {}

    def claim(self, topic: str, use: Use) -> Use:
        """Record a use of a topic, and return its first use."""
        self._occupy(topic.count("/"), _parent(topic))
        return self._uses.setdefault(topic, use)

    def claim_all(self, topics: TagTopics[Use]) -> bool:
        """Record all topics and return True if none can be in use. Otherwise record none of them."""
        slashes, parent = sum(text.count("/") for text in topics.around_tag), _parent(topics.around_tag[0])
        if parent:
            self._occupy(slashes, _parent(parent[:-1]))
        if (slashes, parent) in self._occupied or (slashes, parent) in self._unexpanded:
            return False
        self._unexpanded[slashes, parent] = topics
        return True

    def _occupy(self, slashes: int, parent: str) -> None:
        """Mark `parent` and the levels above it as occupied, and expand the topics recorded for them."""
        expanded: list[TagTopics[Use]] = []
        while (slashes, parent) not in self._occupied:
            self._occupied.add((slashes, parent))
            if (topics := self._unexpanded.pop((slashes, parent), None)) is not None:
                expanded.append(topics)
            parent = _parent(parent[:-1])
        for topics in expanded:
            for tag in topics.tags:
                self.claim(tag.join(topics.around_tag), topics.use_of(tag))


def _parent(topic: str) -> str:
    """Return a topic up to and including its last slash."""
    return topic[: topic.rfind("/") + 1]
