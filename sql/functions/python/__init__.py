"""Users' functions in Python, as workers and the engine get them."""
