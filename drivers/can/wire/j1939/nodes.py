"""Tracks which node has which address, from the received address claims (J1939-81 §4.2)."""

from __future__ import annotations

from typing import Final

from drivers.can.wire.j1939.identifier import ADDRESS_MAX, address_text
from drivers.can.wire.j1939.name import NamePattern, text

_MS: Final = 1_000_000
MOVING_NS: Final = 250 * _MS
"""How long frames from a node's old address are still expected after it has claimed a new one."""
SILENT_NS: Final = 10_000 * _MS
"""If two addresses share a NAME, one that has been idle for this long is removed."""


class NodeTable:
    """Finds nodes by NAME. If two addresses claim the same NAME, neither is used."""

    def __init__(self) -> None:
        self.names: dict[int, int] = {}  # NAME by address
        self._left: dict[int, tuple[int, int]] = {}  # old address → (NAME, time it moved)
        self._twins: dict[int, dict[int, int]] = {}  # duplicate NAME → address → time last seen

    def claimed(self, source: int, name: int, now_ns: int) -> bool:
        """Record an address claim and return whether the table changed."""
        if source > ADDRESS_MAX:  # Cannot Claim Address message
            return self._forget(name)
        if name in self._twins and source in self._twins[name]:
            self._twins[name][source] = now_ns
            return False
        if self.names.get(source) == name:
            return False
        left = self._left.pop(source, None)
        replaced = self.names.pop(source, None)
        if replaced is not None:
            self._leave_twins(replaced, source)
        before = next((address for address, node_name in self.names.items() if node_name == name), None)
        self.names[source] = name
        if before is None:
            return True
        if left is not None and left[0] == name:  # two nodes alternately claim this NAME
            self._twins[name] = {before: now_ns, source: now_ns}
        else:
            del self.names[before]
            self._left[before] = (name, now_ns)
        return True

    def heard(self, source: int, now_ns: int) -> bool:
        """Record a frame from a watched address. Return True if it reveals that two nodes share a NAME."""
        left = self._left.get(source)
        if left is not None and now_ns > left[1] + MOVING_NS:
            name = left[0]
            del self._left[source]
            other = next((address for address, node_name in self.names.items() if node_name == name), None)
            if other is not None:
                self.names[source] = name
                self._twins[name] = {source: now_ns, other: now_ns}
                return True
        for addresses in self._twins.values():
            if source in addresses:
                addresses[source] = now_ns
        return False

    def is_watched(self, source: int) -> bool:
        """Return whether `heard` must be called for each frame from this address."""
        return source in self._left or any(source in addresses for addresses in self._twins.values())

    def on_deadline(self, now_ns: int) -> bool:
        """Remove idle addresses of duplicate NAMEs and return whether the table changed."""
        for address in [source for source, left in self._left.items() if now_ns > left[1] + SILENT_NS]:
            del self._left[address]
        is_new = False
        for name, addresses in [*self._twins.items()]:
            for address in [source for source, seen_ns in addresses.items() if now_ns > seen_ns + SILENT_NS]:
                self.names.pop(address, None)
                self._leave_twins(name, address)
                is_new = True
        return is_new

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` must next be called, or None."""
        times = [seen_ns for addresses in self._twins.values() for seen_ns in addresses.values()]
        times += [left[1] for left in self._left.values()]
        return min(times) + SILENT_NS + 1 if times else None

    def find(self, pattern: NamePattern) -> tuple[int | None, str]:
        """Return (address, "") for the node that matches the pattern, or (None, reason)."""
        matches = [(address, name) for address, name in self.names.items() if pattern.matches(name)]
        expected = pattern.expected_at
        at_usual = [name for address, name in matches if address == expected]
        if len(matches) == 1:
            return matches[0][0], ""
        if at_usual and [name for _, name in matches].count(at_usual[0]) == 1:
            return expected, ""  # several match: use the one at the expected address
        if matches:
            listing = " and ".join(
                f"{text(name)} at {address_text(address)}" for address, name in sorted(matches)
            )
            return None, f"more than one node has this NAME: {listing}"
        if expected is not None and expected not in self.names and expected not in self._left:
            return expected, ""
        return None, "no node with this NAME has claimed an address"

    def clear(self) -> None:
        """Remove all nodes, because addresses may change while the bus is down."""
        self.names.clear()
        self._left.clear()
        self._twins.clear()

    def _forget(self, name: int) -> bool:
        addresses = [address for address, node_name in self.names.items() if node_name == name]
        if len(addresses) != 1:
            return False
        del self.names[addresses[0]]
        return True

    def _leave_twins(self, name: int, address: int) -> None:
        addresses = self._twins.get(name)
        if addresses is not None:
            addresses.pop(address, None)
            if len(addresses) < 2:
                del self._twins[name]
