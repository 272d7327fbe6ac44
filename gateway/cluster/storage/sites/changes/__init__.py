"""What changed at one site goes to the others that its rule names."""
