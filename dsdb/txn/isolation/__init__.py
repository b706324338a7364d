"""The timestamps at which a transaction reads, and what its commit checks at each isolation level."""
