"""The SBOMs are valid against the CycloneDX schema, and match the built files."""

from __future__ import annotations

import base64
import hashlib
import json
import re
import shutil
import subprocess
import sys
import tarfile
import tomllib
import zipfile
from collections.abc import Iterator
from importlib.metadata import distributions
from pathlib import Path
from typing import Any

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tests.packages.building import BUILD_EPOCH, ROOT, only_match, shared_debian_files

# Long: it builds the package again, which the test of the appliance installs.
pytestmark = [pytest.mark.kills, pytest.mark.timeout(600), pytest.mark.long]
Json = dict[str, Any]
NOT_IN_THE_PACKAGE = {"dicom-codecs", "hl7-structure", "http3", "pkcs11"}


@pytest.fixture(scope="module")
def debian_files() -> Path:
    """The folder with the default Debian package and its SBOM."""
    if shutil.which("dpkg-deb") is None:
        pytest.skip("dpkg-deb is missing")
    return shared_debian_files()


@pytest.fixture(scope="module")
def unpacked(debian_files: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("root")
    subprocess.run(["dpkg-deb", "--extract", only_match(debian_files, "*.deb"), root], check=True)
    return root


@pytest.fixture(scope="module")
def modules(unpacked: Path) -> Path:
    return only_match(unpacked, "opt/edge-gateway/lib/*/site-packages")


def series_of(modules: Path) -> str:
    """Return the version of the system's Python, for which the package was built."""
    return modules.parent.name.removeprefix("python")


def sbom_in(folder: Path) -> Json:
    return json.loads(only_match(folder, "*.cdx.json").read_text())


def nested_components(component: Json) -> Iterator[Json]:
    for inner in component.get("components", ()):
        yield inner
        yield from nested_components(inner)


def components_of_kind(sbom: Json, kind: str) -> dict[str, Json]:
    """Return the components whose purl type is `kind`, by name."""
    return {entry["name"]: entry for entry in sbom["components"] if entry["purl"].startswith(f"pkg:{kind}/")}


def listed_files(sbom: Json) -> dict[str, str]:
    """Return the SHA-256 of each listed file, by name."""
    everything = [*nested_components(sbom), *nested_components(sbom["metadata"]["component"])]
    return {entry["name"]: entry["hashes"][0]["content"] for entry in everything if entry["type"] == "file"}


@pytest.mark.parametrize("files", ["python_files", "debian_files"])
def test_sbom_is_valid_and_contains_no_url_or_build_path(files: str, request: pytest.FixtureRequest) -> None:
    from cyclonedx.schema import SchemaVersion
    from cyclonedx.validation.json import JsonStrictValidator
    from packageurl import PackageURL

    text = only_match(request.getfixturevalue(files), "*.cdx.json").read_text()
    validator = JsonStrictValidator(SchemaVersion.V1_6)
    assert validator.validate_str(text) is None
    assert validator.validate_str(text.replace('"SHA-256"', '"SHA-257"')) is not None
    assert "://" not in text
    assert str(ROOT) not in text
    sbom = json.loads(text)
    parts = [
        entry
        for entry in (sbom["metadata"]["component"], *nested_components(sbom))
        if entry["type"] != "file"
    ]
    assert [entry["purl"] for entry in parts] == [
        str(PackageURL.from_string(entry["purl"])) for entry in parts
    ]
    references = [entry["bom-ref"] for entry in parts]
    assert len(set(references)) == len(references)
    needed = {reference for dependency in sbom["dependencies"] for reference in dependency["dependsOn"]}
    assert needed == {entry["bom-ref"] for entry in sbom["components"]}


def test_sbom_inside_the_package_equals_the_standalone_file(debian_files, unpacked, modules) -> None:
    standalone = only_match(debian_files, "*.cdx.json").read_bytes()
    assert (unpacked / "usr/share/doc/edge-gateway/edge-gateway.cdx.json").read_bytes() == standalone
    assert (modules / "edge-gateway.cdx.json").read_bytes() == standalone


def test_every_file_of_the_package_belongs_to_a_listed_library(debian_files, modules) -> None:
    sbom = sbom_in(debian_files)
    listed = {name: entry["version"] for name, entry in components_of_kind(sbom, "pypi").items()}
    installed = [*distributions(path=[str(modules)])]
    assert {canonicalize_name(dist.name): dist.version for dist in installed} == listed | {
        "edge-gateway": sbom["metadata"]["component"]["version"]
    }
    owned = {str(file) for dist in installed for file in dist.files}
    present = {str(file.relative_to(modules)) for file in modules.rglob("*") if file.is_file()}
    strays = {name for name in present - owned if not name.endswith(".pyc")}
    assert strays == {"edge-gateway.json", "edge-gateway.cdx.json"}
    assert [entry["name"] for entry in sbom["components"] if not entry["licenses"]] == []


def test_package_contains_exactly_the_dependencies_of_its_extras(debian_files, modules) -> None:
    """Check against the libraries' own metadata, not the lock file from which the package was built."""
    installed = {canonicalize_name(dist.name): dist for dist in distributions(path=[str(modules)])}
    extras = set(installed["edge-gateway"].metadata.get_all("Provides-Extra")) - {"all", *NOT_IN_THE_PACKAGE}
    sbom = sbom_in(debian_files)
    names = {
        entry["bom-ref"]: entry["name"] for entry in (sbom["metadata"]["component"], *sbom["components"])
    }
    graph = {names[dependency["ref"]]: dependency["dependsOn"] for dependency in sbom["dependencies"]}
    target = dict.fromkeys(("python_version", "python_full_version"), series_of(modules))
    for name, library in installed.items():
        chosen = extras if name == "edge-gateway" else {""}
        needs = {
            canonicalize_name(need.name)
            for need in map(Requirement, library.requires or ())
            if need.marker is None or any(need.marker.evaluate(target | {"extra": extra}) for extra in chosen)
        }
        assert {names[other] for other in graph[name] if other.startswith("pkg:pypi/")} == needs, name


def test_listed_hashes_match_the_wheels_in_the_package(debian_files, modules, tmp_path) -> None:
    libraries = components_of_kind(sbom_in(debian_files), "pypi")
    lock = (ROOT / "locks/package.txt").read_text()
    for name, entry in libraries.items():
        lines = re.search(rf"(?m)^{name}=={re.escape(entry['version'])} .*\n(?: .*\n)+", lock)[0]
        assert f"--hash=sha256:{entry['hashes'][0]['content']}" in lines
    # This version has many wheels: pip selects the right one by the listed hash.
    entry = libraries["msgspec"]
    (tmp_path / "wanted").write_text(
        f"msgspec=={entry['version']} --hash=sha256:{entry['hashes'][0]['content']}"
    )
    fetch = [
        "download",
        "--quiet",
        "--no-deps",
        "--only-binary=:all:",
        "--python-version",
        series_of(modules),
        "-r",
        "wanted",
    ]
    subprocess.run([sys.executable, "-m", "pip", *fetch], cwd=tmp_path, check=True)
    with zipfile.ZipFile(only_match(tmp_path, "*.whl")) as wheel:
        (compiled,) = (name for name in wheel.namelist() if name.endswith(".so"))
        assert (modules / compiled).read_bytes() == wheel.read(compiled)


def test_listed_openssl_version_matches_the_bundled_library(debian_files, modules) -> None:
    script = "from cryptography.hazmat.backends.openssl import backend; print(backend.openssl_version_text())"
    output = subprocess.check_output(
        [f"/usr/bin/python{series_of(modules)}", "-BSc", script], cwd=modules, text=True
    )
    inner = {
        entry["name"]: entry
        for entry in nested_components(components_of_kind(sbom_in(debian_files), "pypi")["cryptography"])
    }
    assert output.split()[:2] == ["OpenSSL", inner["openssl"]["version"]]


def test_listed_vendored_code_matches_the_shipped_files(debian_files, python_files, modules) -> None:
    sbom = sbom_in(debian_files)
    files = listed_files(sbom)
    assert files == listed_files(sbom_in(python_files))
    with (
        zipfile.ZipFile(only_match(python_files, "*.whl")) as wheel,
        tarfile.open(only_match(python_files, "*.tar.gz")) as sdist,
    ):
        top = sdist.getnames()[0].partition("/")[0]
        for name, digest in files.items():
            copies = (
                (modules / name).read_bytes(),
                wheel.read(name),
                sdist.extractfile(f"{top}/{name}").read(),
            )
            assert {hashlib.sha256(copy).hexdigest() for copy in copies} == {digest}, name
        third_party = [name for name in wheel.namelist() if re.search(r"/vendor/|NOTICE|-LICENSE", name)]
    assert third_party
    assert set(third_party) <= set(files)

    scripts = components_of_kind(sbom, "npm")
    fhir = scripts.pop("@medplum/definitions")
    notices = (modules / "gateway/console/static/vendor/licences.txt").read_text()
    assert set(re.findall(r"(?m)^(\S+) (\S+) \((.+)\)\n-+$", notices)) == {
        (name, entry["version"], entry["licenses"][0]["expression"]) for name, entry in scripts.items()
    }
    assert base64.b64encode(bytes.fromhex(fhir["hashes"][0]["content"])).decode() in (
        (ROOT / "script/fhir-definitions").read_text()
    )
    for data in (entry for entry in sbom["components"] if entry["type"] == "data"):
        assert any(
            data["version"].encode() in (modules / file["name"]).read_bytes()
            for file in nested_components(data)
        )


def test_wheel_sbom_lists_every_requirement(python_files) -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    with zipfile.ZipFile(only_match(python_files, "*.whl")) as wheel:
        metadata = wheel.read(f"edge_gateway-{project['version']}.dist-info/METADATA").decode()
    needs = [Requirement(need) for need in re.findall(r"(?m)^Requires-Dist: (.+)", metadata)]
    listed = components_of_kind(sbom_in(python_files), "pypi")
    assert set(listed) == {canonicalize_name(need.name) for need in needs}
    assert {name for name, entry in listed.items() if entry["scope"] == "required"} == {
        canonicalize_name(need.name) for need in needs if "extra" not in str(need.marker)
    }


def test_package_records_neither_the_time_nor_the_path_of_its_build(unpacked, modules) -> None:
    """`script/release` also compares two complete builds."""
    assert not [*modules.glob("*.dist-info/direct_url.json")]
    for name in ("gateway", "msgspec"):
        compiled = only_match(modules / name, "__pycache__/__init__.*.pyc")
        assert compiled.stat().st_mtime == int(BUILD_EPOCH)
        code = compiled.read_bytes()  # of another version of Python, so it cannot be loaded here
        assert f"/{modules.relative_to(unpacked)}/{name}/__init__.py".encode() in code
        assert b"/stage/" not in code
        assert b"/modules/" not in code


def test_every_driver_and_feature_loads_with_only_the_libraries_of_the_package(modules) -> None:
    check = ["gateway", "schema", "--check", "gateway/share/configs/gateway.schema.json"]
    subprocess.run([f"/usr/bin/python{series_of(modules)}", "-BESm", *check], cwd=modules, check=True)


def test_the_package_has_the_built_manual(unpacked) -> None:
    assert (unpacked / "usr/share/doc/edge-gateway/html/index.html").is_file()
