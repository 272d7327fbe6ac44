"""Applications: programs that use the site's store, each with its own secret and rights.

Start with `directory`; `authoriser` authorises a call.
"""
