"""What operators see of the alarms, and what they do with them.

Start with `views`.
"""
