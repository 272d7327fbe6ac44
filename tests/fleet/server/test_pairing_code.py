"""Parsing of pairing codes and server addresses as users type them."""

from __future__ import annotations

import pytest

from gateway.fleet.errors import FleetError
from gateway.fleet.pairing.code import ALPHABET, LENGTH, new_code, parse_code
from gateway.fleet.pairing.connection import fleet_server_url, web_server_url

CODE = "10VK-7Q2M-X9D3"


@pytest.mark.parametrize(
    "typed",
    [
        "10vk7q2mx9d3",
        " 10VK 7Q2M\tX9D3\r\n",
        "IOUK-7Q2M-X9D3",
        "lovk.7q2m_x9d3",
        "10VK\u20137Q2M\u2014X9D3",  # dashes from a word processor
        "\ufeff\u201c10VK\u00a07Q2M\u200bX9D3\u201d",  # pasted from a message
        "\uff11\uff10\uff36\uff2b-7Q2M-X9D3",  # full-width characters
    ],
)
def test_a_code_is_read_however_it_is_typed(typed: str) -> None:
    assert str(parse_code(typed)) == CODE


@pytest.mark.parametrize(
    ("typed", "why"),
    [
        ("", "of 0 letters"),
        (CODE[:-1], "of 11 letters"),
        ("Ж" + CODE[1:], "found 'Ж'"),
        ("1" * 5000, "5,000"),
    ],
)
def test_invalid_code_is_rejected_with_a_reason(typed: str, why: str) -> None:
    with pytest.raises(FleetError, match=why):
        parse_code(typed)


def test_typos_and_swaps_are_detected_before_the_guess_is_used() -> None:
    right = new_code().characters
    assert parse_code(right).characters == right
    mistyped = {right[:at] + other + right[at + 1 :] for at in range(LENGTH) for other in ALPHABET}
    mistyped |= {right[:at] + right[at + 1] + right[at] + right[at + 2 :] for at in range(LENGTH - 1)}
    for typed in mistyped - {right}:
        with pytest.raises(FleetError, match="typing error"):
            parse_code(typed)


@pytest.mark.parametrize(
    ("typed", "url"),
    [
        ("fleet.example", "https://fleet.example:7443"),
        (" HTTPS://Fleet.Example:443/\n", "https://fleet.example:443"),
        ("10.0.0.5:8000", "https://10.0.0.5:8000"),
        ("https://[fd00::1]", "https://[fd00::1]:7443"),
    ],
)
def test_the_address_of_a_fleet_server_may_be_short(typed: str, url: str) -> None:
    assert fleet_server_url(typed) == url


@pytest.mark.parametrize("typed", ["", "http://a", "a:99999", "a:0", "a b", "https://u:p@a", "a/v1", "a..b"])
def test_invalid_address_is_rejected(typed: str) -> None:
    with pytest.raises(FleetError, match="expected"):
        fleet_server_url(typed)


def test_a_web_servers_address_keeps_its_path() -> None:
    assert web_server_url("HTTP://Files.example/Fleet/") == "http://files.example/Fleet"
