"""What a scan or an import found, added to the configuration: a file of its own, and its `include`.

Names that are taken get a number. Nothing is written: the texts are for the editor.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import msgspec

from gateway.config.draft import flow, scalar
from gateway.config.files import MAIN_FILE
from gateway.config.reader import read
from gateway.config.tree import Key, Node, Scalar, Sequence, plain
from gateway.config.tree import Mapping as Section

FOLDER: Final = "devices"
_ALL_OF_FOLDER: Final = re.compile(r"(?:\./)?([\w-]+(?:/[\w-]+)*)/\*\.ya?ml")
_OWN: Final = ("version", "gateway")  # sections that a site has once
_NAMED: Final = ("links", "scan", "devices")
_KEY: Final = re.compile(r"""("[^"]*"|[^:\s]+)(?=:)""")
_WORD: Final = re.compile(r""""[^"]*"|'[^']*'|[^\s#,}\]]+""")
_REFERRED: Final = {"links": "link", "scan": "scan"}


class Joined(msgspec.Struct, frozen=True, kw_only=True):
    """Texts of files as they would be."""

    files: dict[str, str | None]
    remarks: tuple[str, ...] = ()


def joined(
    found: Mapping[str, str], there: Mapping[str, str], *, name: str, scanned_link: str = ""
) -> Joined:
    """`found`: as `gateway import --out` writes them. `there`: the configuration. `name`: for the new file.

    `scanned_link`: the link that was scanned. Its devices that are configured are left out.
    """
    files: dict[str, str | None] = {}
    remarks: list[str] = []
    for file, text in found.items():
        if file != MAIN_FILE and there.get(file) != text:  # a device map
            files[_free(file, there)] = text
    if MAIN_FILE in found:
        text = _Addition(found[MAIN_FILE], _names(there), remarks, scanned_link).text()
        if text:
            main = there.get(MAIN_FILE, "")
            folder = _folder_of(main)
            place = _free(f"{folder or FOLDER}/{name}.yaml", there)
            files[place] = text
            if not folder:
                files[MAIN_FILE] = including(main, place)
    return Joined(files=files, remarks=tuple(remarks))


def _free(file: str, there: Mapping[str, str]) -> str:
    stem, number = file.removesuffix(".yaml"), 2
    while file in there:
        file, number = f"{stem}-{number}.yaml", number + 1
    return file


def _names(files: Mapping[str, str]) -> dict[str, dict[Key, Any]]:
    """Section → names in it, and what they have."""
    names: dict[str, dict[Key, Any]] = {section: {} for section in _NAMED}
    for file, text in files.items():
        root, _ = read(text.encode(), file)
        for section in _NAMED:
            if isinstance(root, Section) and isinstance(node := root.items.get(section), Section):
                names[section] |= plain(node)
    return names


class _Addition:
    """The main file of a draft, without what the configuration has already."""

    def __init__(
        self, text: str, known: Mapping[str, Mapping[Key, Any]], remarks: list[str], scanned: str
    ) -> None:
        self._lines: Final = text.splitlines()
        self._known: Final = known
        self._remarks: Final = remarks
        self._scanned: Final = scanned
        self._renamed: Final[dict[str, dict[str, str]]] = {section: {} for section in _NAMED}

    def text(self) -> str:
        """Empty where nothing of it is new."""
        root, _ = read("\n".join(self._lines).encode(), MAIN_FILE)
        if not isinstance(root, Section):
            return ""
        begins = {str(key): place.line - 1 for key, place in root.places.items()}
        ends = dict(zip(begins, [*list(begins.values())[1:], len(self._lines)], strict=True))
        made = [line for line in self._lines[: min(begins.values(), default=0)] if line.startswith("#")]
        has_devices = False
        for section, node in root.items.items():
            if section in _OWN:
                continue
            lines = self._lines[begins[str(section)] : ends[str(section)]]
            if section in _NAMED and isinstance(node, Section):
                kept = list(self._kept(str(section), node, lines, begins[str(section)]))
                has_devices |= section == "devices" and len(kept) > 1
                lines = kept if len(kept) > 1 or node.items == {} else []
            made += ["", *_trimmed(lines)] if lines else []
        return "\n".join(made) + "\n" if has_devices else ""

    def _kept(self, section: str, node: Section, lines: list[str], first: int) -> Iterator[str]:
        """Its heading, then every entry that is new."""
        is_flow = any(place.line - 1 == first for place in node.places.values())
        names = {key: self._name(section, str(key), plain(child)) for key, child in node.items.items()}
        if is_flow:  # all in one line
            left = {name: plain(node.items[key]) for key, name in names.items() if name}
            if left:
                yield f"{section}:"
                yield from (f"  {scalar(name)}: {flow(value)}" for name, value in left.items())
            return
        yield lines[0]
        begins = [place.line - 1 - first for place in node.places.values()]
        for (key, name), begin, end in zip(names.items(), begins, [*begins[1:], len(lines)], strict=True):
            if name:
                line = lines[begin]
                yield line if name == key else _KEY.sub(scalar(name), line, count=1)
                yield from map(self._referring, lines[begin + 1 : end])

    def _name(self, section: str, name: str, value: Any) -> str:
        """Under which it is written; empty where it is there already."""
        known = self._known[section]
        if section == "devices":
            value = (
                value | {"link": self._renamed["links"].get(value["link"], value["link"])}
                if "link" in value
                else value
            )
            same = _same_device(value, known) if self._scanned else None
            if same is not None:
                self._remarks.append(f"{name} is {same}, which is configured: it is left out")
                return ""
        if name not in known:
            return name
        if section == "links" and (name == self._scanned or _says(known[name], value)):
            return ""
        if known[name] == value:
            return ""
        begin = f"{value['link']}-{name}" if section == "devices" and "link" in value else f"{name}-2"
        free, number = begin, 3
        while free in known:
            free, number = f"{name}-{number}", number + 1
        self._renamed[section][name] = free
        return free

    def _referring(self, line: str) -> str:
        """With the new names of links and scan classes."""
        for section, key in _REFERRED.items():
            for old, new in self._renamed[section].items():
                found = rf"(?<![\w-]){key}: {re.escape(scalar(old))}(?=[,}}]|$)"
                line = re.sub(found, f"{key}: {scalar(new)}", line)
        return line


def _says(known: object, found: Mapping[str, Any]) -> bool:
    """All of it, and perhaps more."""
    return isinstance(known, dict) and all(known.get(key) == value for key, value in found.items())


def _same_device(found: Mapping[str, Any], known: Mapping[Key, Any]) -> Key | None:
    """One on the same link whose other keys, its address above all, are the same where both have them."""
    for name, device in known.items():
        if isinstance(device, dict):
            both = (found.keys() & device.keys()) - {"tags"}
            if "link" in both and len(both) > 1 and all(found[key] == device[key] for key in both):
                return name
    return None


def _trimmed(lines: Iterable[str]) -> list[str]:
    found = list(lines)
    while found and not found[-1].strip():
        found.pop()
    return found


def _folder_of(main: str) -> str:
    """Whose files the main file includes all."""
    root, _ = read(main.encode(), MAIN_FILE)
    node = root.items.get("include") if isinstance(root, Section) else None
    items: Iterable[Node] = node.items if isinstance(node, Sequence) else [node] if node is not None else []
    for item in items:
        if isinstance(item, Scalar) and (match := _ALL_OF_FOLDER.fullmatch(str(item.value))):
            return match[1]
    return ""


def including(main: str, file: str) -> str:
    """The main file with one more `include`; everything else stays as it is written."""
    root, _ = read(main.encode(), MAIN_FILE)
    word, lines = scalar(file), main.splitlines(keepends=True)
    if not isinstance(root, Section):
        return main
    node = root.items.get("include")
    if node is None:
        line, column = root.place.line - 1, root.place.column - 1
        if lines[line][column] == "{":  # all of it in braces, as JSON has it
            more = ", " if root.items else ""
            return _inserted(lines, line, column + 1, f'"include": ["{file}"]{more}')
        return f"{main.rstrip()}\n\ninclude: [{word}]\n"
    line, column = node.place.line - 1, node.place.column - 1
    if isinstance(node, Sequence):
        if lines[line][column] == "[":
            return _inserted(lines, line, column + 1, f'"{file}"{", " if node.items else ""}')
        lines.insert(line, f"{lines[line][:column]}- {word}\n")
        return "".join(lines)
    if (match := _WORD.match(lines[line], column)) is None:
        return main
    lines[line] = f"{lines[line][:column]}[{match[0]}, {word}]{lines[line][match.end() :]}"
    return "".join(lines)


def _inserted(lines: list[str], line: int, column: int, text: str) -> str:
    lines[line] = lines[line][:column] + text + lines[line][column:]
    return "".join(lines)
