"""Releases of the gateway itself: how one is made, where it lies on a gateway, and how it is started."""
