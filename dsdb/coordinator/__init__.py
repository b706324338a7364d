"""The coordinator: places replicas and leases.  It runs on every node, and acts on the leaseholder of the system range.

    coordinator.py                         the loop: collect reports, plan, send moves to ranges; start here
    store_reports.py ─▶ view.py            reports of stores, merged into a view of the cluster
    plan.py                                a pure function from the view to moves (`moves`)
        repair.py, balance.py, scatter.py  what it plans: repair first, then balance; scattering on request
        plan_context.py, safety.py         moves under way, and the check that each change of replicas must pass
    groups/, load/                         ranges that stay together; splits and balance by processor time
    decommission.py                        the check that no range needs a node any more
    placement.py, desired_state.py         constraints of tables, and states of nodes
    status.py, events.py                   what administrators see

Two more parts run on the leaseholders of all ranges: `splitter` splits large and busy ranges, `meta` writes the addressing index.
"""

from dsdb.coordinator.coordinator import Coordinator
from dsdb.coordinator.meta import MetaWriter

__all__ = ["Coordinator", "MetaWriter"]
