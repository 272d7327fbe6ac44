"""FHIR server URLs and settings as users write them."""

from __future__ import annotations

from pathlib import Path

import pytest
from pydantic import ValidationError

from drivers.fhir.config import FhirDestination, FhirSource
from drivers.fhir.definitions.definitions import Definitions
from drivers.fhir.resource_types import RESOURCE_TYPES
from drivers.fhir.rest.address import read_address
from drivers.fhir.rest.resources import WITHOUT_IDENTIFIERS
from gateway.config.load import check
from gateway.pipeline.plan.kinds import kinds

SAMPLE = Path(__file__).parents[4] / "drivers" / "fhir" / "sample.yaml"


@pytest.mark.parametrize(
    ("written", "read", "authority"),
    [
        ("https://fhir.example/r4", "https://fhir.example/r4", "fhir.example"),
        (" https://FHIR.example:443/r4/ ", "https://fhir.example/r4", "fhir.example"),
        ("https://fhir.example/r4/metadata", "https://fhir.example/r4", "fhir.example"),
        ("http://[::1]:8080", "http://[::1]:8080", "[::1]:8080"),
        ("https://fhir.example/a b/é", "https://fhir.example/a%20b/%C3%A9", "fhir.example"),
    ],
)
def test_addresses(written: str, read: str, authority: str) -> None:
    address = read_address(written)
    assert (str(address), address.authority) == (read, authority)


@pytest.mark.parametrize(
    "written",
    [
        "",
        "fhir.example/r4",
        "ftp://fhir.example",
        "https://u:p@fhir.example",
        "https://fhir.example?x=1",
        "https://",
        7,
    ],
)
def test_invalid_url_is_rejected(written: object) -> None:
    with pytest.raises(ValidationError, match=r"expected|client"):
        FhirDestination.model_validate({"driver": "fhir", "url": written})


@pytest.mark.parametrize(
    ("keys", "place"),
    [
        ({"client": "gw"}, ()),
        ({"secret_file": "s"}, ("secret_file",)),
        ({"client": "gw", "secret_file": "s", "url": "http://fhir.example/r4"}, ("url",)),
        ({"client": "gw", "secret_file": "s", "token_url": "http://login.example/t"}, ("token_url",)),
        ({"cert": "c"}, ()),
    ],
)
def test_unusable_login_settings_are_reported(keys: dict, place: tuple[str, ...]) -> None:
    config = {"driver": "fhir", "url": "https://fhir.example/r4", **keys}
    (problem,) = FhirDestination.model_validate(config).problems()
    assert problem.path == place


def test_one_type_and_one_scope_need_no_list() -> None:
    config = {"driver": "fhir", "listen": "0.0.0.0", "cert": "c", "key_file": "k", "issuer": "https://login.example",
             "audience": "x", "write": "Observation"}  # fmt: skip
    source = FhirSource.model_validate(config)
    assert (source.write, list(source.problems())) == (("Observation",), [])
    (problem,) = FhirSource.model_validate({**config, "issuer": "http://login.example"}).problems()
    assert problem.path == ("issuer",)
    config = {"driver": "fhir", "url": "https://fhir.example", "scopes": "system/*.write system/*.read"}
    assert FhirDestination.model_validate(config).scopes == ("system/*.write system/*.read",)


def test_sample_is_valid(tmp_path: Path) -> None:
    (tmp_path / "gateway.yaml").write_text(SAMPLE.read_text())
    key = tmp_path / "emr.key"
    key.touch(mode=0o600)
    key.write_text("-----BEGIN")
    report = check(tmp_path, kinds())
    assert (report.errors, report.warnings) == ((), ())


def test_types_without_identifiers_are_those_of_the_standard() -> None:
    definitions = Definitions()
    without = set()
    for name in RESOURCE_TYPES:
        structure = definitions.type(name)
        assert structure is not None
        identifier = structure.root.children.get("identifier")
        if identifier is None or identifier.max == 1:
            without.add(name)
    assert without == WITHOUT_IDENTIFIERS
