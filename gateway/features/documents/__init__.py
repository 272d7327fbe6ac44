"""Stores, routes and delivers documents: messages, resources and images.

Start with `feature`, then `service`; `storage.store` keeps them on disk.
"""
