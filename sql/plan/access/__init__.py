"""Finds the keys and indexes by which either executor can read the rows that some conditions and an order ask for."""
