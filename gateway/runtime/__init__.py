"""The running gateway: start, reload and stop. It names no feature.

Start with `runtime`; `services` runs the services of the host and of the features.
"""
