"""What each low-level optimisation gains on the figure that it was made for."""
