"""Drop duplicate messages from a gateway and report missing ones. Python 3.8+, standard library only.

A gateway resends unacknowledged messages after a broken connection, a restart or a power cut. Each message
carries the gateway's run `e` (epoch), the record's sequence number `n` within that run, and `p` (part) if one
record became several messages on one topic. A message is identified by (gateway, e, n, topic, p).

    from deduplicate import Deduplicator

    known = Deduplicator.load("known.json")
    if known.accept("gw", topic, payload["e"], payload["n"], payload.get("p", 0)):
        store(topic, payload)
    ...
    known.save("known.json")            # atomic; store first, then save

Also pass in the gateway's status topic with `known.status("gw", payload)`: live messages only, not the
retained copy at the start of a subscription. Its `delivered` field lets the state shrink to a few numbers,
and `gaps` compares against its `committed` field.

Save only after the accepted messages are safely stored; a crash in between delivers them to you again. If
even that must not happen, store `known.to_json()` in the same transaction as the values.

It also works as a filter after any subscriber that prints lines of `retained topic payload`:

    mosquitto_sub -t 'plant/#' -t 'gateway/+/status' -q 1 -F '%r %t %p' |
        python3 deduplicate.py --gateway gw --state known.json
"""

from __future__ import annotations

import argparse
import json
import os
import sys
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator
from typing import Any, TextIO

FORMAT = 1
RANGES_MAX = 4096  # maximum number of contiguous ranges of sequence numbers per epoch
OPEN_MAX = 1_000_000  # maximum number of tracked messages whose records may still have more messages
EPOCHS_MAX = 1024  # per gateway; each run of the gateway is one epoch
EVERYTHING = 1 << 64  # greater than any sequence number


class Ranges:
    """A set of integers stored as contiguous ranges, so that its size depends only on the number of gaps."""

    def __init__(self, runs: Iterable[Iterable[int]] = ()) -> None:
        self.firsts: list[int] = []
        self.lasts: list[int] = []
        for first, last in runs:
            self.firsts.append(first)
            self.lasts.append(last)

    def __contains__(self, number: int) -> bool:
        at = bisect_right(self.firsts, number) - 1
        return at >= 0 and number <= self.lasts[at]

    def __len__(self) -> int:
        return len(self.firsts)

    def __iter__(self) -> Iterator[tuple[int, int]]:
        return iter([(first, self.lasts[at]) for at, first in enumerate(self.firsts)])

    def add(self, number: int) -> bool:
        """Add a number and return whether it was new."""
        firsts, lasts = self.firsts, self.lasts
        if lasts and lasts[-1] + 1 == number:  # the common case
            lasts[-1] = number
            return True
        at = bisect_right(firsts, number)
        if at and number <= lasts[at - 1]:
            return False
        touches_below = at > 0 and lasts[at - 1] + 1 == number
        touches_above = at < len(firsts) and firsts[at] == number + 1
        if touches_below and touches_above:
            lasts[at - 1] = lasts.pop(at)
            del firsts[at]
        elif touches_below:
            lasts[at - 1] = number
        elif touches_above:
            firsts[at] = number
        else:
            firsts.insert(at, number)
            lasts.insert(at, number)
        return True

    def drop_first(self) -> None:
        """Discard the lowest range."""
        del self.firsts[0], self.lasts[0]

    def missing(self, first: int, last: int) -> list[tuple[int, int]]:
        """Return the ranges of numbers between `first` and `last` that are not in the set."""
        gaps = []
        at = bisect_left(self.lasts, first)
        while at < len(self.firsts) and self.firsts[at] <= last:
            if self.firsts[at] > first:
                gaps.append((first, self.firsts[at] - 1))
            first = self.lasts[at] + 1
            at += 1
        if first <= last:
            gaps.append((first, last))
        return gaps


class Gap:
    """A range of sequence numbers in one epoch that the gateway has committed to disk but that never arrived
    here.

    If `is_final` is true, the broker has acknowledged everything around them, so they will not be resent
    automatically. Otherwise they are still queued at the gateway. If a gateway publishes to several brokers,
    or you do not subscribe to all of its rules, there are gaps that are not losses.
    """

    def __init__(self, epoch: int, first: int, last: int, *, is_final: bool) -> None:
        self.epoch, self.first, self.last, self.is_final = epoch, first, last, is_final

    def __repr__(self) -> str:
        state = "lost in transit" if self.is_final else "not delivered yet"
        return f"epoch {self.epoch}: {self.first} to {self.last} {state}"


class _Epoch:
    """The state for one run of a gateway."""

    def __init__(self) -> None:
        self.seen = Ranges()  # records of which at least one message has arrived
        self.settled = 0  # records up to this number have no further messages
        self.committed = 0  # records up to this number are on the gateway's disk
        self.open: dict[int, set[tuple[str, int]]] = {}  # record above `settled` → its messages seen so far


class Deduplicator:
    """Tracks which messages have already arrived. It never drops a message that has not arrived before.

    Set `one_message` if each record becomes exactly one message: no topic template contains `{tag}`, and no
    driver delivers bursts of events. The sequence number then identifies a message, and only ranges are
    stored.

    Memory use is bounded. At a limit, the oldest entries are evicted and counted in `forgotten`. Their
    messages would be accepted again, which causes a duplicate but never a loss.
    """

    def __init__(
        self,
        *,
        one_message: bool = False,
        ranges_max: int = RANGES_MAX,
        open_max: int = OPEN_MAX,
        epochs_max: int = EPOCHS_MAX,
    ) -> None:
        self.accepted = 0
        self.duplicates = 0
        self.forgotten = 0
        self._one_message = one_message
        self._ranges_max = ranges_max
        self._open_max = open_max
        self._epochs_max = epochs_max
        self._open = 0  # total number of messages in the `open` sets
        self._gateways: dict[str, dict[int, _Epoch]] = {}

    def accept(self, gateway: str, topic: str, epoch: int, seq: int, part: int = 0) -> bool:
        """Record a message and return whether it is new."""
        state = self._epoch(gateway, epoch)
        is_new_record = state.seen.add(seq)
        if is_new_record and len(state.seen) > self._ranges_max:
            state.seen.drop_first()
            self.forgotten += 1
        if self._one_message:
            return self._count(is_new_record)
        messages = state.open.get(seq)
        if messages is None:
            if seq <= state.settled and not is_new_record:
                return self._count(False)
            messages = state.open[seq] = set()
        if (topic, part) in messages:
            return self._count(False)
        messages.add((topic, part))
        self._open += 1
        if self._open > self._open_max:
            self._forget_open()
        return self._count(True)

    def status(self, gateway: str, payload: dict[str, Any], *, is_retained: bool = False) -> None:
        """Process a gateway's status message. Other messages, and statuses of other versions, are ignored.

        A retained copy arrives ahead of the messages that the broker has queued, so its `delivered` field is
        not used.
        """
        committed, delivered = payload.get("committed"), payload.get("delivered")
        if committed:
            state = self._epoch(gateway, committed[0])
            state.committed = max(state.committed, committed[1])
        if delivered and not is_retained:
            self._settle(gateway, delivered[0], delivered[1])

    def gaps(self, gateway: str) -> list[Gap]:
        """Return the missing ranges up to the last known committed number of each epoch."""
        gaps = []
        for epoch, state in sorted(self._gateways.get(gateway, {}).items()):
            for first, last in state.seen.missing(1, state.committed):
                if first <= state.settled < last:
                    gaps.append(Gap(epoch, first, state.settled, is_final=True))
                    first = state.settled + 1
                gaps.append(Gap(epoch, first, last, is_final=last <= state.settled))
        return gaps

    # State

    def to_json(self) -> str:
        """Serialise the complete state as JSON."""
        gateways = {
            gateway: {
                str(epoch): {
                    "seen": list(state.seen),
                    "settled": state.settled,
                    "committed": state.committed,
                    "open": [[seq, sorted(messages)] for seq, messages in sorted(state.open.items())],
                }
                for epoch, state in epochs.items()
            }
            for gateway, epochs in self._gateways.items()
        }
        return json.dumps({"format": FORMAT, "forgotten": self.forgotten, "gateways": gateways})

    @classmethod
    def from_json(cls, text: str, **limits: Any) -> Deduplicator:
        """Restore a deduplicator from the output of `to_json`. Raises `ValueError` for any other text."""
        deduplicator = cls(**limits)
        data = json.loads(text)
        if not isinstance(data, dict) or data.get("format") != FORMAT:
            raise ValueError(f"found other data, expected a deduplicator state of format {FORMAT}")
        deduplicator.forgotten = data["forgotten"]
        for gateway, epochs in data["gateways"].items():
            for epoch, saved in epochs.items():
                state = deduplicator._epoch(gateway, int(epoch))
                state.seen = Ranges(saved["seen"])
                state.settled, state.committed = saved["settled"], saved["committed"]
                state.open = {
                    seq: {(topic, part) for topic, part in messages} for seq, messages in saved["open"]
                }
                deduplicator._open += sum(len(messages) for messages in state.open.values())
        return deduplicator

    def save(self, path: str) -> None:
        """Save the state atomically and durably: after a crash, the file holds either the old or the new
        state.
        """
        temporary = path + ".new"
        with open(temporary, "w", encoding="utf-8") as file:
            file.write(self.to_json())
            file.flush()
            os.fsync(file.fileno())
        os.replace(temporary, path)
        directory = os.open(os.path.dirname(os.path.abspath(path)), os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)

    @classmethod
    def load(cls, path: str, **limits: Any) -> Deduplicator:
        """Load a saved state, or return an empty deduplicator if the file does not exist.

        Raises `ValueError` or `OSError`.
        """
        try:
            with open(path, encoding="utf-8") as file:
                return cls.from_json(file.read(), **limits)
        except FileNotFoundError:
            return cls(**limits)

    # Internals

    def _count(self, is_new: bool) -> bool:
        if is_new:
            self.accepted += 1
        else:
            self.duplicates += 1
        return is_new

    def _epoch(self, gateway: str, epoch: int) -> _Epoch:
        epochs = self._gateways.setdefault(gateway, {})
        state = epochs.get(epoch)
        if state is None:
            state = epochs[epoch] = _Epoch()
            if len(epochs) > self._epochs_max:
                oldest = min(other_epoch for other_epoch in epochs if other_epoch != epoch)
                self._open -= sum(len(messages) for messages in epochs.pop(oldest).open.values())
                self.forgotten += 1
        return state

    def _settle(self, gateway: str, epoch: int, seq: int) -> None:
        """Mark all records up to (epoch, seq) as complete: the broker acknowledged them before it received
        the status.
        """
        for other_epoch, state in self._gateways.get(gateway, {}).items():
            if other_epoch <= epoch:
                upto = seq if other_epoch == epoch else EVERYTHING
                state.settled = max(state.settled, upto)
                for done in [number for number in state.open if number <= upto]:
                    self._open -= len(state.open.pop(done))

    def _forget_open(self) -> None:
        """Evict the oldest half of the open records, epoch by epoch, until the limit is met."""
        for epochs in self._gateways.values():
            for epoch in sorted(epochs):
                opened = epochs[epoch].open
                for seq in sorted(opened)[: max(1, len(opened) // 2)] if opened else ():
                    self._open -= len(opened.pop(seq))
                    self.forgotten += 1
                if self._open <= self._open_max:
                    return


def _filter(lines: Iterable[str], out: TextIO, *, gateway: str, known: Deduplicator) -> None:
    for line in lines:
        retained, topic, payload = line.rstrip("\n").split(" ", 2)
        try:
            message = json.loads(payload)
        except ValueError:
            message = None
        if not isinstance(message, dict):
            out.write(line)  # not a JSON object, so it cannot be deduplicated
        elif "committed" in message:
            known.status(gateway, message, is_retained=retained == "1")
        elif not {"e", "n"} <= set(message) or known.accept(
            gateway, topic, message["e"], message["n"], message.get("p", 0)
        ):
            out.write(line)


def main(arguments: list[str] | None = None) -> int:
    """Filter standard input to standard output, and report duplicates and gaps on standard error.

    Return 1 if there are gaps.
    """
    parser = argparse.ArgumentParser(description="Drop duplicate messages from a gateway.")
    parser.add_argument("--gateway", required=True, help="gateway name, used as the key in the state")
    parser.add_argument("--state", help="file in which to keep the state; default: in memory only")
    parser.add_argument("--one-message", action="store_true", help="no topic template contains {tag}")
    options = parser.parse_args(arguments)
    limits = {"one_message": options.one_message}
    deduplicator = Deduplicator.load(options.state, **limits) if options.state else Deduplicator(**limits)
    try:
        _filter(sys.stdin, sys.stdout, gateway=options.gateway, known=deduplicator)
    except KeyboardInterrupt:
        pass
    sys.stdout.flush()
    if options.state:
        deduplicator.save(options.state)
    gaps = deduplicator.gaps(options.gateway)
    sys.stderr.write(f"{deduplicator.accepted} new, {deduplicator.duplicates} duplicates\n")
    for gap in gaps:
        sys.stderr.write(f"missing: {gap}\n")
    return 1 if gaps else 0


if __name__ == "__main__":
    sys.exit(main())
