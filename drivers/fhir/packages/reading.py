"""Reads FHIR packages and builds definitions from them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

from drivers.fhir.definitions.definitions import Definitions, standard_definitions
from drivers.fhir.definitions.reduction import reduce_code_system, reduce_structure
from drivers.fhir.definitions.resource import Resource, UnreadableResourceError, read_json
from drivers.fhir.definitions.structure import Structure
from drivers.fhir.packages.errors import UnreadablePackageError
from drivers.fhir.packages.files import read_definition_files
from drivers.fhir.packages.snapshots import SnapshotMaker
from drivers.fhir.validation.files import standard_validator
from drivers.fhir.validation.locations import format_path
from drivers.fhir.validation.rules import SHAPES
from drivers.fhir.xml.reading import read_xml

_MANIFESTS: Final = frozenset({"package.json", "package/package.json"})
_VERSIONS: Final = ("4.0",)  # supported FHIR versions
_STANDARD: Final = ("hl7.fhir.r4.core", "hl7.fhir.r4.examples", "hl7.fhir.r4.expansions")
_VALUE_SET: Final = ("resourceType", "url", "version", "name", "compose", "expansion")


class Package(NamedTuple):
    """The parts of a package that validation needs."""

    name: str
    version: str
    dependencies: Mapping[str, str]
    definitions: Sequence[Resource]  # StructureDefinitions, ValueSets, CodeSystems and Questionnaires


class UserDefinitions(NamedTuple):
    """The standard definitions plus those from packages.

    `problems` describes what could not be used, and why.
    """

    definitions: Definitions
    problems: Sequence[str]


def read_package(path: Path) -> Package:
    """Read a .tgz or .zip, a folder, or a file with one definition or a Bundle of definitions.

    Raises `UnreadablePackageError`.
    """
    manifest: Mapping[str, Any] = {}
    definitions: list[Resource] = []
    try:
        for name, content in read_definition_files(path):
            if name.removeprefix("./") in _MANIFESTS:
                manifest = _read(name, content)
                _check_version(manifest)
            elif not _is_non_resource(name, content):
                definitions += _extract_definitions(_read(name, content))
    except UnreadablePackageError as error:
        raise UnreadablePackageError(f"{path}: {error}") from None
    if not definitions:
        raise UnreadablePackageError(
            f"{path}: no profiles, value sets, code systems or Questionnaires with a url found"
        )
    dependencies = manifest.get("dependencies")
    return Package(
        str(manifest.get("name", path.name)),
        str(manifest.get("version", "")),
        dependencies if isinstance(dependencies, dict) else {},
        definitions,
    )


def _is_non_resource(name: str, content: bytes) -> bool:
    """Return whether a file in a project's subfolder is not a resource, such as an editor's settings."""
    folder = name.removeprefix("./").rpartition("/")[0]
    marker = b"http://hl7.org/fhir" if name.endswith(".xml") else b'"resourceType"'
    return folder not in {"", "package"} and marker not in content


def load_definitions(paths: Iterable[Path]) -> UserDefinitions:
    """Load the definitions of these packages. If two have the same URL, the later one wins.

    Raises `UnreadablePackageError` if a package cannot be read at all.
    """
    packages = [read_package(path) for path in paths]
    names = {package.name for package in packages}
    problems = [
        f"{package.name} depends on the package {name} {version}: add it too"
        for package in packages
        for name, version in package.dependencies.items()
        if name not in names and name not in _STANDARD
    ]
    by_url = {definition["url"]: definition for package in packages for definition in package.definitions}
    standard = standard_definitions()
    maker = SnapshotMaker(lambda url: by_url.get(url.partition("|")[0]) or standard.resource(url))
    usable: list[Resource] = []
    older_forms = [  # responses name a version, and stay in use after the form has been revised
        definition
        for package in packages
        for definition in package.definitions
        if definition["resourceType"] == "Questionnaire" and by_url[definition["url"]] is not definition
    ]
    for definition in (*older_forms, *by_url.values()):
        try:
            usable.append(_prepare_definition(definition, maker))
        except UnreadablePackageError as error:
            problems.append(str(error))
    problems += [
        f"the rules of {url} are not checked: no package contains it" for url in sorted(maker.missing)
    ]
    return UserDefinitions(Definitions(usable), problems)


def _prepare_definition(definition: Resource, maker: SnapshotMaker) -> Resource:
    """Validate a StructureDefinition and generate its snapshot if it is missing.

    Return other definitions unchanged.
    """
    if definition["resourceType"] == "Questionnaire":
        _check_questionnaire(definition)
    if definition["resourceType"] != "StructureDefinition":
        return definition
    _check_types(definition)
    if "snapshot" not in definition:
        definition = reduce_structure({**definition, "snapshot": {"element": maker.snapshot(definition)}})
    try:
        Structure(definition)
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        raise _unusable(definition, error) from None
    return definition


def _check_questionnaire(definition: Resource) -> None:
    """Reject a Questionnaire with malformed items, whose rules would otherwise be skipped silently."""
    for issue in standard_validator().examine(definition).faults:
        is_malformed = issue.rule.startswith((*SHAPES, "elements ")) or issue.steps[-1] in {"linkId", "type"}
        if is_malformed and not issue.is_warning and issue.steps[1:2] == ("item",):
            detail = f"{format_path(issue.steps)}: found {issue.found}, expected {issue.expected}"
            raise UnreadablePackageError(f"{definition['url']} is not a usable Questionnaire: {detail}")


def _check_types(definition: Resource) -> None:
    """Reject a definition whose values have the wrong types, which would otherwise fail on first use.

    Other errors in a definition, such as a missing status, are harmless.
    """
    part = "snapshot" if "snapshot" in definition else "differential"
    failure: Exception | None = None
    try:
        elements = definition[part]["element"]
        used = reduce_structure({**definition, "snapshot": {"element": elements}})
    except (KeyError, TypeError, AttributeError) as error:
        used, failure = definition, error
    for issue in standard_validator().examine(used).faults:
        if issue.rule.startswith(SHAPES) and not issue.is_warning:
            path = format_path(issue.steps).replace("snapshot", part, 1)
            detail = f"{path}: found {issue.found}, expected {issue.expected}"
            raise UnreadablePackageError(f"{definition['url']} is not a usable definition: {detail}")
    if failure is not None:
        raise _unusable(definition, failure)


def _unusable(definition: Resource, error: Exception) -> UnreadablePackageError:
    return UnreadablePackageError(
        f"{definition['url']} is not a usable definition: missing or invalid {error}"
    )


def _read(name: str, content: bytes) -> Resource:
    try:
        if name.endswith(".xml"):
            return read_xml(content, standard_definitions()).resource
        return read_json(content)
    except UnreadableResourceError as error:
        location = f"{name}, line {error.line}" if error.line else name
        raise UnreadablePackageError(f"{location}: {error}") from None


def _check_version(manifest: Mapping[str, Any]) -> None:
    versions = manifest.get("fhirVersions") or manifest.get("fhir-version-list") or []
    if (
        isinstance(versions, list)
        and versions
        and not any(str(version).startswith(_VERSIONS) for version in versions)
    ):
        raise UnreadablePackageError(
            f"found a package for FHIR {', '.join(map(str, versions))}, expected 4.0 (R4)"
        )


def _global_profiles(guide: Resource) -> list[Resource]:
    """Return an ImplementationGuide reduced to the profiles that it requires everywhere, if there are any."""
    try:
        profiles = [
            {name: str(entry[name]) for name in ("type", "profile")} for entry in guide.get("global", ())
        ]
        return (
            [{"resourceType": "ImplementationGuide", "url": str(guide["url"]), "global": profiles}]
            if profiles
            else []
        )
    except (KeyError, TypeError) as error:
        raise _unusable({"url": "the ImplementationGuide", **guide}, error) from None


def _extract_definitions(resource: Resource) -> list[Resource]:
    """Return the definitions in a resource or Bundle, reduced by removing their documentation."""
    kind = resource.get("resourceType")
    if not isinstance(kind, str):
        return []
    if kind == "Bundle":
        entries = resource.get("entry")
        inner = (
            [entry.get("resource") for entry in entries if isinstance(entry, dict)]
            if isinstance(entries, list)
            else []
        )
        return [
            definition
            for nested in inner
            if isinstance(nested, dict)
            for definition in _extract_definitions(nested)
        ]
    if kind == "ImplementationGuide":
        return _global_profiles(resource)
    if kind == "Questionnaire" and isinstance(resource.get("url"), str):
        return [{name: value for name, value in resource.items() if name != "text"}]
    if kind not in {"StructureDefinition", "ValueSet", "CodeSystem"} or not isinstance(
        resource.get("url"), str
    ):
        return []
    try:
        if kind == "CodeSystem":
            return [reduce_code_system(resource)]
        if kind == "ValueSet":
            return [{name: resource[name] for name in _VALUE_SET if name in resource}]
        if resource.get("snapshot"):
            return [reduce_structure(resource)]
    except (KeyError, TypeError, AttributeError) as error:
        raise _unusable(resource, error) from None
    return [resource]
