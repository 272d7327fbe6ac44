"""The fleet feature: signed updates of configurations, maps, firmware, drivers and releases.

Start with `feature`; an update goes from `repository` through `server` and `agent` to `installer`.
"""
