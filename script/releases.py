"""The releases of the gateway, for the upgrade tests, the benchmarks and `script/release`."""

from enum import StrEnum
from typing import Final


class Release(StrEnum):
    """The commit of each release, the oldest first. Append one after each release."""

    V0_1_0 = "d5359e1"
    V0_2_0_FIRST = "75a9017"
    V0_2_0_SECOND = "68d5e9b"
    V0_3_0 = "76007e6"
    V0_4_0 = "c18b5d3"
    V0_5_0 = "2ee11ae"
    V0_6_0 = "c6a6c77"


PREVIOUS_RELEASE: Final = list(Release)[-1]
