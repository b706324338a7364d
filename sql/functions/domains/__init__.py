"""The functions by which bound expressions check the values of domains (`checks`)."""
