"""How a gateway and its fleet server come to trust each other, and keep doing so."""
