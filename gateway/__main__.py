"""`python -m gateway` is the command `gateway`. Releases start so, as a script would name its folder."""

from gateway.cli.main import main

if __name__ == "__main__":
    main()
