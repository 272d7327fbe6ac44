"""Recognises webhook requests that their sender repeats after status 503, a lost response or a restart.

A request is saved as a resume position before its values. That it was answered is saved with the next
request, or at a stop, so that it costs no commit.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import msgspec

from gateway.core.batch import Batch
from gateway.core.contracts.resume import ResumePositions
from gateway.kit.messages.redeliveries import Redeliveries, mark_possible_repeats

# Limit (HTTP driver): Webhook requests of one link that are remembered to recognise retries.
# Beyond: The retry of an older request is stored again.
REMEMBERED_MAX: Final = 4096
# Limit (HTTP driver): Webhook requests of one link that are remembered across a restart.
# Beyond: The retry of an older request is stored again.
SAVED_MAX: Final = 256
# A request's number and identity, and the stored records of answered requests, by their distance from it.
_POSITION: Final = msgspec.msgpack.Decoder(tuple[int, bytes, dict[int, int]])
_ANSWERS_MAX: Final = 16  # in one position
_ALL: Final = 1 << 62


@dataclass(slots=True)
class Progress:
    """The progress of one request, across its attempts. A reading is a pair of a record and a device."""

    readings: int = 0  # taken so far, in the order of the body
    doubtful: int = 0  # the first readings, which may have been stored without a response
    stored_records: int = 0
    is_open: bool = False  # an attempt has had no response yet, so its sender may have timed out


class Attempt:
    """One attempt to deliver a request."""

    def __init__(self, identity: bytes, progress: Progress, *, may_repeat: bool, started_ns: int) -> None:
        """`started_ns` is the wall clock time since which all requests are remembered."""
        self.identity: Final = identity
        self.progress: Final = progress
        self.number = 0  # of its position, once it has one
        self._may_repeat: Final = may_repeat
        self._started_ns: Final = started_ns
        self._redeliveries: Final = Redeliveries()

    def mark(self, batches: Sequence[Batch]) -> None:
        """Mark the values of the next reading if an earlier attempt may have delivered them."""
        if is_doubtful := self.progress.readings < self.progress.doubtful:
            mark_possible_repeats(batches)
        may_repeat = is_doubtful or self._may_repeat
        self._redeliveries.mark([batch for batch in batches if may_repeat or self._is_old(batch)])

    def _is_old(self, batch: Batch) -> bool:
        times = batch.source_time_ns
        return any(ns and ns < self._started_ns for ns in (times if isinstance(times, tuple) else (times,)))


def _key(number: int) -> str:
    return f"{number % SAVED_MAX:x}"


class Retries:
    """The recent requests of one link."""

    def __init__(self, started_ns: int) -> None:
        self._started_ns: Final = started_ns
        self._recent: Final[OrderedDict[bytes, Progress]] = OrderedDict()
        self._positions: ResumePositions | None = None
        self._number, self._identity = 0, b""  # of the last saved request
        self._saved_answers: dict[int, int] = {}  # those in its position
        self._answers: dict[int, int] = {}  # the stored records of requests, by number, until they are saved

    def restore(self, positions: ResumePositions) -> None:
        """Continue from the requests of the previous run."""
        self._positions = positions
        saved = filter(None, (positions.get(_key(number)) for number in range(SAVED_MAX)))
        requests = sorted(map(_POSITION.decode, saved))
        stored = {number - back: count for number, _, answers in requests for back, count in answers.items()}
        for number, identity, _ in requests:
            is_answered, self._number = number in stored, number
            self._recent[identity] = (
                Progress(_ALL, 0, stored[number]) if is_answered else Progress(doubtful=_ALL)
            )

    def doubt(self, identities: Sequence[bytes]) -> None:
        """Note requests that an earlier run may have published without storing them."""
        self._recent.update((identity, Progress(doubtful=_ALL)) for identity in identities)

    def attempt(self, path: str, key: str, body: bytes) -> Attempt:
        """Return the attempt for a request. `key` is its `Idempotency-Key`, or empty.

        With the same key and body, it continues where the earlier attempt stopped. The same body without a
        key may be a new event, so it is passed on again, and only marked.
        """
        digest = hashlib.sha256(repr((path, key)).encode())
        digest.update(body)
        earlier = self._recent.get(identity := digest.digest()[:8])
        doubtful = 0 if earlier is None else _ALL if earlier.is_open else earlier.doubtful
        progress = earlier if key and earlier else Progress(doubtful=doubtful)
        progress.is_open = True
        self._recent[identity] = progress
        if len(self._recent) > REMEMBERED_MAX:
            self._recent.popitem(last=False)
        may_repeat = earlier is not None and not key
        return Attempt(identity, progress, may_repeat=may_repeat, started_ns=self._started_ns)

    def begin(self, attempt: Attempt) -> None:
        """Save an attempt, unless that is done. Call it before its values are put."""
        if not attempt.number:
            self._save_next(attempt.identity)
            attempt.number = self._number

    def end(self, attempt: Attempt, *, is_answered: bool) -> None:
        """Note whether an attempt has had status 200. Call it again if that response is lost."""
        progress = attempt.progress
        progress.is_open = False
        if not is_answered:
            progress.doubtful = max(progress.doubtful, progress.readings)
            self._answers.pop(attempt.number, None)
            return
        progress.readings, progress.doubtful = _ALL, 0
        if attempt.number:
            self._answers[attempt.number] = progress.stored_records

    def save(self) -> None:
        """Save which requests were answered."""
        if self._answers:
            self._save_last()
        while self._answers:
            self._save_next(b"")

    def _save_next(self, identity: bytes) -> None:
        self._number, self._identity, self._saved_answers = self._number + 1, identity, {}
        self._save_last()

    def _save_last(self) -> None:
        while self._answers and len(self._saved_answers) < _ANSWERS_MAX:
            number, stored = self._answers.popitem()
            self._saved_answers[self._number - number] = stored
        if self._positions is not None:
            position = msgspec.msgpack.encode((self._number, self._identity, self._saved_answers))
            self._positions.put_all((), {_key(self._number): position})

    def forget_progress(self) -> None:
        """Let unanswered requests start again, because a reload has changed who reads the records."""
        for identity, progress in self._recent.items():
            if 0 < progress.readings < _ALL:
                self._recent[identity] = Progress(doubtful=_ALL)
