"""Do more nodes serve more?  Six loads, on clusters of processes here, and on simulated ones in `tests/sim/scale_out.py`."""
