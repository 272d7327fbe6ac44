"""The public interface for plug-ins, and the parts that drivers share, such as connections and polling.

Start with `driver`, `uplink` or `feature` to write a plug-in. Of the shared parts, read `polling` first for
devices that are polled, or `event_batcher` for devices that report.
"""
