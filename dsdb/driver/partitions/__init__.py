"""Results in partitions of one snapshot, which other processes can read, and the lazy frames that rest on them.

reading.py         asks for partitions, and reads one at its node; start here
filters.py         writes the filters of Polars as SQL
polars_frames.py   the lazy frame of Polars
dask_frames.py     the frame of Dask
"""
