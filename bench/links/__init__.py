"""Three nodes with slow links between them: see `__main__`."""
