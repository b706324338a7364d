"""CREATE and ALTER of functions and procedures."""
