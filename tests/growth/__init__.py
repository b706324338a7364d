"""The search for statements whose SQL, code or work grow faster than they do."""
