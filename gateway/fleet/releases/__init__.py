"""Builds, installs and starts releases of the gateway software.

Start with `releases`. `launcher` chooses the release to start.
"""
