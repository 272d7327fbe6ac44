"""Uplink plug-in that turns published values into documents, for systems that expect documents."""

from typing import Final

from gateway.config.plugins.packages import lazy_part
from gateway.pipeline.flow.uplink import UplinkPlugin


class DocumentsPlugin(UplinkPlugin):
    """The plug-in of the `documents` uplink. See `gateway.pipeline.flow.uplink` for the contract."""

    contract = 1

    model = lazy_part("gateway.uplink.documents.config:DocumentsUplink")
    uplink = lazy_part("gateway.uplink.documents.uplink:CompiledDocuments")


PLUGIN: Final = DocumentsPlugin()
