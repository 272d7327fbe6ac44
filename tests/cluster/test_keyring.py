"""Keys out of files: who can vouch for what, and to whom."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.embedded.keys import make_key
from gateway.cluster.keyring import Keyring, Secret, number_of, read_public, read_secret
from gateway.core.errors import ConfigError, GatewayError
from tests.cluster.credentials import PUBLIC, SECRETS, rings


def test_a_code_is_of_one_member_for_one_member(tmp_path: Path) -> None:
    one, two, three, _ = rings(tmp_path).values()
    code = one.code(2, b"text")
    assert two.is_code(1, b"text", code)
    assert not two.is_code(1, b"texT", code)
    assert not two.is_code(3, b"text", code), "another sender"
    assert not three.is_code(1, b"text", code), "another receiver"
    assert not one.is_code(2, b"text", code), "sent back"
    assert not two.is_code(77, b"text", code)


def test_everybody_can_check_a_signature(tmp_path: Path) -> None:
    keys = rings(tmp_path)
    signature = keys["client-recipes"].sign(b"text")
    for ring in keys.values():
        assert ring.is_signature(number_of("client-recipes"), b"text", signature)
        assert not ring.is_signature(1, b"text", signature)
        assert not ring.is_signature(number_of("client-recipes"), b"texT", signature)
        assert not ring.is_signature(77, b"text", signature)


@pytest.mark.parametrize("other", [{"cluster": "plant2"}, {"group": 2}])
def test_what_was_said_in_one_group_means_nothing_in_another(tmp_path: Path, other: dict[str, str]) -> None:
    here, there = rings(tmp_path), rings(tmp_path, **other)  # type: ignore[arg-type]  # one of the two
    assert not there["member-2"].is_code(1, b"x", here["member-1"].code(2, b"x"))
    assert not there["member-2"].is_signature(1, b"x", here["member-1"].sign(b"x"))


def test_a_secret_is_for_its_owner_alone_and_is_never_written_over(tmp_path: Path) -> None:
    path = tmp_path / "own.secret"
    line = make_key("member-7", path)
    assert path.stat().st_mode & 0o777 == 0o600
    assert read_secret(path).public_line() == line
    with pytest.raises(GatewayError, match="is there already, and nothing is changed"):
        make_key("member-7", path)
    with pytest.raises(GatewayError, match="found 'gw1', expected member-NUMBER or client-NAME"):
        make_key("gw1", tmp_path / "other")


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("member-1 ed25519:AAAA x25519:AAAA", r":1: found something else, expected member-NUMBER"),
        (f"\n{PUBLIC}\n{SECRETS['member-1'].public_line()}", r":8: found member-1 twice"),
    ],
)
def test_a_file_of_keys_says_where_it_is_wrong(tmp_path: Path, text: str, problem: str) -> None:
    path = tmp_path / "keys"
    path.write_text(text)
    with pytest.raises(ConfigError, match=problem):
        read_public(path)


@given(st.text(max_size=200))
def test_any_text_is_keys_or_a_clear_error(tmp_path_factory: pytest.TempPathFactory, text: str) -> None:
    path = tmp_path_factory.mktemp("keys") / "keys"
    path.write_text(text, encoding="utf-8", errors="replace")
    try:
        read_public(path)
    except ConfigError as error:
        assert str(path) in str(error)  # noqa: PT017 - most texts are none


def test_a_key_that_came_later_is_known_and_none_is_ever_replaced(tmp_path: Path) -> None:
    one = rings(tmp_path)["member-1"]
    late, false = Secret.make("member-4"), Secret.make("member-2")
    path = tmp_path / "members.public"
    path.write_text("\n".join((late.public_line(), false.public_line())))
    fourth = Keyring(late, {**read_public(path), **_public(tmp_path)}, cluster="plant", group=1)
    assert not one.is_code(4, b"text", fourth.code(1, b"text"))
    with pytest.raises(KeyError):
        one.code(4, b"text")
    one.learn(read_public(path))
    assert one.is_code(4, b"text", fourth.code(1, b"text"))
    assert one.is_signature(4, b"text", fourth.sign(b"text"))
    assert one.is_signature(2, b"text", rings(tmp_path)["member-2"].sign(b"text")), "as it was"


def _public(folder: Path) -> dict[str, tuple[bytes, bytes]]:
    path = folder / "first.public"
    path.write_text(PUBLIC)
    return dict(read_public(path))
