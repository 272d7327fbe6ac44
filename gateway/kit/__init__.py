"""The kit for writing drivers: connections, polling, device health, event batches and commands.

Start with `polling` for devices that are polled, or `event_batcher` for devices that report.
"""
