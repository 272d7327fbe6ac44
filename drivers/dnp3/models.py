"""The DNP3 configuration models, bundled for `gateway.config`."""

from __future__ import annotations

from typing import Final

from drivers.dnp3.config import Dnp3Device
from drivers.dnp3.exposed import Dnp3Exposed, Dnp3Exposure
from drivers.dnp3.link import Dnp3Link
from drivers.dnp3.outstation_link import Dnp3OutstationLink
from drivers.dnp3.tag import Dnp3Tag
from gateway.config.kinds import DriverModels, ServerModels

MODELS: Final = DriverModels(
    link=Dnp3Link,
    device=Dnp3Device,
    tag=Dnp3Tag,
    server=ServerModels(link=Dnp3OutstationLink, exposure=Dnp3Exposure, point=Dnp3Exposed, role="outstation"),
)
