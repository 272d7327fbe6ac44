"""The plug-in entry point of the Sparkplug driver. Each part is imported on demand."""

from typing import Final

from gateway.config.plugins.packages import lazy_part
from gateway.core.plugin import DriverPlugin


class SparkplugPlugin(DriverPlugin):
    """The Sparkplug driver plug-in. See `gateway.core.plugin`."""

    contract = 1

    models = lazy_part("drivers.sparkplug.models:MODELS")
    client = lazy_part("drivers.sparkplug.assemble:compile_link")
    probe = lazy_part("drivers.sparkplug.tools.commands:probe")
    simulate = lazy_part("drivers.sparkplug.tools.commands:simulate")
    site_simulator = lazy_part("drivers.sparkplug.tools.simulate:simulate_site")
    browse = lazy_part("drivers.sparkplug.browse:SparkplugBrowser")
    connection_tester = lazy_part("gateway.kit.mqtt.connection_test:TESTER")


PLUGIN: Final = SparkplugPlugin()
