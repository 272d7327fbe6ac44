"""A sink for driver tests. It records each point's value and returns receipts that the test can commit."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from gateway.core.batch import Batch
from gateway.core.point import Value
from gateway.core.quality import describe


class FakeReceipt:
    """A receipt for one batch, which the test commits."""

    def __init__(self) -> None:
        self.is_done = False
        self.callbacks: list[Callable[[], None]] = []

    def is_committed(self) -> bool:
        return self.is_done

    def on_commit(self, callback: Callable[[], None]) -> None:
        if self.is_done:
            callback()
        else:
            self.callbacks.append(callback)

    def commit(self) -> None:
        self.is_done = True
        for callback in self.callbacks:
            callback()


class RecordingSink:
    """A sink that records every batch and each point's latest value.

    If `commits` is false, the test commits.
    """

    def __init__(self, *, commits: bool = True) -> None:
        self.commits = commits
        self.batches: list[Batch] = []
        self.receipts: deque[FakeReceipt] = deque()
        self.points: dict[str, tuple[Value, str]] = {}
        self.history: list[tuple[str, Value, str]] = []
        self.blocked = False
        self.hurries = 0

    def put(self, batch: Batch) -> FakeReceipt:
        assert not self.blocked, "put while storage pushes back"
        self.batches.append(batch)
        for point, value, quality, _time in batch.rows():
            text = describe(quality)
            assert (value is None) == text.startswith("bad"), "bad is never a number, good never nothing"
            self.points[point.name] = (value, text)
            self.history.append((point.tag, value, text))
        paper = FakeReceipt()
        paper.is_done = self.commits
        if not self.commits:
            self.receipts.append(paper)
        return paper

    def commit(self, count: int = 1 << 30) -> None:
        """Commit the oldest `count` receipts."""
        for _ in range(min(count, len(self.receipts))):
            self.receipts.popleft().commit()

    def is_blocked(self) -> bool:
        return self.blocked

    def is_hurried(self) -> bool:
        return False

    def commit_soon(self) -> None:
        self.hurries += 1

    def pause_ns(self) -> int:
        return 0

    def for_tag(self, tag: str) -> list[tuple[Value, str]]:
        """Return all values and qualities recorded for one tag."""
        return [(value, text) for name, value, text in self.history if name == tag]
