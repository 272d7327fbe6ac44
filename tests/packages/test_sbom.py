"""The lists of components: valid by CycloneDX's own schema, true to the built files, and reproducible."""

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

from tests.packages.building import ROOT, build, the

pytestmark = [pytest.mark.kills, pytest.mark.long, pytest.mark.timeout(600)]
Json = dict[str, Any]
NOT_IN_THE_PACKAGE = {"http3", "pkcs11"}


@pytest.fixture(scope="module")
def debian_files(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with the usual package and its SBOM."""
    if shutil.which("dpkg-deb") is None:
        pytest.skip("dpkg-deb is missing")
    return build(tmp_path_factory.mktemp("debian"), "--fast")


@pytest.fixture(scope="module")
def unpacked(debian_files: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("root")
    subprocess.run(["dpkg-deb", "--extract", the(debian_files, "*.deb"), root], check=True)
    return root


@pytest.fixture(scope="module")
def modules(unpacked: Path) -> Path:
    return the(unpacked, "opt/edge-gateway/lib/*/site-packages")


def sbom_in(folder: Path) -> Json:
    return json.loads(the(folder, "*.cdx.json").read_text())


def within(component: Json) -> Iterator[Json]:
    for inner in component.get("components", ()):
        yield inner
        yield from within(inner)


def of_kind(sbom: Json, kind: str) -> dict[str, Json]:
    """By name; `kind` is that of the purl."""
    return {one["name"]: one for one in sbom["components"] if one["purl"].startswith(f"pkg:{kind}/")}


def listed_files(sbom: Json) -> dict[str, str]:
    """Name → SHA-256."""
    everything = [*within(sbom), *within(sbom["metadata"]["component"])]
    return {one["name"]: one["hashes"][0]["content"] for one in everything if one["type"] == "file"}


def digests(folder: Path) -> dict[str, str]:
    return {file.name: hashlib.sha256(file.read_bytes()).hexdigest() for file in folder.iterdir()}


@pytest.mark.parametrize("files", ["python_files", "debian_files"])
def test_it_is_valid_and_names_no_host(files: str, request: pytest.FixtureRequest) -> None:
    from cyclonedx.schema import SchemaVersion
    from cyclonedx.validation.json import JsonStrictValidator
    from packageurl import PackageURL

    text = the(request.getfixturevalue(files), "*.cdx.json").read_text()
    validator = JsonStrictValidator(SchemaVersion.V1_6)
    assert validator.validate_str(text) is None
    assert validator.validate_str(text.replace('"SHA-256"', '"SHA-257"')) is not None
    assert "://" not in text
    assert str(ROOT) not in text
    sbom = json.loads(text)
    parts = [one for one in (sbom["metadata"]["component"], *within(sbom)) if one["type"] != "file"]
    assert [one["purl"] for one in parts] == [str(PackageURL.from_string(one["purl"])) for one in parts]
    references = [one["bom-ref"] for one in parts]
    assert len(set(references)) == len(references)
    needed = {reference for one in sbom["dependencies"] for reference in one["dependsOn"]}
    assert needed == {one["bom-ref"] for one in sbom["components"]}


def test_the_package_has_the_same_list_that_lies_beside_it(debian_files, unpacked, modules) -> None:
    beside = the(debian_files, "*.cdx.json").read_bytes()
    assert (unpacked / "usr/share/doc/edge-gateway/edge-gateway.cdx.json").read_bytes() == beside
    assert (modules / "edge-gateway.cdx.json").read_bytes() == beside


def test_every_file_of_the_package_belongs_to_a_listed_library(debian_files, modules) -> None:
    sbom = sbom_in(debian_files)
    listed = {name: one["version"] for name, one in of_kind(sbom, "pypi").items()}
    installed = [*distributions(path=[str(modules)])]
    assert {canonicalize_name(one.name): one.version for one in installed} == listed | {
        "edge-gateway": sbom["metadata"]["component"]["version"]
    }
    owned = {str(file) for one in installed for file in one.files}
    found = {str(file.relative_to(modules)) for file in modules.rglob("*") if file.is_file()}
    strays = {name for name in found - owned if not name.endswith(".pyc")}
    assert strays == {"edge-gateway.json", "edge-gateway.cdx.json"}
    assert [one["name"] for one in sbom["components"] if not one["licenses"]] == []


def test_the_package_has_what_its_extras_need_and_no_more(debian_files, modules) -> None:
    """By the libraries' own metadata, not by the lock from which the package was made."""
    installed = {canonicalize_name(one.name): one for one in distributions(path=[str(modules)])}
    extras = set(installed["edge-gateway"].metadata.get_all("Provides-Extra")) - {"all", *NOT_IN_THE_PACKAGE}
    sbom = sbom_in(debian_files)
    names = {one["bom-ref"]: one["name"] for one in (sbom["metadata"]["component"], *sbom["components"])}
    graph = {names[one["ref"]]: one["dependsOn"] for one in sbom["dependencies"]}
    for name, library in installed.items():
        chosen = extras if name == "edge-gateway" else {""}
        needs = {
            canonicalize_name(need.name)
            for need in map(Requirement, library.requires or ())
            if need.marker is None or any(need.marker.evaluate({"extra": extra}) for extra in chosen)
        }
        assert {names[other] for other in graph[name] if other.startswith("pkg:pypi/")} == needs, name


def test_hashes_are_those_of_the_wheels_that_are_in_the_package(debian_files, modules, tmp_path) -> None:
    libraries = of_kind(sbom_in(debian_files), "pypi")
    lock = (ROOT / "locks/package.txt").read_text()
    for name, one in libraries.items():
        lines = re.search(rf"(?m)^{name}=={re.escape(one['version'])} .*\n(?: .*\n)+", lock)[0]
        assert f"--hash=sha256:{one['hashes'][0]['content']}" in lines
    # One of many wheels of its version: pip fetches it by the listed hash.
    one = libraries["msgspec"]
    (tmp_path / "wanted").write_text(f"msgspec=={one['version']} --hash=sha256:{one['hashes'][0]['content']}")
    fetch = ["download", "--quiet", "--no-deps", "--only-binary=:all:", "-r", "wanted"]
    subprocess.run([sys.executable, "-m", "pip", *fetch], cwd=tmp_path, check=True)
    with zipfile.ZipFile(the(tmp_path, "*.whl")) as wheel:
        (compiled,) = (name for name in wheel.namelist() if name.endswith(".so"))
        assert (modules / compiled).read_bytes() == wheel.read(compiled)


def test_openssl_is_listed_in_the_version_that_runs(debian_files, modules) -> None:
    ask = "from cryptography.hazmat.backends.openssl import backend; print(backend.openssl_version_text())"
    said = subprocess.check_output([sys.executable, "-BSc", ask], cwd=modules, text=True)
    inner = {one["name"]: one for one in within(of_kind(sbom_in(debian_files), "pypi")["cryptography"])}
    assert said.split()[:2] == ["OpenSSL", inner["openssl"]["version"]]


def test_vendored_code_is_listed_as_it_is_delivered(debian_files, python_files, modules) -> None:
    sbom = sbom_in(debian_files)
    files = listed_files(sbom)
    assert files == listed_files(sbom_in(python_files))
    with (
        zipfile.ZipFile(the(python_files, "*.whl")) as wheel,
        tarfile.open(the(python_files, "*.tar.gz")) as sdist,
    ):
        top = sdist.getnames()[0].partition("/")[0]
        for name, digest in files.items():
            copies = (
                (modules / name).read_bytes(),
                wheel.read(name),
                sdist.extractfile(f"{top}/{name}").read(),
            )
            assert {hashlib.sha256(copy).hexdigest() for copy in copies} == {digest}, name
        of_others = [name for name in wheel.namelist() if re.search(r"/vendor/|NOTICE|-LICENSE", name)]
    assert of_others
    assert set(of_others) <= set(files)

    scripts = of_kind(sbom, "npm")
    fhir = scripts.pop("@medplum/definitions")
    notices = (modules / "gateway/console/static/vendor/licences.txt").read_text()
    assert set(re.findall(r"(?m)^(\S+) (\S+) \((.+)\)\n-+$", notices)) == {
        (name, one["version"], one["licenses"][0]["expression"]) for name, one in scripts.items()
    }
    assert base64.b64encode(bytes.fromhex(fhir["hashes"][0]["content"])).decode() in (
        (ROOT / "script/fhir-definitions").read_text()
    )
    for data in (one for one in sbom["components"] if one["type"] == "data"):
        assert any(data["version"].encode() in (modules / file["name"]).read_bytes() for file in within(data))


def test_the_list_of_the_wheel_has_every_requirement(python_files) -> None:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    with zipfile.ZipFile(the(python_files, "*.whl")) as wheel:
        metadata = wheel.read(f"edge_gateway-{project['version']}.dist-info/METADATA").decode()
    needs = [Requirement(need) for need in re.findall(r"(?m)^Requires-Dist: (.+)", metadata)]
    listed = of_kind(sbom_in(python_files), "pypi")
    assert set(listed) == {canonicalize_name(need.name) for need in needs}
    assert {name for name, one in listed.items() if one["scope"] == "required"} == {
        canonicalize_name(need.name) for need in needs if "extra" not in str(need.marker)
    }


@pytest.mark.parametrize(("files", "option"), [("python_files", "--wheel"), ("debian_files", "--fast")])
def test_a_second_build_gives_the_same_bytes(files, option, request, tmp_path) -> None:
    assert digests(build(tmp_path, option)) == digests(request.getfixturevalue(files))
