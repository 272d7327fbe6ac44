"""Finds and verifies the firmware images in a folder on the gateway."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from drivers.rtos.config import FirmwareKeys
from firmware_bridge.mcuboot import IMAGE_BYTES_MAX, Image, InvalidImageError, check_board, read_image
from firmware_bridge.signature import check_signature
from gateway.config.parsing.bounded_read import SECRET_BYTES_MAX, read_bounded

FILES_MAX: Final = 100


class ImageFolder:
    """The folder of firmware images that the gateway may install on one board."""

    def __init__(self, keys: FirmwareKeys, image_key: str) -> None:
        self._keys: Final = keys
        self._image_key: Final = image_key

    def with_version(self, version: str) -> Image:
        """Return a valid image with this version.

        Raises `InvalidImageError` with the reason why each candidate was rejected.
        """
        return self._find(lambda image: image.version == version.replace("+", "."), f"version {version}")

    def with_hash(self, image_hash: str) -> Image:
        """Return a valid image with this hash in hex. Raises `InvalidImageError` if there is none."""
        return self._find(lambda image: image.hash.hex() == image_hash, f"the hash {image_hash[:16]}")

    def only_version(self) -> str:
        """Return the single version of the images that are valid for this board.

        Raises `InvalidImageError` if there is none or several.
        """
        versions = set()
        errors: list[str] = []
        for path, image in self._images(errors):
            try:
                self._check(image)
            except InvalidImageError as error:
                errors.append(f"{path.name}: {error}")
            else:
                versions.add(image.version)
        if len(versions) > 1:
            raise InvalidImageError(
                f"found images with versions {', '.join(sorted(versions))}, expected a single version"
            )
        if not versions:
            raise InvalidImageError(
                "; ".join(errors) or "found no image, expected NAME.bin, signed with imgtool"
            )
        return versions.pop()

    def _find(self, fits: Callable[[Image], bool], description: str) -> Image:
        errors = []
        unreadable: list[str] = []
        for path, image in self._images(unreadable):
            if fits(image):
                try:
                    self._check(image)
                except InvalidImageError as error:
                    errors.append(f"{path.name}: {error}")
                else:
                    return image
        missing = f"no image with {description} in {self._keys.folder}"
        raise InvalidImageError("; ".join(errors or [missing, *unreadable]))

    def _images(self, errors: list[str]) -> Iterator[tuple[Path, Image]]:
        """Yield the readable images, and append to `errors` why each other file is not one."""
        try:
            paths = sorted(path for path in Path(self._keys.folder).iterdir() if path.suffix == ".bin")
        except OSError as error:
            raise InvalidImageError(f"{self._keys.folder}: {error.strerror}") from None
        for path in paths[:FILES_MAX]:
            try:
                yield path, read_image(read_bounded(path, IMAGE_BYTES_MAX))
            except (InvalidImageError, OSError) as error:
                errors.append(f"{path.name}: {error}")

    def _check(self, image: Image) -> None:
        keys = self._keys
        try:
            public = read_bounded(Path(self._image_key), SECRET_BYTES_MAX)
        except OSError as error:
            raise InvalidImageError(f"{self._image_key}: {error.strerror}") from None
        check_signature(image, public)
        check_board(image, vendor=keys.vendor, model=keys.model)
