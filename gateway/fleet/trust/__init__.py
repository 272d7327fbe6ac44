"""What a gateway believes: it verifies a repository by TUF, and opens its configuration."""
