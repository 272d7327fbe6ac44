"""Key rings loaded from files: authentication codes, signatures and their scope."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gateway.cluster.embedded.keys import make_key
from gateway.cluster.keyring import Keyring, Secret, read_public, read_secret, sender_id
from gateway.core.errors import ConfigError, GatewayError
from tests.cluster.credentials import PUBLIC, SECRETS, rings


def test_authentication_code_is_bound_to_sender_and_receiver(tmp_path: Path) -> None:
    first, second, third, _ = rings(tmp_path).values()
    code = first.code(2, b"text")
    assert second.is_code(1, b"text", code)
    assert not second.is_code(1, b"texT", code)
    assert not second.is_code(3, b"text", code), "another sender"
    assert not third.is_code(1, b"text", code), "another receiver"
    assert not first.is_code(2, b"text", code), "reflected to the sender"
    assert not second.is_code(77, b"text", code)


def test_every_key_ring_can_verify_a_signature(tmp_path: Path) -> None:
    keys = rings(tmp_path)
    signature = keys["client-recipes"].sign(b"text")
    for ring in keys.values():
        assert ring.is_signature(sender_id("client-recipes"), b"text", signature)
        assert not ring.is_signature(1, b"text", signature)
        assert not ring.is_signature(sender_id("client-recipes"), b"texT", signature)
        assert not ring.is_signature(77, b"text", signature)


@pytest.mark.parametrize("other", [{"cluster": "plant2"}, {"group": 2}])
def test_codes_and_signatures_are_bound_to_cluster_and_group(tmp_path: Path, other: dict[str, str]) -> None:
    local, foreign = rings(tmp_path), rings(tmp_path, **other)  # type: ignore[arg-type]  # one of the two
    assert not foreign["member-2"].is_code(1, b"x", local["member-1"].code(2, b"x"))
    assert not foreign["member-2"].is_signature(1, b"x", local["member-1"].sign(b"x"))


def test_secret_file_is_private_and_never_overwritten(tmp_path: Path) -> None:
    path = tmp_path / "own.secret"
    line = make_key("member-7", path)
    assert path.stat().st_mode & 0o777 == 0o600
    assert read_secret(path).public_line() == line
    with pytest.raises(GatewayError, match="already exists, nothing was changed"):
        make_key("member-7", path)
    with pytest.raises(GatewayError, match="found 'gw1', expected member-NUMBER or client-NAME"):
        make_key("gw1", tmp_path / "other")


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("member-1 ed25519:AAAA x25519:AAAA", r":1: found an invalid line, expected member-NUMBER"),
        (f"\n{PUBLIC}\n{SECRETS['member-1'].public_line()}", r":8: found member-1 twice"),
    ],
)
def test_invalid_key_file_error_has_the_line_number(tmp_path: Path, text: str, problem: str) -> None:
    path = tmp_path / "keys"
    path.write_text(text)
    with pytest.raises(ConfigError, match=problem):
        read_public(path)


@given(st.text(max_size=200))
def test_arbitrary_text_parses_or_raises_config_error(
    tmp_path_factory: pytest.TempPathFactory, text: str
) -> None:
    path = tmp_path_factory.mktemp("keys") / "keys"
    path.write_text(text, encoding="utf-8", errors="replace")
    try:
        read_public(path)
    except ConfigError as error:
        assert str(path) in str(error)  # noqa: PT017 - most texts are invalid


def test_new_keys_are_learned_but_existing_ones_are_never_replaced(tmp_path: Path) -> None:
    first = rings(tmp_path)["member-1"]
    late, false = Secret.make("member-4"), Secret.make("member-2")
    path = tmp_path / "members.public"
    path.write_text("\n".join((late.public_line(), false.public_line())))
    fourth = Keyring(late, {**read_public(path), **_public(tmp_path)}, cluster="plant", group=1)
    assert not first.is_code(4, b"text", fourth.code(1, b"text"))
    with pytest.raises(KeyError):
        first.code(4, b"text")
    first.add_public_keys(read_public(path))
    assert first.is_code(4, b"text", fourth.code(1, b"text"))
    assert first.is_signature(4, b"text", fourth.sign(b"text"))
    assert first.is_signature(2, b"text", rings(tmp_path)["member-2"].sign(b"text")), (
        "the existing key is unchanged"
    )


def _public(folder: Path) -> dict[str, tuple[bytes, bytes]]:
    path = folder / "first.public"
    path.write_text(PUBLIC)
    return dict(read_public(path))
