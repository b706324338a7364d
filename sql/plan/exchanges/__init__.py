"""Plans a large query as a graph of stages, so that every node works on it.

Each part of a query has a *distribution*.  An operator states what it needs, and gets an *exchange* wherever its input has another
[Greenplum; Trino's AddExchanges].  The parts between exchanges are the stages.

distribution.py   where rows are, and which keys a hash can bring together; start here
queries.py        walks a query: WITH, set operations and sub-queries
joins.py          FROM and WHERE: which operand stays in place, and which are broadcast or repartitioned
early_groups.py   groups rows before the join with a table that describes the groups
one_node.py       does the same in a query that runs locally
clauses.py        groups, windows, DISTINCT, ORDER BY and LIMIT
builder.py        makes exchanges, and cuts stages at them
sizes.py          expected rows, groups and very common keys, and what moving rows costs
printing.py       prints the stages as a `StageGraph`
"""
