"""Device maps: templates in separate files, with their sources and test cases.

`use: eastron-sdm630` loads `maps/eastron-sdm630.yaml` next to the configuration, or else the built-in map.
Only maps in use are read. Their templates are added to the configuration's, so that merging, error reporting
and the configuration version treat them like inline templates.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import cache, wraps
from pathlib import Path
from typing import Annotated, Any, Final, Literal, TypeVar

import msgspec
from pydantic import Field, PlainValidator

from gateway.config.faults import Collector, unknown_key_expected, validate
from gateway.config.files import reject_variables
from gateway.config.mapfiles.extension import extended
from gateway.config.mapfiles.kinds import KINDS
from gateway.config.model import Model, Name
from gateway.config.parsing.bounded_read import read_bounded
from gateway.config.parsing.reader import read
from gateway.config.parsing.scalars import choice, did_you_mean, format_choices, format_value
from gateway.config.parsing.sources import Sources
from gateway.config.parsing.tree import FilePosition, Mapping, Node, Scalar, is_null, to_python, without
from gateway.config.parsing.tree import Sequence as List
from gateway.config.permissions import describe_os_error
from gateway.config.tags.repeat import expand_tags
from gateway.config.values import fault, is_name
from gateway.core.errors import ConfigError, Problem
from gateway.core.point import Value

T = TypeVar("T")

SITE_MAPS_DIRECTORY: Final = "maps"
"""Directory of a site's own maps, next to its gateway.yaml."""
FLEET_DIRECTORY: Final = "fleet-maps"
"""Directory next to gateway.yaml for maps sent by the fleet.

It has one symbolic link to a folder of maps for each name under which they were sent.
"""
INSTALLED: Final = "translation_maps"
SECTIONS: Final = ("map", "template", "cases")
_SUGGESTIONS_MAX: Final = 3  # maximum names suggested in an error message

RawData = bytes | tuple[int, ...]
"""Raw device data in a test case: bytes, or numbers at consecutive addresses."""


def installed_maps() -> tuple[Path, ...]:
    """Return the directory of the built-in maps, which is in the source tree or inside the package."""
    package = Path(__file__).parents[2]
    candidates = (package.parent / INSTALLED, package / "share" / INSTALLED)
    return tuple(candidate for candidate in candidates if candidate.is_dir())[:1]


def once_if_built_in(describe: Callable[[Path], T]) -> Callable[[Path], T]:
    """Keep a function's results for built-in maps, which change only with the program.

    Reading them all takes a second.
    """
    cached = cache(describe)

    @wraps(describe)
    def describe_once(path: Path) -> T:
        return cached(path) if any(map(path.is_relative_to, installed_maps())) else describe(path)

    return describe_once


class Source(Model):
    """A document or open-source map on which the map is based."""

    title: str = Field(min_length=1, max_length=256, description="Title of the reference.")
    revision: str | None = Field(
        None, max_length=128, description="Revision, date or commit of the reference."
    )
    address: str = Field(min_length=1, max_length=512, description="Where the reference can be found.")
    used_for: str | None = Field(
        None, max_length=512, description="The parts of the map that are based on this reference."
    )


class MapSection(Model):
    """Metadata of a device map."""

    driver: Name = Field(description="The driver for the devices that the map describes.")
    maker: str = Field(min_length=1, max_length=128, description="Manufacturer of the device.")
    model: str = Field(min_length=1, max_length=128, description="Model or models of the device.")
    sources: list[Source] = Field(description="All references on which the map is based.")
    checked: Literal["one source", "two sources"] = Field(
        description="two sources: every address and type is confirmed by two references; one source: some "
        "appear in only one."
    )
    notes: list[str] = Field(default_factory=list, description="Notes for users of the map.")
    kind: str | None = Field(None, description="The kind of device, such as meter or inverter.")
    aliases: list[str] = Field(
        default_factory=list, description="Other models, brands and words by which a search finds the map."
    )
    settings: dict[str, int | float | str | bool] = Field(
        default_factory=dict, description="The usual keys of such a device: `{unit: 3}`."
    )
    link_settings: dict[str, int | float | str | bool] = Field(
        default_factory=dict, description="The keys that such a device needs on its link: `{timeout: 10s}`."
    )
    replaced_by: Name | None = Field(None, description="The map that new devices use instead of this one.")

    def search_words(self) -> list[str]:
        """Return the words by which a search finds the map, besides its name, maker and model."""
        return [*self.aliases, *([] if self.kind is None else [KINDS[self.kind].title])]

    def problems(self) -> Iterable[Problem]:
        if self.kind is not None and self.kind not in KINDS:
            yield Problem(("kind",), format_value(self.kind), choice(self.kind, list(KINDS)))
        if not self.sources:
            yield Problem(("sources",), "no source", "the references used: [{title: …, address: …}]")
        if self.checked == "two sources" and len(self.sources) == 1:
            yield Problem(
                ("checked",),
                "checked: two sources with only one source listed",
                "checked: one source, or a second source",
            )


class Expected(Model):
    """The expected value and quality of a tag. The short form is just the value, with good quality."""

    value: int | float | str | bool | None = Field(description="The value, or null if there is none.")
    quality: str = Field("good", description="The quality as displayed, such as bad/invalid.")


class CaseCommand(Model):
    """A command to a tag."""

    tag: Name = Field(description="The tag to write.")
    value: int | float | str | bool = Field(description="The value, in the tag's unit.")


def parse_raw_data(value: object) -> RawData:
    """Parse the device data of a test case: hexadecimal bytes, `{text: …}`, or a list of 16-bit numbers."""
    if isinstance(value, dict) and "text" in value:
        if len(value) > 1 or not isinstance(value["text"], str):
            raise fault(format_value(value), "only text in quotes, such as {text: '21.5'}")
        return value["text"].encode()
    if isinstance(value, str):
        try:
            return bytes.fromhex(value)
        except ValueError:
            raise fault(format_value(value), "bytes in hexadecimal, such as '4366 3334'") from None
    if isinstance(value, list) and value and all(type(item) is int and 0 <= item <= 0xFFFF for item in value):
        return tuple(value)
    raise fault(
        format_value(value), "bytes in hexadecimal, such as '4366 3334', or a list of numbers 0 to 65535"
    )


def expected_value(value: object) -> Expected:
    """Parse an expected value and its quality. A bare value has good quality."""
    if isinstance(value, dict):
        return Expected.model_validate(value)
    return Expected.model_validate({"value": value})


def _frame(value: object) -> bytes:
    if isinstance(value, str | dict) and isinstance(frame := parse_raw_data(value), bytes) and frame:
        return frame
    raise fault(format_value(value), "bytes in hexadecimal, such as '06 138C 1F40'")


Frame = Annotated[Any, PlainValidator(_frame)]
"""The bytes of one request, written in hexadecimal or as `{text: …}`."""


def format_frames(frames: Iterable[bytes]) -> str:
    """Format requests as a case writes them: as text if all are printable ASCII, otherwise in hexadecimal."""
    frames = tuple(frames)
    if all(frame.isascii() and frame.decode().isprintable() for frame in frames):
        return ", ".join(repr(frame.decode()) for frame in frames)
    return ", ".join(frame.hex(" ").upper() for frame in frames)


class Case(Model):
    """A test case: device data and the expected values, or a command and the expected requests."""

    name: str = Field(min_length=1, max_length=256, description="Name that describes what the case tests.")
    example: Literal["document", "computed"] = Field(
        description="document: the numbers are taken from a reference; computed: they were derived from the "
        "reference's rules."
    )
    source: str | None = Field(
        None, max_length=256, description="The reference, and the location in it, that the numbers come from."
    )
    given: dict[str | int, Annotated[Any, PlainValidator(parse_raw_data)]] = Field(
        default_factory=dict, description="Address → raw data of the device at that address."
    )
    expect: dict[Name, Annotated[Any, PlainValidator(expected_value)]] = Field(
        default_factory=dict, description="Tag → expected value, or {value, quality}."
    )
    command: CaseCommand | None = Field(None, description="A command, instead of `expect`.")
    sent: list[Frame] = Field(
        default_factory=list, description="The expected requests that execute the command, without framing."
    )
    refused: str | None = Field(
        None, min_length=1, description="Text that the reason for rejecting the command must contain."
    )

    def problems(self) -> Iterable[Problem]:
        if (self.command is None) == (not self.expect):
            problem = "both expect and command" if self.expect else "neither expect nor command"
            yield Problem(("name",), problem, "exactly one of them")
        if self.command is not None and bool(self.sent) == (self.refused is not None):
            yield Problem(
                ("command",),
                "a command with a missing or conflicting expected result",
                "either sent: the requests, or refused: the reason",
            )
        if self.command is None and (self.sent or self.refused):
            yield Problem(("name",), "sent or refused without command", "command: {tag: NAME, value: VALUE}")


class MapFile(msgspec.Struct, frozen=True):
    """A parsed device map. Its `cases` are well-formed but have not been run."""

    name: str
    path: Path
    about: MapSection
    place: FilePosition
    template: Mapping
    cases: tuple[tuple[Case, FilePosition], ...]

    def tag_names(self) -> list[str]:
        """Return the names of the tags, with each array expanded."""
        template = without(self.template)
        expand_tags(template)  # a site that uses the map reports its errors
        tags = template.items.get("tags")
        return list(map(str, tags.items)) if isinstance(tags, Mapping) else []


class CaseMismatch(msgspec.Struct, frozen=True):
    """A mismatch between the actual and the expected result of a test case."""

    place: FilePosition
    case: str
    found: str
    expected: str

    def __str__(self) -> str:
        return f"{self.place}: {self.case}: found {self.found}, expected {self.expected}"


TagReadings = dict[str, tuple[Value, int]]
"""Tag → value and quality."""


def is_equal(actual: Value, expected: Value) -> bool:
    """Return whether a value equals the expected one. Floats are compared to single precision (1 in 10⁷)."""
    if isinstance(actual, float) and isinstance(expected, int | float) and not isinstance(expected, bool):
        return actual == expected or abs(actual - expected) <= 1e-7 * abs(actual)
    return type(actual) is type(expected) and actual == expected


class Maps:
    """The maps available to a configuration, in order of precedence: the site's, the fleet's, the built-in
    ones.
    """

    def __init__(
        self, directories: Sequence[Path], sources: Sources | None = None, *, fleet: Path | None = None
    ) -> None:
        """`sources` records the files that are read.

        `fleet` contains folders of maps, searched after the first directory.
        """
        self._directories = directories
        # (directory, glob pattern prefix)
        self._search_paths = [(directory, "") for directory in directories]
        if fleet is not None:
            self._search_paths.insert(1, (fleet, "*/"))
        self._sources = Sources() if sources is None else sources
        self._paths: dict[str, Path] | None = None
        self.loaded_maps: dict[str, MapFile] = {}
        self.extended_maps: dict[str, MapFile] = {}  # by the name of the site's template that uses the map

    @classmethod
    def of_site(cls, main_file: Path, installed: Sequence[Path], sources: Sources | None = None) -> Maps:
        """Return the maps available to the site with this main file."""
        config_dir = main_file.parent
        return cls(
            (config_dir / SITE_MAPS_DIRECTORY, *installed), sources, fleet=config_dir / FLEET_DIRECTORY
        )

    @property
    def paths(self) -> dict[str, Path]:
        """Map name → file, sorted by name. The first directory that has a name wins."""
        if self._paths is None:
            paths: dict[str, Path] = {}
            for directory, start in self._search_paths:
                patterns = (f"{start}*.yaml", f"{start}*/*.yaml")
                for path in sorted(
                    path for pattern in patterns for path in self._sources.matches(directory, pattern)
                ):
                    if is_name(path.stem):
                        paths.setdefault(path.stem, path)
            self._paths = dict(sorted(paths.items()))
        return self._paths

    def suggest(self, name: object) -> str:
        """Return a hint with similar map names, such as ` — did you mean 'eastron-sdm630'?`, or an empty
        string.
        """
        import difflib

        text = name.lower() if isinstance(name, str) else ""
        names = [map_name for map_name in self.paths if text and text in map_name]
        names += [
            n for n in difflib.get_close_matches(text, list(self.paths), _SUGGESTIONS_MAX) if n not in names
        ]
        suggestions = (
            format_choices([f"'{map_name}'" for map_name in names[:_SUGGESTIONS_MAX]]) if names else ""
        )
        return f" — did you mean {suggestions}?" if suggestions else ""

    def use(self, root: Mapping, errors: Collector) -> list[Path]:
        """Add the templates of the maps that devices and templates use to `root`.

        Return the files of those that are the site's own.
        """
        templates = root.items.get("templates")
        all_templates = templates if isinstance(templates, Mapping) else Mapping(root.place)
        site_files: list[Path] = []
        for name, position in _used_maps(root).items():
            path = self.paths.get(name)
            if path is None:
                if is_name(name) and name not in all_templates.items:
                    errors.missing.append(f"map {name}")
                continue
            if name in all_templates.items:
                problem = f"template {name}, which shadows the map {path}"
                errors.warn(
                    (
                        all_templates.places[name],
                        problem,
                        "another name, or no template so that the map is used",
                    )
                )
                continue
            map_file = read_map(path, errors, self._sources)
            if path.is_relative_to(self._directories[0]):
                site_files.append(path)
            if map_file is None:
                errors.is_readable = False
                continue
            if "templates" not in root.items:
                root.put("templates", position, all_templates)
            all_templates.put(name, map_file.place, map_file.template)
            self.loaded_maps[name] = map_file
        for name, use in _uses(root, "templates"):
            if name not in self.loaded_maps and use.value in self.loaded_maps:
                self.extended_maps[name] = self.loaded_maps[str(use.value)]
        return site_files

    def map_of(self, template: str) -> MapFile | None:
        """Return the map that a device's `use` names, directly or through a template, or None."""
        return self.loaded_maps.get(template) or self.extended_maps.get(template)

    def driver_mismatch(self, name: str, driver: str) -> tuple[str, str] | None:
        """Return (found, expected) texts if the named map is for a different driver, otherwise None."""
        map_file = self.map_of(name)
        if map_file is None or map_file.about.driver == driver:
            return None
        problem = f"the map {map_file.name}, which is for {map_file.about.driver}"
        return problem, f"a map or template for {driver}"


def _used_maps(root: Mapping) -> dict[str, FilePosition]:
    names: dict[str, FilePosition] = {}
    for _, use in (*_uses(root, "devices"), *_uses(root, "templates")):
        names.setdefault(str(use.value), use.place)
    return names


def _uses(root: Mapping, section: str) -> Iterable[tuple[str, Scalar]]:
    """Yield the name and the `use` of each device or template that has one."""
    entries = root.items.get(section)
    for name, entry in entries.items.items() if isinstance(entries, Mapping) else ():
        use = entry.items.get("use") if isinstance(entry, Mapping) else None
        if isinstance(use, Scalar) and isinstance(use.value, str):
            yield str(name), use


def load_map(path: Path) -> MapFile:
    """Load a device map from a file. Raise `ConfigError` listing all errors if it is invalid."""
    errors = Collector()
    map_file = read_map(path, errors)
    if map_file is None or errors:
        raise ConfigError("\n".join(errors.errors()))
    return map_file


def read_sections(
    path: Path,
    sections: Sequence[str],
    errors: Collector,
    *,
    what: str,
    read_file: Callable[[Path], bytes] = read_bounded,
) -> Mapping | None:
    """Read a standalone YAML file with the given top-level sections.

    `what` describes the file in error messages.

    Reports errors to the collector, and returns None if the file is unusable.
    """
    start = FilePosition(str(path), 1, 1)
    try:
        data = read_file(path)
    except OSError as error:
        errors.add(
            (start, f"{what} that cannot be read ({describe_os_error(error, 'read')})", "a readable file")
        )
        return None
    node, parse_errors = read(data, str(path))
    errors.read(parse_errors)
    if not isinstance(node, Mapping):
        if node is not None or not parse_errors:
            errors.add((start, f"no {what.removeprefix('a ')}", f"sections: {', '.join(sections)}"))
        return None
    reject_variables(node, errors)
    for key in node.items:
        if key not in sections:
            expected = unknown_key_expected(str(key), sections)
            errors.add((node.places[key], f"unknown section '{key}' of {what}", expected))
    return node


def read_map(path: Path, errors: Collector, sources: Sources | None = None) -> MapFile | None:
    """Read a device map from a file and report errors to the collector.

    Return None if the map is unusable.
    """
    start = FilePosition(str(path), 1, 1)
    read_file = read_bounded if sources is None else sources.read
    node = _read_with_base(path, errors, read_file)
    if node is None:
        return None
    about = _about(node, start, errors)
    template = node.items.get("template")
    if not isinstance(template, Mapping):
        position = start if template is None else template.place
        errors.add((position, "no 'template'", "template: {defaults: …, tags: …}"))
        return None
    if about is None:
        return None
    cases = tuple(_cases(node.items.get("cases"), errors))
    return MapFile(path.stem, path, about, node.places["template"], template, cases)


@cache
def _built_in_maps() -> Maps:
    return Maps(installed_maps())


def _read_with_base(path: Path, errors: Collector, read_file: Callable[[Path], bytes]) -> Mapping | None:
    node = read_sections(path, SECTIONS, errors, what="a map", read_file=read_file)
    template = None if node is None else node.items.get("template")
    if node is None or not isinstance(template, Mapping) or (use := template.items.get("use")) is None:
        return node
    # Only built-in maps are on every gateway that a backup or the fleet may take this one to.
    built_in, name = _built_in_maps(), to_python(use)
    base_path = built_in.paths.get(name) if isinstance(name, str) else None
    if base_path is None:
        errors.add((use.place, format_value(name), f"the name of a built-in map{built_in.suggest(name)}"))
        return None
    base = _read_with_base(base_path, errors, read_file)
    return None if base is None else extended(base, node)


def _about(node: Mapping, start: FilePosition, errors: Collector) -> MapSection | None:
    section = node.items.get("map")
    if section is None or is_null(section):
        errors.add((start, "no 'map'", "map: {driver, maker, model, sources, checked}"))
        return None
    about: MapSection | None
    about, model_errors = validate(MapSection, section, to_python(section), node.places["map"])
    for error in model_errors:
        errors.add(error)
    return None if model_errors else about


def _cases(node: Node | None, errors: Collector) -> Iterable[tuple[Case, FilePosition]]:
    if node is None or is_null(node):
        return
    if not isinstance(node, List):
        errors.add((node.place, format_value(to_python(node)), "a list of cases (- name: …)"))
        return
    for item in node.items:
        case, model_errors = validate(Case, item, to_python(item), item.place)
        for error in model_errors:
            errors.add(error)
        if case is not None and not model_errors:
            yield case, item.place


def unknown_template(name: object, templates: Iterable[str], maps: Maps) -> tuple[str, str]:
    """Return the (found, expected) texts for a `use:` that names no template or map."""
    inline_templates = [template for template in templates if template not in maps.loaded_maps]
    if not maps.paths:
        return f"no template {format_value(name)}", choice(name, inline_templates)
    listed = f"{format_choices(inline_templates)}, or a map" if inline_templates else "the name of a map"
    hint = did_you_mean(name, inline_templates) if isinstance(name, str) else ""
    return (
        f"no template or map {format_value(name)}",
        f"{listed} (`gateway maps` lists them){hint or maps.suggest(name)}",
    )
