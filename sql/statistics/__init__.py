"""Statistics of tables for the planner: numbers of rows and distinct values, bounds, common values, and a sample of rows.

    rows of some blocks ─▶ `gathering` ─ a part from each node ─▶ merged ─▶ `table.TableStatistics` ─▶ dsdb.sql.plan.estimates.estimate

Not here: the choice of rows to read (`dsdb.flow.survey`), storage and refresh of statistics (`dsdb.jobs.table_statistics`).
"""
