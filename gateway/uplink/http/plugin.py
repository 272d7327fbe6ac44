"""HTTP uplink plug-in: posts values and alarms to a URL."""

from gateway.config.plugins.packages import lazy_part
from gateway.pipeline.flow.uplink import UplinkPlugin


class HttpPlugin(UplinkPlugin):
    """The `UplinkPlugin` for HTTP."""

    contract = 1

    model = lazy_part("gateway.uplink.http.config:HttpUplink")
    uplink = lazy_part("gateway.uplink.http.compiled:compile_uplink")
    connection_tester = lazy_part("gateway.uplink.http.connection_test:TESTER")


PLUGIN = HttpPlugin()
