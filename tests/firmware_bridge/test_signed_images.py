"""Images are taken only if their maker signed them, for this kind of board. `imgtool` makes them."""

from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest
from click.testing import CliRunner
from imgtool.main import imgtool

from firmware_bridge.mcuboot import ImageFault, check_board, read_image
from firmware_bridge.signature import check_signature

KINDS = ("ed25519", "ecdsa-p256", "rsa-2048", "rsa-3072")


def call(*words):
    done = CliRunner().invoke(imgtool, [str(word) for word in words])
    assert done.exit_code == 0, done.output


@cache
def made(kind):
    """An image, and the public key of its maker."""
    with TemporaryDirectory() as name:
        folder = Path(name)
        key, program, image, public = (folder / one for one in ("key.pem", "in.bin", "out.bin", "public.pem"))
        program.write_bytes(bytes(range(256)) * 8)
        call("keygen", "--key", key, "--type", kind)
        call("getpub", "--key", key, "--encoding", "pem", "--output", public)
        maker = ("--vid", "acme.com", "--cid", "boiler")
        size = ("--header-size", 32, "--pad-header", "--slot-size", 65_536)
        call("sign", "--key", key, "--version", "1.4.0+7", *maker, *size, program, image)
        return image.read_bytes(), public.read_bytes()


@pytest.mark.parametrize("kind", KINDS)
def test_a_signature_counts_only_with_its_key(kind):
    data, key = made(kind)
    image = read_image(data)
    assert image.version == "1.4.0.7"
    check_signature(image, key)
    for other in KINDS:
        if other != kind:
            with pytest.raises(ImageFault, match="not signed with the key"):
                check_signature(image, made(other)[1])


def test_an_image_for_another_board_is_refused():
    image = read_image(made("ed25519")[0])
    check_board(image, vendor="acme.com", model="boiler")
    with pytest.raises(ImageFault, match="not for the board mixer"):
        check_board(image, vendor="acme.com", model="mixer")
    with pytest.raises(ImageFault, match="not for boards of other"):
        check_board(image, vendor="other.com", model=None)


def test_a_damaged_image_is_refused():
    data, _ = made("ecdsa-p256")
    with pytest.raises(ImageFault, match="was damaged or cut off"):
        read_image(data[:500] + bytes((data[500] ^ 1,)) + data[501:])
