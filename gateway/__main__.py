"""`python -m gateway` runs the `gateway` command.

Releases are started this way, because a script would contain the path of its own folder.
"""

from gateway.cli.main import main

if __name__ == "__main__":
    main()
