"""Routines over sets: each statement of a body runs once for a batch of calls.

A batch begins as a *trial*, which reads and computes, but only notes its writes and messages.  If no call could have seen the effects of
another, the batch then makes these in the order of the calls.  Otherwise, and after any error, it leaves nothing, and the caller makes
one call after another.

    batch       the trial, the tables that it has used, and making its effects; start here
    statements  an expression, a query or a write of a body, for some calls
    formulas    scalars that call routines
    clocks      times and time-ordered ids in the order of the calls
    forecasts   a batch that only looks for obstacles, for EXPLAIN
    joined_runs many runs of a query as one join
    query_steps the batches of the functions in a query
    writes      the writes that wait for the end of a trial

Not here: the control flow of PL/pgSQL (`dsdb.sql.routines.plpgsql.set_run`); the batches of a trigger
(`dsdb.sql.execute.writes.trigger_batches`).
"""
