"""Routes that match the sender's address and the AE titles."""

from __future__ import annotations

import ipaddress
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.config.load import load
from gateway.core.documents.document_envelope import SENDER_ADDRESS, AddressFilter, sender_envelope
from gateway.core.documents.document_paths import DocumentFilter
from gateway.core.errors import ConfigError
from gateway.pipeline.plan.advice.security_warnings import security_warnings
from gateway.pipeline.plan.kinds import kinds


@pytest.mark.parametrize(
    ("patterns", "sender", "is_match"),
    [
        (["10.0.3.7"], "10.0.3.7", True),
        (["10.0.3.7"], "10.0.3.70", False),
        (["10.0.3.0/24"], "CT at 1 at ::ffff:10.0.3.9", True),
        (["::ffff:10.0.3.0/120"], "10.0.3.9", True),
        (["10.0.3.0/24", "!10.0.3.9"], "10.0.3.9", False),
        (["FE80::/10"], "fe80::1%eth0", True),
        (["0.0.0.0/0"], "::1", False),
        (["0.0.0.0/0"], "", False),
        (["!10.0.3.9"], "", True),
        (["!10.0.3.9"], "not an address", True),
    ],
)
def test_addresses(patterns: list[str], sender: str, is_match: bool) -> None:
    assert DocumentFilter({SENDER_ADDRESS: patterns}).matches(sender_envelope(sender)) is is_match


PATTERNS = st.lists(
    st.builds(
        lambda sign, host, bits: sign + str(ipaddress.ip_network(f"10.0.0.{host}/{bits}", strict=False)),
        st.sampled_from(["", "!"]),
        st.integers(0, 7),
        st.integers(29, 32),
    ),
    min_size=1,
    max_size=3,
)


@given(PATTERNS, PATTERNS)
def test_filters_are_disjoint_exactly_if_no_address_matches_both(first: list[str], second: list[str]) -> None:
    left, right = AddressFilter(first), AddressFilter(second)
    addresses = [None, *(f"10.0.0.{host}" for host in range(9))]
    assert left.is_disjoint(right) != any(left.matches(text) and right.matches(text) for text in addresses)


def load_site(folder: Path, route: str, keys: str = ""):
    (folder / "gateway.yaml").write_text(f"""
version: 1
gateway: {{name: gw}}
documents:
  sources:
    files: {{driver: folder, path: {folder}/in}}
    his: {{driver: hl7, listen: "0.0.0.0:2575", allow: any{keys}}}
    ct: {{driver: dicom, listen: "127.0.0.1:11112", title: GATEWAY}}
  destinations:
    out: {{driver: folder, path: {folder}/out}}
  routes: [{{to: out, {route}}}]
""")
    return load(folder / "gateway.yaml", kinds=kinds())


@pytest.mark.parametrize(
    ("route", "error"),
    [
        ("where: {$sender_address: 10.0.3.*}", r"found '10.0.3.\*', expected an IP address or a range"),
        ("where: {$sender_address: 10.0.3.7/24}", "host bits are set"),
        ("from: files, where: {$sender_address: 10.0.3.7}", "unknown for documents from files"),
        ("from: his, where: {$calling_ae: CT1}", "unknown for documents from his"),
        ("where: {$calling_ae: A_TITLE_THAT_IS_TOO_LONG}", "expected an AE title"),
        ("where: {$called_ae: RESEARCH}", "the source only accepts GATEWAY"),
        ("where: {$calling: CT1}", r"\$calling"),
    ],
)
def test_conditions_that_cannot_match_are_errors(tmp_path: Path, route: str, error: str) -> None:
    with pytest.raises(ConfigError, match=rf"gateway.yaml:11:.*{error}"):
        load_site(tmp_path, route)


def test_the_envelope_needs_no_document_type(tmp_path: Path) -> None:
    site = load_site(tmp_path, 'where: {$sender_address: ["!::1", 10.0.0.0/8], $called_ae: GATE*}')
    assert list(security_warnings(site)) == []


def test_a_token_without_tls_is_a_warning(tmp_path: Path) -> None:
    (tmp_path / "token").write_text("secret")
    site = load_site(tmp_path, "from: his", ", protocol: http, token_file: token")
    assert [problem.path for problem in security_warnings(site)] == [
        ("documents", "sources", "his", "listen")
    ]
