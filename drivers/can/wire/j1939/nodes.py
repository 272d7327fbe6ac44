"""Tracks which node has which address, from the received address claims (J1939-81 §4.2)."""

from __future__ import annotations

from typing import Final

from drivers.can.wire.j1939.identifier import ADDRESS_MAX, address_text
from drivers.can.wire.j1939.name import NamePattern, text

_MS: Final = 1_000_000
MOVING_NS: Final = 250 * _MS
"""How long frames from a node's old address are still expected after it has claimed a new one."""
IDLE_TIMEOUT_NS: Final = 10_000 * _MS
"""If two addresses share a NAME, one that has been idle for this long is removed."""


class NodeTable:
    """Finds nodes by NAME. If two addresses claim the same NAME, neither is used."""

    def __init__(self) -> None:
        self.names: dict[int, int] = {}  # NAME by address
        self._vacated: dict[int, tuple[int, int]] = {}  # old address → (NAME, time it moved)
        self._duplicates: dict[int, dict[int, int]] = {}  # duplicate NAME → address → time last seen

    def record_claim(self, source: int, name: int, now_ns: int) -> bool:
        """Record an address claim and return whether the table changed."""
        if source > ADDRESS_MAX:  # Cannot Claim Address message
            return self._remove_name(name)
        if name in self._duplicates and source in self._duplicates[name]:
            self._duplicates[name][source] = now_ns
            return False
        if self.names.get(source) == name:
            return False
        left = self._vacated.pop(source, None)
        replaced = self.names.pop(source, None)
        if replaced is not None:
            self._remove_duplicate(replaced, source)
        before = next((address for address, node_name in self.names.items() if node_name == name), None)
        self.names[source] = name
        if before is None:
            return True
        if left is not None and left[0] == name:  # two nodes alternately claim this NAME
            self._duplicates[name] = {before: now_ns, source: now_ns}
        else:
            del self.names[before]
            self._vacated[before] = (name, now_ns)
        return True

    def record_frame(self, source: int, now_ns: int) -> bool:
        """Record a frame from a watched address. Return True if it reveals that two nodes share a NAME."""
        left = self._vacated.get(source)
        if left is not None and now_ns > left[1] + MOVING_NS:
            name = left[0]
            del self._vacated[source]
            other = next((address for address, node_name in self.names.items() if node_name == name), None)
            if other is not None:
                self.names[source] = name
                self._duplicates[name] = {source: now_ns, other: now_ns}
                return True
        for addresses in self._duplicates.values():
            if source in addresses:
                addresses[source] = now_ns
        return False

    def is_watched(self, source: int) -> bool:
        """Return whether `record_frame` must be called for each frame from this address."""
        return source in self._vacated or any(source in addresses for addresses in self._duplicates.values())

    def on_deadline(self, now_ns: int) -> bool:
        """Remove idle addresses of duplicate NAMEs and return whether the table changed."""
        for address in [
            source for source, left in self._vacated.items() if now_ns > left[1] + IDLE_TIMEOUT_NS
        ]:
            del self._vacated[address]
        is_new = False
        for name, addresses in [*self._duplicates.items()]:
            for address in [
                source for source, seen_ns in addresses.items() if now_ns > seen_ns + IDLE_TIMEOUT_NS
            ]:
                self.names.pop(address, None)
                self._remove_duplicate(name, address)
                is_new = True
        return is_new

    def deadline_ns(self) -> int | None:
        """Return when `on_deadline` must next be called, or None."""
        times = [seen_ns for addresses in self._duplicates.values() for seen_ns in addresses.values()]
        times += [left[1] for left in self._vacated.values()]
        return min(times) + IDLE_TIMEOUT_NS + 1 if times else None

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
        if expected is not None and expected not in self.names and expected not in self._vacated:
            return expected, ""
        return None, "no node with this NAME has claimed an address"

    def clear(self) -> None:
        """Remove all nodes, because addresses may change while the bus is down."""
        self.names.clear()
        self._vacated.clear()
        self._duplicates.clear()

    def _remove_name(self, name: int) -> bool:
        addresses = [address for address, node_name in self.names.items() if node_name == name]
        if len(addresses) != 1:
            return False
        del self.names[addresses[0]]
        return True

    def _remove_duplicate(self, name: int, address: int) -> None:
        addresses = self._duplicates.get(name)
        if addresses is not None:
            addresses.pop(address, None)
            if len(addresses) < 2:
                del self._duplicates[name]
