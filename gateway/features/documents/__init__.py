"""Stores, routes and delivers documents: messages, resources and images.

Start with `feature`, then `service`; `store` keeps them on disk.
"""
