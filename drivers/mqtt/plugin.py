"""The plug-in entry point of the MQTT driver. Each part is imported on demand."""

from collections.abc import Mapping, Sequence
from typing import ClassVar, Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin, ImportFormat


class MqttPlugin(DriverPlugin):
    """The MQTT driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.mqtt.models:MODELS")
    client = lazy_part("drivers.mqtt.assemble:LinkParts")
    explain = lazy_part("drivers.mqtt.explain")
    cases = lazy_part("drivers.mqtt.cases")
    probe = lazy_part("drivers.mqtt.tools.probe:probe")
    simulate = lazy_part("drivers.mqtt.tools.simulate:simulate")
    site_simulator = lazy_part("drivers.mqtt.tools.simulated_site:simulate_site")
    browse = lazy_part("drivers.mqtt.browse:make_browser")
    connection_tester = lazy_part("gateway.kit.mqtt.connection_test:TESTER")

    optional_protocols: ClassVar[Mapping[str, tuple[str, ...]]] = {
        "drivers.mqtt.assemble:LinkParts": (
            "AdaptingLink",
            "IgnoringLink",
            "KeepingLink",
            "LinkWithWarnings",
            "MessageLink",
            "ReportingLink",
            "TopicLink",
        ),
        "drivers.mqtt.driver:MqttDriver": (
            "AdaptingDriver",
            "DeviceDiscoveryDriver",
            "KeepsFiles",
            "ReadsHistory",
            "ResumingDriver",
            "ValidatingTarget",
        ),
    }

    def import_formats(self) -> Sequence[ImportFormat]:
        from drivers.mqtt.tools.import_sample import FORMATS

        return FORMATS


PLUGIN: Final = MqttPlugin()
