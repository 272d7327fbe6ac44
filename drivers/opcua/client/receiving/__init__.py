"""Receives values and events through subscriptions and reads, and converts them to batches.

Start with `monitoring`, then `intake`.
"""
