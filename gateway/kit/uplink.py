"""The public interface for uplinks: see docs/development/uplinks.md.

`uplink.pyi` lists the names. Each is imported on first use.
"""

from gateway.kit.lazy_exports import export_lazily

export_lazily(globals())
