"""The rules of `publish:` and `commands:`: what they match, and that every topic has one meaning."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from gateway.config.alarms import PLACEHOLDERS as ALARM_PLACEHOLDERS
from gateway.config.alarms import AlarmPublish, AlarmsSection, topic_of
from gateway.config.faults import Collector, locate, missing_key, validate
from gateway.config.journal import HistorySection
from gateway.config.model import PLACEHOLDERS
from gateway.config.models import Commands
from gateway.config.publish import Publish
from gateway.config.scalars import choice, clip, did_you_mean, one_of, shown
from gateway.config.selection import Selection, attributes_of
from gateway.config.site import AlarmRule, CommandRule, DeviceSpec, PublishRule, UplinkSpec
from gateway.config.subscriptions import Subscriptions
from gateway.config.tree import FilePosition, Mapping, Node, Sequence, plain, walk
from gateway.core.errors import PathPart
from gateway.features.forecasts.config import AnalyzeSection

if TYPE_CHECKING:  # a site without shadows or messages does not load their models
    from gateway.features.alarms.notifications.config import MessageTopic
    from gateway.features.shadows.config import Sync

TOPIC_BYTES_MAX: Final = 65_535  # MQTT 5.0 §1.5.4: the length of a string is two bytes
_SHORT: Final = TOPIC_BYTES_MAX // 4  # so many characters always fit in UTF-8
CLOUD_TOPICS: Final = ("$aws/", "$iothub/")
"""What devices may publish to though it begins with $: of AWS IoT Core and Azure IoT Hub."""
_PIECE: Final = re.compile(r"\{([^{}]*)\}|([{}])")


class _Use(NamedTuple):
    """Who uses a topic: the rule (by place of its topic), what for, and for which point or device."""

    place: FilePosition
    purpose: str  # "publish", "commands", "reply" or "status"
    owner: str


class Rules:
    """Checks both sections against the devices and uplinks that are there."""

    def __init__(
        self,
        *,
        names: dict[str, str],
        devices: dict[str, DeviceSpec],
        uplinks: dict[str, UplinkSpec],
        uplink_names: Collection[str],
        is_whole: bool,
        attributes: set[str],
        faults: Collector,
    ) -> None:
        """`names`: site and gateway. `is_whole`: no device has a fault, so that a rule must match some.
        `attributes`: the users' own placeholders.
        """
        self._names = names
        self._uplinks = uplinks
        self._uplink_names = uplink_names
        self._faults = faults
        self._attributes = sorted(attributes - set(PLACEHOLDERS))
        self.selection: Final = Selection(
            names=names, devices=devices, attributes=self._attributes, is_whole=is_whole, faults=faults
        )
        self._subscriptions: Final = Subscriptions(faults)
        self._topics: dict[tuple[str, str], _Use] = {}  # (broker, topic)
        self._news: dict[tuple[str, str], str] = {}  # topics of the fleet, by uplink and as written
        self._brokers: dict[str, str] = {}  # of uplinks
        self._clashes: set[tuple[FilePosition, FilePosition]] = set()
        self._limited: set[FilePosition] = set()  # topics that their broker does not take
        # (uplink, device, metric) → the rule and the tag
        self._metrics: dict[tuple[str, str, str], tuple[FilePosition, str]] = {}

    def publish(self, section: Node | None) -> tuple[PublishRule, ...]:
        """The rules without a fault."""
        rules: list[PublishRule] = []
        for uplink in self._uplinks.values():
            self._status_topics(uplink)
        for index, node in enumerate(section.items if isinstance(section, Sequence) else ()):
            model, found = validate(Publish, node, plain(node), node.place)
            for fault in found:
                self._faults.add(fault)
            place = locate(node, ("topic",), node.place)
            if model is None or not self._common(node, model, keys=("topic",)) or found:
                continue
            uplink = self._uplinks[model.uplink]
            rule = PublishRule(
                index=index,
                uplink=model.uplink,
                model=model,
                qos=model.qos if model.qos is not None else getattr(uplink.model, "qos", 1),
                path=("publish", index),
            )
            if model.home_assistant and not getattr(uplink.model, "status", True):
                expected = "a status topic: it tells Home Assistant that the gateway is there"
                self._fault(node, ("home_assistant",), "home_assistant with status: false", expected)
            self._check_traffic(node, model, uplink)
            if model.topic:
                for use, topic in self._rendered(model, model.topic, place, "publish"):
                    self._claim(uplink, topic, use)
            else:
                self._claim_metrics(model, locate(node, ("match",), node.place))
            rules.append(rule)
        return tuple(rules)

    def commands(self, section: Node | None, *, algorithm: str = "") -> tuple[CommandRule, ...]:
        """The rules without a fault; call it after `publish`. `algorithm`: the cluster's; empty for none."""
        rules: list[CommandRule] = []
        for index, node in enumerate(section.items if isinstance(section, Sequence) else ()):
            model, faults = validate(Commands, node, plain(node), node.place)
            for fault in faults:
                self._faults.add(fault)
            if model is None or not self._common(node, model, keys=("topic", "reply")) or faults:
                continue
            if model.when == "leading" and not algorithm:
                self._fault(node, ("when",), "leading without a cluster", "the section cluster, or always")
            elif model.when == "leading" and algorithm == "pbft":  # whoever lies leads whenever he likes
                self._fault(node, ("when",), "leading with pbft", "always: one that leads may lie there")
            uplink = self._uplinks[model.uplink]
            self._subscriptions.add(uplink, model.topic, node.place)
            for key, purpose in (("topic", "commands"), ("reply", "reply")):
                text = getattr(model, key)
                if not text:
                    continue
                where = locate(node, (key,), node.place)
                for use, topic in self._rendered(model, text, where, purpose):
                    self._claim(uplink, topic, use)
            self.selection.check_writable(node, model.match, model.where)
            rules.append(CommandRule(index=index, uplink=model.uplink, model=model, path=("commands", index)))
        return tuple(rules)

    def alarms(self, section: AlarmsSection, node: Node | None) -> tuple[AlarmRule, ...]:
        """The rules of `publish` there; call it after `publish` and `commands`."""
        rules: list[AlarmRule] = []
        for index, model in enumerate(section.publish):
            assert node is not None
            path = ("publish", index)
            one = list(walk(node, path))[-1]
            place = locate(one, ("topic",), one.place)
            is_sound = self.selection.check(one, model.match)
            is_sound &= self._topic(model.topic, place, known=ALARM_PLACEHOLDERS)
            is_sound &= self._is_for_alarms(one, model.uplink)
            uplink = self._uplinks.get(model.uplink)
            if uplink is not None and is_sound:
                self._claim_alarms(uplink, model, place)
                qos = model.qos if model.qos is not None else getattr(uplink.model, "qos", 1)
                rules.append(AlarmRule(index=index, uplink=model.uplink, model=model, qos=qos))
        return tuple(rules)

    def alarm_commands(self, section: AlarmsSection, node: Node | None) -> None:
        """Check the topics on which people command alarms."""
        for index, model in enumerate(section.commands):
            assert node is not None
            one = list(walk(node, ("commands", index)))[-1]
            uplink = self._uplinks.get(model.uplink)
            is_sound = self._is_for_alarms(one, model.uplink)
            for key, purpose in (("topic", "commands"), ("reply", "reply")):
                text, place = getattr(model, key), locate(one, (key,), one.place)
                if text and self._topic_of_uplink(text, place) and is_sound and uplink is not None:
                    self._claim(uplink, topic_of(text, self._names), _Use(place, purpose, "alarms"))
                    if key == "topic":
                        self._subscriptions.add(uplink, text, place)

    def _is_for_alarms(self, node: Node, name: str) -> bool:
        """Whether there is such an uplink, and it has topics."""
        uplink = self._uplinks.get(name)
        if name not in self._uplink_names:
            self._fault(node, ("uplink",), f"no uplink '{clip(name)}'", choice(name, self._uplink_names))
        elif uplink is not None and uplink.model.rule_keys("publish") is not None:
            found = f"an uplink of kind {uplink.kind}, whose protocol has no alarms"
            self._fault(node, ("uplink",), found, "one that has topics, such as mqtt")
        else:
            return True
        return False

    def _claim_alarms(self, uplink: UplinkSpec, model: AlarmPublish, place: FilePosition) -> None:
        """Alarms may share a topic, for each says which one it is; values and commands have other ones."""
        use = _Use(place, "alarms", "alarms")
        for device, tags in self.selection.matching(model.match):
            for tag in tags:
                alarm = device.tags[tag].model.alarm
                if alarm is None:
                    continue
                for condition, priority in alarm.conditions():
                    names = {**self._names, "device": device.name, "tag": tag, "condition": condition}
                    self._claim(uplink, topic_of(model.topic, {**names, "priority": priority}), use)

    @property
    def uplink_names(self) -> Collection[str]:
        """Of those that are written, with or without a fault."""
        return self._uplink_names

    def uplink(self, name: str) -> UplinkSpec | None:
        """None for one that has a fault of its own, or is not there."""
        return self._uplinks.get(name)

    def topic_of_gateway(self, text: str) -> str:
        """A topic that names at most site and gateway."""
        return topic_of(text, {"site": "", **self._names})

    def claim_shadow(self, node: Node, model: Sync, device: str) -> str:
        """The topic of a device's shadow, which nothing else may use; empty where there can be none.

        The other end writes to the same with `/set` behind it.
        """
        place, uplink = locate(node, ("topic",), node.place), self._uplinks.get(model.uplink)
        known = ("site", "gateway", "device") if model.match else ("site", "gateway")
        if not self._topic(model.topic, place, known=known) or (uplink is None and model.uplink != "cluster"):
            return ""
        topic = topic_of(model.topic, {"site": "", **self._names, "device": device})
        owner = device or f"the documents {model.folder}"
        if uplink is not None:
            self._claim(uplink, topic, _Use(place, "shadow", owner))
            self._claim(uplink, f"{topic}/set", _Use(place, "commands", owner))
            self._subscriptions.add(uplink, f"{model.topic}/set", place)
        return topic

    def analyze(self, model: AnalyzeSection, node: Node) -> AnalyzeSection | None:
        """With its topic as it is on the wire, which nothing else may use."""
        name, text, place = model.uplink or "", model.topic or "", locate(node, ("topic",), node.place)
        topic = self._own_topic(name, text, node, purpose="questions", owner="analyze")
        uplink = self._uplinks.get(name)
        if not topic or uplink is None:
            return None
        self._claim(uplink, f"{topic}/answer", _Use(place, "answers", "analyze"))
        self._subscriptions.add(uplink, f"{text}/answer", place)
        return model.model_copy(update={"topic": topic})

    def notify(self, model: MessageTopic, recipient: str, node: Node) -> str:
        """The topic of messages about alarms as it is on the wire, which nothing else may use."""
        return self._own_topic(model.uplink, model.topic, node, purpose="messages", owner=recipient)

    def fleet_news(self, model: MessageTopic, node: Node, *, is_subscribed: bool) -> MessageTopic:
        """With its topic as it is on the wire. The gateway that keeps a fleet may hear its own news."""
        if (model.uplink, model.topic) not in self._news:
            self._news[model.uplink, model.topic] = self._own_topic(
                model.uplink, model.topic, node, purpose="notifications", owner="fleet"
            )
        uplink = self._uplinks.get(model.uplink)
        if is_subscribed and uplink is not None:
            self._subscriptions.add(uplink, model.topic, locate(node, ("topic",), node.place))
        return model.model_copy(update={"topic": self._news[model.uplink, model.topic]})

    def _own_topic(self, name: str, text: str, node: Node, *, purpose: str, owner: str) -> str:
        """One that names at most site and gateway, as it is on the wire; empty where there can be none."""
        place, uplink = locate(node, ("topic",), node.place), self._uplinks.get(name)
        if name not in self._uplink_names:
            self._fault(node, ("uplink",), f"no uplink '{clip(name)}'", choice(name, self._uplink_names))
        elif uplink is not None and not uplink.model.takes_documents:
            found = f"an uplink of kind {uplink.kind}, which takes no {purpose}"
            self._fault(node, ("uplink",), found, "one that has topics, such as mqtt")
        if not self._topic(text, place, known=("site", "gateway")) or uplink is None:
            return ""
        topic = self.topic_of_gateway(text)
        self._claim(uplink, topic, _Use(place, purpose, owner))
        return topic

    def history(self, model: HistorySection | None, journal: Node | None) -> None:
        """That the patterns of `journal: history` match something; nothing written is everything there is."""
        node = journal.items.get("history") if isinstance(journal, Mapping) else None
        if model is not None and isinstance(node, Mapping) and "match" in node.items:
            self.selection.check(node, model.match)

    def _common(self, node: Node, model: Publish | Commands, *, keys: Iterable[str]) -> bool:
        """Uplink, patterns and placeholders; whether the topics can be looked at."""
        is_sound = self.selection.check(node, model.match)
        is_sound = is_sound and self.selection.check_where(node, model.match, model.where)
        self.selection.check_rename(node, model.rename)
        is_sound = self._keys_fit(node, model) and is_sound
        for key in keys:
            text = getattr(model, key)
            if text:
                is_sound &= self._topic(text, locate(node, (key,), node.place))
        if model.uplink not in self._uplink_names:
            found = f"no uplink '{clip(model.uplink)}'"
            self._fault(node, ("uplink",), found, choice(model.uplink, self._uplink_names))
        return is_sound and model.uplink in self._uplinks

    def _keys_fit(self, node: Node, model: Publish | Commands) -> bool:
        """Whether the rule says what its uplink leaves to users, and nothing else."""
        uplink = self._uplinks.get(model.uplink)
        section = "publish" if isinstance(model, Publish) else "commands"
        keys = None if uplink is None else uplink.model.rule_keys(section)
        if uplink is None or keys is None:
            if not model.topic:
                self._faults.add((node.place, *missing_key(type(model), ("topic",))))
            return bool(model.topic)
        for key in sorted(model.model_fields_set - keys):
            found = f"{key} with an uplink of kind {uplink.kind}"
            self._fault(node, (key,), found, f"no {key}: the protocol says how its messages are")
        for name in model.rename if "rename" in keys else ():
            if name != "tag":
                found = f"other names for {name} with an uplink of kind {uplink.kind}"
                self._fault(node, ("rename", name), found, "only {tag: {…}}")
        return model.model_fields_set <= keys

    def _check_traffic(self, node: Node, model: Publish, uplink: UplinkSpec) -> None:
        shares = uplink.model.shares
        if model.traffic is not None and model.traffic not in shares:
            found = f"no class '{model.traffic}' in traffic of the uplink '{uplink.name}'"
            expected = choice(model.traffic, shares) if shares else f"traffic: {{{model.traffic}: 80%}} there"
            self._fault(node, ("traffic",), found, expected)
        elif model.traffic is None and sum(shares.values()) >= 100:
            expected = f"traffic: {one_of(shares)}, or shares below 100%"
            self._fault(node, (), f"no traffic, and the classes of '{uplink.name}' take 100%", expected)

    def _claim_metrics(self, rule: Publish, place: FilePosition) -> None:
        """A tag that is a metric of a node is so once; report one example for two rules."""
        for device, tags in self.selection.matching(rule.match, rule.where):
            for tag in tags:
                name = rule.metric_name(tag)
                first, owner = self._metrics.setdefault((rule.uplink, device.name, name), (place, tag))
                if (first, owner) != (place, tag) and (first, place) not in self._clashes:
                    self._clashes.add((first, place))
                    expected = f"each metric once for this uplink (first: {first})"
                    self._faults.add((place, f"{device.name}/{name} again for '{rule.uplink}'", expected))

    def _fault(self, node: Node, path: tuple[PathPart, ...], found: str, expected: str) -> None:
        self._faults.add((locate(node, path, node.place), found, expected))

    def _topic(self, text: str, place: FilePosition, known: Collection[str] = ()) -> bool:
        known = known or [*PLACEHOLDERS, *self._attributes]
        is_sound = True
        for piece in _PIECE.finditer(text):
            name = piece[1]
            if piece[2]:
                self._faults.add((place, f"'{piece[2]}' alone in {shown(text)}", "{name}"))
            elif name in {"site", "gateway"} and name not in self._names:
                self._faults.add(
                    (place, f"{{{name}}} in {shown(text)}", f"gateway: {{{name}: …}} in the main file")
                )
            elif name not in known:
                listed = one_of([f"{{{word}}}" for word in known])
                hint = did_you_mean(name, known)
                self._faults.add((place, f"unknown placeholder {{{clip(name)}}}", f"{listed}{hint}"))
            else:
                continue
            is_sound = False
        if fault := _fault_of_topic(_PIECE.sub("x", text)):
            self._faults.add((place, f"{fault} in {shown(text)}", "a topic to publish to"))
            is_sound = False
        return is_sound

    def _rendered(
        self, rule: Publish | Commands, text: str, place: FilePosition, purpose: str
    ) -> Iterator[tuple[_Use, str]]:
        """Every topic of a rule with the point or device it is for."""
        pieces = re.split(r"\{([^{}]*)\}", text)
        per_tag = "tag" in pieces[1::2]
        tells_device = isinstance(rule, Publish) and rule.tells_device
        missing: set[str] = set()
        for device, tags in self.selection.matching(rule.match, rule.where):
            base = {**self._names, "device": device.name}
            around_tag = None if rule.rename else _around_tag(pieces, {**device.attributes, **base})
            for tag in tags:
                spec = device.tags[tag]
                if isinstance(rule, Commands) and not spec.point.writable:
                    continue
                owner = f"{device.name}/{tag}" if per_tag else device.name
                if tells_device:
                    owner = f"{tag} of several devices" if per_tag else "several devices"
                if around_tag is not None and not spec.model.attributes:
                    topic = tag.join(around_tag)
                    if len(topic) <= _SHORT:
                        yield _Use(place, purpose, owner), topic
                        continue
                values = {**attributes_of(device, spec), **base, "tag": tag}
                for name, table in rule.rename.items():
                    if name in values:
                        values[name] = table.get(values[name], values[name])
                if absent := [name for name in pieces[1::2] if name not in values]:
                    for name in absent:
                        if name not in missing:
                            found = f"{{{name}}}, which device {device.name} does not have"
                            self._faults.add(
                                (place, found, f"attributes: {{{name}: …}} in every device that matches")
                            )
                        missing.add(name)
                    continue
                topic = "".join(values[piece] if odd % 2 else piece for odd, piece in enumerate(pieces))
                if len(topic.encode()) > TOPIC_BYTES_MAX:
                    self._faults.add(
                        (place, f"a topic of {len(topic.encode())} bytes", f"at most {TOPIC_BYTES_MAX}")
                    )
                    return
                yield _Use(place, purpose, owner), topic

    def _status_topics(self, uplink: UplinkSpec) -> None:
        for key, text in uplink.model.topics():
            place = self._faults.place_of((*uplink.path, key))
            if not self._topic_of_uplink(text, place):
                continue
            topic = _PIECE.sub(lambda piece: self._names.get(piece[1], ""), text)
            self._claim(uplink, topic, _Use(place, "status", uplink.name))

    def _topic_of_uplink(self, text: str, place: FilePosition) -> bool:
        for piece in _PIECE.finditer(text):
            if piece[1] not in self._names:
                listed = one_of([f"{{{name}}}" for name in self._names])
                self._faults.add((place, f"'{clip(piece[0])}' in {shown(text)}", f"only {listed}"))
                return False
        if fault := _fault_of_topic(_PIECE.sub("x", text)):
            self._faults.add((place, f"{fault} in {shown(text)}", "a topic to publish to"))
            return False
        return True

    def _claim(self, uplink: UplinkSpec, topic: str, use: _Use) -> None:
        """Each topic of a broker has one meaning; report one example for two rules."""
        problem = None if use.place in self._limited else uplink.model.topic_problem(topic, use.purpose)
        if problem is not None:
            self._limited.add(use.place)
            say = self._faults.add if uplink.model.are_limits_sure else self._faults.warn
            say((use.place, *problem))
        if uplink.name not in self._brokers:
            self._brokers[uplink.name] = uplink.model.broker() or uplink.name
        first = self._topics.setdefault((self._brokers[uplink.name], topic), use)
        if first == use or (first.place, use.place) in self._clashes:
            return
        self._clashes.add((first.place, use.place))
        found = f"the topic '{clip(topic)}' for {use.owner} ({use.purpose})"
        if first.place == use.place:
            is_of_tag = "/" in use.owner or " of " in use.owner
            part = "{device} and {tag}" if is_of_tag else "{device}"
            is_other = use.owner.partition("/")[0] != first.owner.partition("/")[0]
            or_field = ", or a field from device" if use.purpose == "publish" and is_other else ""
            expected = f"{part} in it{or_field}: it is the topic of {first.owner} too"
        elif {first.purpose, use.purpose} == {"publish", "commands"}:
            expected = f"another one: what is published to {first.owner} would come back as a command"
        else:
            expected = f"another one: it is the topic of {first.owner} ({first.purpose})"
        if first.place != use.place:
            expected += f" (first: {first.place})"
        self._faults.add((use.place, found, expected))


def _around_tag(pieces: list[str], values: dict[str, str]) -> list[str] | None:
    """The texts around each {tag} in a topic's pieces; None where tags differ in more than their name."""
    texts = [""]
    for odd, piece in enumerate(pieces):
        if odd % 2 == 0:
            texts[-1] += piece
        elif piece == "tag":
            texts.append("")
        elif piece in values and piece != "scan":
            texts[-1] += values[piece]
        else:
            return None
    return texts


def _fault_of_topic(text: str) -> str:
    if "" in text.split("/")[1:-1] or text in {"", "/"}:  # a first and a last one are common
        return "an empty level"
    for character in "+#":
        if character in text:
            return f"the wildcard {character}"
    if text.startswith("$") and not text.startswith(CLOUD_TOPICS):
        return "$ at the beginning"
    if not text.isprintable():
        return "a control character"
    return ""
