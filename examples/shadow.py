"""The cloud side of a device shadow: a program's own copy of it. Python 3.9+, standard library only.

    from shadow import Shadow

    shadow = Shadow.load("press.json")
    shadow.hear(payload)                    # a message from `plant/press/shadow`
    shadow.want({"sp": 80})                 # the gateway writes it to the device
    message = shadow.next_message()         # publish to `plant/press/shadow/set`, until it is None
    shadow.save("press.json")
    shadow.desired, shadow.reported, shadow.delta

Both sides may be changed while they are disconnected, and messages may be lost, duplicated or delayed. Call
`greet` after each connect. With paho-mqtt, this file is also a program that shows a shadow and sets the given
values:

    python3 shadow.py --broker 127.0.0.1:1883 --topic plant/press/shadow sp=80
"""

from __future__ import annotations

import argparse
import json
import os
import secrets
import sys
import time
from collections.abc import Callable
from typing import Any

FORMAT = 1
PARTS = ("desired", "reported", "quality", "delta", "documents")
Change = tuple[int, str, bool, Any]  # change number (ms since 1970), site, False for a removal, value
Leaves = dict[str, list[Change]]  # changes by the remainder of the path


class Shadow:
    """A local copy of one shadow.

    `has` maps each site to the number up to which all its changes have been received.
    """

    def __init__(
        self,
        site: str = "",
        now_ms: Callable[[], int] = lambda: int(time.time() * 1000),
        both_changed: str = "newest",
    ) -> None:
        """Create an empty shadow.

        `site` is a name without `/`. It must be unique, and must not be reused after the state file was lost.
        `both_changed` is the conflict rule, as in the gateway's `sync` section.
        """
        self.site = site or f"cloud-{secrets.token_hex(3)}"
        self.both_changed = both_changed
        self.has: dict[str, int] = {}
        self.paths: dict[str, list[Change]] = {}
        self.gateway_has: dict[str, int] = {}  # the gateway's `has`, as far as known
        self.owes_answer = True
        self.missed = True  # whether a message from the gateway may have been missed
        self._now_ms = now_ms

    @property
    def desired(self) -> dict[str, Any]:
        """The desired values, by name."""
        return self._part("desired")

    @property
    def reported(self) -> dict[str, Any]:
        """The values that the device reports. A value that is not good also appears in `quality`."""
        return self._part("reported")

    @property
    def quality(self) -> dict[str, str]:
        """The quality of each reported value that is bad or uncertain."""
        return self._part("quality")

    @property
    def delta(self) -> dict[str, str]:
        """For each desired value that the device does not report yet, the reason."""
        return self._part("delta")

    @property
    def documents(self) -> dict[str, Any]:
        """The documents of a document topic, by name."""
        return self._part("documents")

    def _part(self, part: str) -> dict[str, Any]:
        """Return the resolved values of one part, by name.

        Objects and lists that the gateway stores in pieces are reassembled.
        """
        by_name: dict[str, Leaves] = {}
        for path, changes in self.paths.items():
            path_part, _, name = path.partition("/")
            if path_part == part:
                top_name = name.partition("/")[0]
                name = top_name if f"{part}/{top_name}" in self.paths else name  # a file name may contain a /
                by_name.setdefault(name, {})[path[len(part) + 1 + len(name) :]] = changes
        rule = self.both_changed if part in {"desired", "documents"} else "newest"
        resolved = {name: _resolve(leaves, rule) for name, leaves in by_name.items()}
        return {name: entry[1] for name, entry in resolved.items() if entry is not None}

    def versions(self, name: str, part: str = "documents") -> dict[str, Any]:
        """Return the conflicting versions of a value, by site.

        With the rule `ask`, call `want` to choose one.
        """
        return {site: value for _, site, _, value in self.paths.get(f"{part}/{name}", [])}

    def add(self, counts: dict[str, float], part: str = "documents") -> None:
        """Increment counters under the rule `sum`, such as {"shift/good": 2}.

        Concurrent increments by other sites are kept.
        """
        values = {}
        previous = {name: self.paths.get(f"{part}/{name}", []) for name in counts}
        for name, more in counts.items():
            values[name] = more + sum([change[3] or 0 for change in previous[name] if change[1] == self.site])
        self.want(values, part)
        for name, before in previous.items():
            self.paths[f"{part}/{name}"] += [change for change in before if change[1] != self.site]

    def want(self, values: dict[str, Any], part: str = "desired") -> None:
        """Set desired values, or documents if `part` is `documents`. A value of None removes the entry."""
        replaced = [change[0] for name in values for change in self.paths.get(f"{part}/{name}", [])]
        number = self.has[self.site] = max(max([self.has.get(self.site, 0), *replaced]) + 1, self._now_ms())
        for name, value in values.items():
            self.paths[f"{part}/{name}"] = [(number, self.site, value is not None, value)]

    def greet(self) -> None:
        """Schedule a handshake message. Call this after each new connection."""
        self.owes_answer = self.missed = True

    def hear(self, payload: str | bytes) -> None:
        """Apply a message from the gateway."""
        message = json.loads(payload)
        if message.get("format", FORMAT) != FORMAT:
            raise ValueError(f"found format {message['format']}, expected {FORMAT}")
        self.gateway_has = (
            _merge_highest(message["has"], self.gateway_has) if message.get("heard") else message["has"]
        )
        after = message.get("after", {})
        received = self._changes_in(message)
        self.owes_answer |= bool(received) or any(
            number > self.has.get(site, 0) for site, number in self.gateway_has.items()
        )
        is_incomplete = any(number > self.has.get(site, 0) for site, number in after.items())
        self.missed |= is_incomplete
        if is_incomplete or not (received or message.get("everything")):
            return  # the gateway resends what was lost once it receives the reply
        for path, remote in received.items():
            local = self.paths.get(path, [])
            retained = [
                change for change in local if change in remote or not _is_received(message["has"], change)
            ]
            new = [change for change in remote if change not in local and not _is_received(self.has, change)]
            if retained or new:
                self.paths[path] = retained + new
        if message.get("everything"):
            self.paths = {
                path: retained
                for path, changes in self.paths.items()
                if (
                    retained := [
                        change
                        for change in changes
                        if path in received or not _is_received(message["has"], change)
                    ]
                )
            }
        for site, number in message["has"].items():
            self.has[site] = max(self.has.get(site, 0), min(number, message.get("upto", number)))

    @staticmethod
    def _changes_in(message: dict[str, Any]) -> dict[str, list[Change]]:
        changes: dict[str, list[Change]] = {}
        for group in message.get("changes", []):
            number, site = group["at"], group.get("by", message["from"])
            for part in PARTS:
                for name, value in group.get(part, {}).items():
                    changes.setdefault(f"{part}/{name}", []).append((number, site, True, value))
            for path in group.get("removed", []):
                changes.setdefault(path, []).append((number, site, False, None))
        return changes

    def next_message(self) -> str | None:
        """Return the next message for the gateway, or None if it is up to date.

        The message is assumed to be delivered; call `greet` if that is in doubt.
        """
        groups: dict[tuple[int, str], dict[str, Any]] = {}
        for path, changes in self.paths.items():
            if all(_is_received(self.gateway_has, change) for change in changes):
                continue
            part, _, name = path.partition("/")
            for number, site, is_there, value in changes:
                group = groups.setdefault((number, site), {"by": site, "at": number})
                if is_there:
                    group.setdefault(part, {})[name] = value
                else:
                    group.setdefault("removed", []).append(path)
        if not groups and not self.owes_answer:
            return None
        message = {
            "from": self.site,
            "has": self.has,
            "after": self.gateway_has,
            "changes": [groups[key] for key in sorted(groups)],
        }
        if not self.missed:
            message["heard"] = True
        self.owes_answer = self.missed = False
        self.gateway_has = _merge_highest(self.has, self.gateway_has)
        return json.dumps(message)

    @classmethod
    def load(cls, path: str) -> Shadow:
        """Load a shadow from a file, or return a new one if the file does not exist."""
        shadow = cls()
        if os.path.exists(path):
            with open(path, encoding="utf-8") as file:
                saved = json.load(file)
            shadow.site, shadow.has, shadow.gateway_has = saved["site"], saved["has"], saved["told"]
            shadow.paths = {
                name: [tuple(change) for change in changes] for name, changes in saved["paths"].items()
            }
        return shadow

    def save(self, path: str) -> None:
        """Save the shadow atomically: after a crash, the file holds either the old or the new state."""
        saved = {"site": self.site, "has": self.has, "told": self.gateway_has, "paths": self.paths}
        with open(f"{path}.new", "w", encoding="utf-8") as file:
            json.dump(saved, file)
            file.flush()
            os.fsync(file.fileno())
        os.replace(f"{path}.new", path)


def _resolve(leaves: Leaves, rule: str, since: int = 0) -> tuple[int, Any] | None:
    """Resolve conflicts by `rule` and return (number, value), or None if there is no value.

    An object is assembled from its fields and a list from its elements, ignoring any that are older than
    their parent.
    """
    changes = sorted(leaves.get("", []), key=lambda change: change[:2])
    present = [change for change in changes if change[2]]
    if not present or changes[-1][0] < since:
        return None
    number, _, is_there, value = changes[-1]
    numbers = [
        change[3]
        for change in present
        if isinstance(change[3], (int, float)) and not isinstance(change[3], bool)
    ]
    if rule == "sum":
        others = [change for change in present if change[3] not in numbers]
        if not others:
            return number, sum(numbers)
        number, _, is_there, value = others[-1]
    if rule in ("gateway", "cloud"):  # only gateways have a / in their site names
        preferred = [change for change in changes if ("/" in change[1]) == (rule == "gateway")]
        number, _, is_there, value = (preferred or changes)[-1]
    if not is_there or (rule == "ask" and any(change[2:] != changes[-1][2:] for change in changes)):
        return None
    inside: dict[str, Leaves] = {}
    for rest, leaf_changes in leaves.items():
        if rest and (value == [] or isinstance(value, dict)):
            name, slash, more = rest[1:].partition("/")
            inside.setdefault(name, {})[slash + more] = leaf_changes
    children = {
        name: child
        for name, child_leaves in inside.items()
        if (child := _resolve(child_leaves, rule, number)) is not None
    }
    if value == []:
        return number, [child[1] for name, child in sorted(children.items()) if name.startswith("~2")]
    if children:
        fields = {name: child[1] for name, child in children.items() if not name.startswith("~2")}
        value = {
            **value,
            **{
                name.replace("~1", "/").replace("~0", "~"): field_value
                for name, field_value in fields.items()
            },
        }
    return number, value


def _merge_highest(first: dict[str, int], other: dict[str, int]) -> dict[str, int]:
    return {site: max(first.get(site, 0), other.get(site, 0)) for site in {**first, **other}}


def _is_received(has: dict[str, int], change: Change) -> bool:
    return change[0] <= has.get(change[1], 0)


def _parse_value(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return text


def main() -> None:
    """Show a shadow and set the values given on the command line."""
    import paho.mqtt.client as mqtt

    parser = argparse.ArgumentParser(
        description="Show a device's shadow, and set any values given as NAME=VALUE."
    )
    parser.add_argument("--broker", default="127.0.0.1:1883", metavar="HOST:PORT")
    parser.add_argument(
        "--topic", required=True, help="as in the gateway's `sync`, such as plant/press/shadow"
    )
    parser.add_argument(
        "--state", default="shadow.json", metavar="FILE", help="file in which the shadow is stored"
    )
    parser.add_argument("--for", dest="seconds", type=float, default=3.0, help="how many seconds to listen")
    parser.add_argument("values", nargs="*", metavar="NAME=VALUE")
    options = parser.parse_args()
    shadow = Shadow.load(options.state)

    def publish_pending(client: Any) -> None:
        message = shadow.next_message()
        if message is not None:
            client.publish(f"{options.topic}/set", message, qos=1)

    def connected(client: Any, *_: Any) -> None:
        client.subscribe(options.topic, qos=1)
        shadow.greet()
        publish_pending(client)

    def on_message(client: Any, _data: Any, message: Any) -> None:
        shadow.hear(message.payload)
        publish_pending(client)

    client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2)
    client.on_connect, client.on_message = connected, on_message
    if options.values:
        shadow.want(
            {
                name: _parse_value(text)
                for name, _, text in (assignment.partition("=") for assignment in options.values)
            }
        )
    host, _, port = options.broker.rpartition(":")
    client.connect(host, int(port))
    end = time.monotonic() + options.seconds
    while time.monotonic() < end:
        client.loop(timeout=0.2)
    shadow.save(options.state)
    parts = {name: getattr(shadow, name) for name in PARTS}
    json.dump({name: content for name, content in parts.items() if content}, sys.stdout, indent=2)
    print()


if __name__ == "__main__":
    main()
