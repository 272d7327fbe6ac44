"""Converts the servers of an SCL file to devices, and chooses their tags and report blocks."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from fnmatch import fnmatchcase
from pathlib import PurePath
from typing import Any, Final

from drivers.iec61850.references import READABLE, is_attribute, is_object
from drivers.iec61850.scl import tags
from drivers.iec61850.scl.document import Element, parse
from drivers.iec61850.scl.links import Links
from drivers.iec61850.scl.servers import Block, Node, Server
from drivers.iec61850.scl.templates import MEASURED, Leaf, Templates, number
from gateway.kit.driver import ConfigError, Draft, DraftDevice, DraftTag, Remark, first_few, is_name

# Limit (IEC 61850): Tags that one SCL import creates.
# Beyond: The file is rejected. `--ied` and `--match` select fewer.
TAGS_MAX: Final = 100_000

_INSTANCE_MAX: Final = 99
_IED_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_]{0,63}")


class _Patterns:
    """An option with comma-separated wildcard patterns. It remembers which of them have matched."""

    def __init__(self, flag: str, text: str) -> None:
        self.flag: Final = flag
        self.patterns: Final = [part.strip() for part in text.split(",") if part.strip()]
        self.unused: Final = dict.fromkeys(self.patterns)

    def matches(self, *names: str) -> bool:
        found = [pattern for pattern in self.patterns if any(fnmatchcase(name, pattern) for name in names)]
        for pattern in found:
            self.unused.pop(pattern, None)
        return bool(found)


class _Import:
    """The options and the shared state of one import."""

    def __init__(self, data: bytes, file: str, options: dict[str, str]) -> None:
        self.ieds: Final = _Patterns("--ied", options.get("ied", ""))
        self.match: Final = _Patterns("--match", options.get("match", ""))
        self.controls: Final = _Patterns("--controls", options.get("controls", ""))
        self.client: Final = options.get("client", "")
        self.instance: Final = number(instance := options.get("instance", ""))
        if instance and not 1 <= (self.instance or 0) <= _INSTANCE_MAX:
            raise ConfigError(f"--instance: found {instance!r}, expected a number from 1 to {_INSTANCE_MAX}")
        self.draft: Final = Draft(source=PurePath(file).name)
        self.root: Final = parse(data, file, self.is_wanted, self.draft.remarks)
        self.templates: Final = Templates(self.root, self.draft.remarks)
        self.tag_count = 0

    def is_wanted(self, ied: str) -> bool:
        return not self.ieds.patterns or self.ieds.matches(ied)

    def remark(self, element: Element, text: str) -> None:
        self.draft.remarks.append(Remark(element.place, text))


def read_scl(data: bytes, file: str, **options: str) -> Draft:
    """Convert an SCL file. Raises `ConfigError` for an invalid file or an option that matches nothing."""
    job = _Import(data, file, options)
    ieds = [ied for ied in job.root.all("IED") if job.is_wanted(ied["name"])]
    names = _listed([ied["name"] for ied in job.root.all("IED")])
    for pattern in job.ieds.unused:
        raise ConfigError(f"--ied: found {pattern!r}, expected an IED of {file}: {names or 'it has none'}")
    links, servers = Links(job.root, job.draft), list[Server]()
    for ied in ieds:
        points = [point for point in ied.children if point.all("Server", "LDevice")]
        for point in points:
            servers.append(server := Server(ied, point, job.templates))
            name = ied["name"] + (f"-{point['name']}" if len(points) > 1 else "")
            if not _IED_NAME.fullmatch(ied["name"]) or not is_name(name) or name in job.draft.devices:
                job.remark(ied, f"the IED {name!r} is skipped: its name is invalid or is used twice")
            elif (device := _Device(job, server, name).build()).tags:
                device.keys = {"link": links.add(server, name), **device.keys}
                job.draft.devices[name] = device
    _check_options(job, servers, file)
    counts = Counter({"IED": len(ieds), "server": len(servers)})
    for server in servers:
        counts.update(server.counts())
    job.remark(job.root, "read " + ", ".join(f"{n} {noun}{'s' * (n != 1)}" for noun, n in counts.items()))
    return job.draft


def _check_options(job: _Import, servers: list[Server], file: str) -> None:
    clients = dict.fromkeys(name for server in servers for block in server.blocks for name in block.clients)
    if job.client and job.client not in clients:
        known = _listed(list(clients)) or "it names none, so use --instance"
        raise ConfigError(
            f"--client: found {job.client!r}, expected a client of the blocks in {file}: {known}"
        )
    for option, what in (
        (job.match, "values, such as 'LD0/MMXU1.*'"),
        (job.controls, "controls, such as 'CTRL/CSWI1.Pos'"),
    ):
        for pattern in option.unused:
            raise ConfigError(
                f"{option.flag}: found {pattern!r}, which matches nothing in {file}, "
                f"expected a pattern for {what}"
            )


class _Device:
    """Builds the device of one server."""

    def __init__(self, job: _Import, server: Server, name: str) -> None:
        self._job: Final = job
        self._server: Final = server
        self._name: Final = name
        comment = " ".join(filter(None, (server.ied[key] for key in ("manufacturer", "type", "desc"))))
        self._device: Final = DraftDevice(name, {"ied": server.prefix} if server.prefix else {}, {}, comment)
        self._tags: Final[dict[str, DraftTag | None]] = {}  # by reference; None if it was skipped
        self._skipped: Final[list[str]] = []
        self._members: Final[dict[tuple[str, str], set[str]]] = {}  # references, by node and data set

    def build(self) -> DraftDevice:
        job, ied = self._job, self._server.ied
        blocks = [block for block in self._server.blocks if block.element["datSet"]]
        if any(job.client in block.clients for block in blocks) and job.instance is None:
            wanted = [block for block in blocks if job.client in block.clients]
        else:
            wanted = blocks
        if job.match.patterns:
            self._add_all(each for each in self._values() if self._matches(job.match, _reference(*each)))
        for block in wanted:
            self._read_data_set(block)
        if not self._device.tags and not job.match.patterns:
            self._add_all(each for each in self._values() if tags.is_main_value(each[1]))
            if not self._device.tags:
                self._add_all(self._values())
            job.remark(
                ied,
                f"{self._name} has no report block with values, so its main values are "
                "polled, and short events can be missed; --match selects other values",
            )
        if job.controls.patterns:
            self._add_controls()
        self._add_reports([block for block in wanted if self._reported(block)])
        if self._skipped:
            skipped = _listed(self._skipped)
            job.remark(ied, f"{self._name}: skipped because of an unsupported type or name: {skipped}")
        if ied["name"] == "TEMPLATE":
            job.remark(ied, "TEMPLATE is a placeholder: set `ied` to the name that the relay was given")
        return self._device

    def _matches(self, patterns: _Patterns, reference: str) -> bool:
        return patterns.matches(reference, self._server.prefix + reference)

    def _values(self) -> Iterator[tuple[Node, Leaf]]:
        for node in self._server.nodes.values():
            for leaf in filter(tags.is_value, self._job.templates.leaves(node.type, MEASURED)):
                yield node, leaf

    def _add_all(self, values: Iterable[tuple[Node, Leaf]]) -> None:
        for node, leaf in values:
            self._add(node, leaf)

    def _add(self, node: Node, leaf: Leaf) -> DraftTag | None:
        reference = _reference(node, leaf)
        if reference in self._tags:
            return self._tags[reference]
        self._job.tag_count += 1
        if self._job.tag_count > TAGS_MAX:
            raise ConfigError(
                f"{node.element.place}: found more than {TAGS_MAX:,} values, expected fewer: select some "
                "with --ied or --match"
            )
        name = next((name for name in tags.tag_names(reference) if name not in self._device.tags), "")
        if is_attribute(reference) and is_name(name) and tags.tag_type(leaf):
            self._tags[reference] = self._device.tags[name] = DraftTag(
                name, tags.tag_keys(node, leaf, reference)
            )
        else:
            self._tags[reference] = None
            self._skipped.append(reference)
        return self._tags[reference]

    def _read_data_set(self, block: Block) -> None:
        """Note which tags a block reports. Without `--match`, add them."""
        job, name = self._job, block.element["datSet"]
        if (block.node.reference, name) in self._members:
            return
        references = self._members[block.node.reference, name] = set()
        if (data_set := block.node.data_sets.get(name)) is None:
            job.remark(block.element, f"the file lacks the data set {name!r} of {block.reference}")
            return
        for member in data_set.children:
            node_name = member["prefix"] + member["lnClass"] + member["lnInst"]
            node = self._server.nodes.get((member["ldInst"] or block.node.device["inst"], node_name))
            path = tuple(filter(None, f"{member['doName']}.{member['daName']}".split(".")))
            constraints = frozenset({member["fc"]}).intersection(READABLE)
            is_found = False
            for leaf in job.templates.leaves(node.type, constraints, path) if node else ():
                is_found = True
                if node and tags.is_value(leaf):
                    if not job.match.patterns:
                        self._add(node, leaf)
                    if self._tags.get(reference := _reference(node, leaf)):
                        references.add(reference)
            if not is_found:
                text = f"{member['ldInst']}/{'.'.join((node_name, *path))} [{member['fc']}]"
                job.remark(member, f"{self._name} has no readable {text}; this member of {name} is skipped")

    def _reported(self, block: Block) -> set[str]:
        references = self._members[block.node.reference, block.element["datSet"]]
        self._job.templates.visit(block.element, len(references) // 10)
        return references

    def _add_controls(self) -> None:
        for node in self._server.nodes.values():
            for name, model in node.controls():
                if not self._matches(self._job.controls, reference := f"{node.reference}.{name}"):
                    continue
                state = tags.controlled_state(list(self._job.templates.leaves(node.type, MEASURED, (name,))))
                tag = self._add(node, state) if state else None
                if tag is None or tag.keys["type"] in {"bits", "string"}:
                    self._job.remark(node.element, f"the control {reference} has no state, and is skipped")
                else:
                    tag.keys["write"] = tags.write_keys(
                        tag.keys["type"], model, node.type.members[name].element
                    )

    def _instance(self, block: Block) -> int | None:
        """Return the instance that the user says is the gateway's. A free one may still have an owner."""
        clients, instance = block.clients, self._job.instance
        if self._job.client and self._job.client in clients[:_INSTANCE_MAX]:
            return clients.index(self._job.client) + 1
        if not block.element.flag("indexed", default=True):
            return None if clients else instance
        return instance if instance and len(clients) < instance <= block.instance_count else None

    def _add_reports(self, blocks: list[Block]) -> None:
        job = self._job
        chosen: dict[str, int | None] = {}  # None for a block without an index
        covered: set[str] = set()
        exclusive: list[Block] = []  # they have no instance for another client
        for block in sorted(blocks, key=lambda block: not block.element.flag("buffered")):
            instance = self._instance(block)
            if instance and is_object(block.reference) and not self._reported(block) <= covered:
                chosen[block.reference] = instance if block.element.flag("indexed", default=True) else None
                covered |= self._reported(block)
                if not block.clients and (chosen[block.reference] is None or block.instance_count == 1):
                    exclusive.append(block)
        if exclusive:
            buffered = [block for block in blocks if block.element.flag("buffered")]
            is_all = buffered and all(block in exclusive for block in buffered)
            job.remark(
                exclusive[0].element,
                f"{self._name}: the gateway will reserve the only instance of "
                f"{_listed([block.reference for block in exclusive])}"
                f"{', which leaves no buffered block with these values for another client' if is_all else ''}"
                "; remove those that a control centre needs from `reports`",
            )
        if len(instances := set(chosen.values())) == 1:
            if instance := instances.pop():
                self._device.keys["instance"] = instance
            self._device.keys["reports"] = list(chosen)
        elif chosen:
            entries: list[Any] = [{"at": at, "instance": n} if n else at for at, n in chosen.items()]
            self._device.keys["reports"] = entries
        if unused := [block for block in blocks if not self._reported(block) <= covered]:
            clients = _listed(list(dict.fromkeys(name for block in unused for name in block.clients)))
            advice = "--instance N" + (f", or with --client and one of {clients}" if clients else "")
            if number := job.instance:
                owners = [block.clients[number - 1] for block in unused if number <= len(block.clients)]
                if owners:
                    advice += (
                        f"; the file assigns instance {number} to {_listed(list(dict.fromkeys(owners)))}"
                    )
            job.remark(
                unused[0].element,
                f"{self._name}: no instance of {_listed([block.reference for block in unused])} is known to "
                "be the gateway's, so these values are polled, and short events can be missed; name an "
                f"unassigned one with {advice}",
            )


def _reference(node: Node, leaf: Leaf) -> str:
    return ".".join((node.reference, *leaf.path))


def _listed(names: list[str]) -> str:
    return first_few(names, 8)
