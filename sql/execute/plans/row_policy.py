"""The policies for INSERT, for the rows that COPY and imports write."""

from dsdb.sql.bind.context.binder import StatementBinder
from dsdb.sql.bind.queries.from_clause import base_source
from dsdb.sql.bind.queries.security_barriers import lift_policy_queries
from dsdb.sql.bind.queries.whole_query import query_state
from dsdb.sql.catalog.descriptors import TableDescriptor
from dsdb.sql.catalog.policies import INSERT
from dsdb.sql.ir.rewriting import with_queries
from dsdb.sql.ir.scalars import Scalar
from dsdb.sql.plan.assumptions import Assumptions
from dsdb.sql.plan.tree.queries import plan_query
from dsdb.sql.plan.tree.scalars import plan_scalar
from dsdb.sql.plan.tree.scope import Executor, Options, Planning
from dsdb.sql.session.context.execution import Execution


class RowPolicy:
    """The condition on the new rows of a table whose policies concern the user.  Raises SqlErrors."""

    def __init__(self, table: TableDescriptor, binder: StatementBinder) -> None:
        self._state = query_state(binder.catalog, binder.database.database_id, binder.context)
        source = base_source(self._state, table)
        with binder.formats():
            condition = self._state.row_policy(source, (INSERT,), of_new_rows=True)
        assert condition is not None, "the caller has checked that the policies concern the user"
        condition = with_queries(condition, lift_policy_queries(self._state))
        self._condition, self.columns = condition, list(source.positions)

    def planned(self, execution: Execution) -> Scalar:
        """Return the condition, with plans for its sub-queries."""
        options = Options(Executor.AUTO, execution.may_use_indexes(), False, execution.services.statistics.of, None)
        scope = Planning([self._condition], self._state.sources, options, Assumptions(None), plan_query).scope()
        return plan_scalar(self._condition, self.columns, scope)
