"""Creates what changes the bounds of ranges on a node: splits on request, by size and by load, and merges of idle ranges."""

from collections.abc import Callable

from dsdb.coordinator import MetaWriter
from dsdb.coordinator.events import EventSink
from dsdb.coordinator.merger import Merger
from dsdb.coordinator.merging import RangeMerges
from dsdb.coordinator.splitter import Splitter
from dsdb.env.tasks import BackgroundTasks
from dsdb.node.cluster.splitting import RangeSplits
from dsdb.ranges import Router
from dsdb.store.store import Store
from dsdb.txn import TransactionFactory


class RangeBounds:
    """One for each node.  The node runs `splitter`, `merger` and `merges`."""

    def __init__(
        self,
        store: Store,
        router: Router,
        transactions: TransactionFactory,
        meta: MetaWriter,
        events: EventSink,
        tasks: BackgroundTasks,
        wake_coordinator: Callable[[], None],
    ) -> None:
        self.splits = RangeSplits(router=router, transactions=transactions, meta=meta, wake_coordinator=wake_coordinator, events=events)
        split = self.splits.split_without_event
        self.splitter = Splitter(loads=store.loads, split=split, router=router, clock=router.clock, events=events, tasks=tasks)
        self.merges = RangeMerges(
            router=router,
            unfinished=store.merges.unfinished,
            compare_descriptor=store.compare_descriptor,
        )
        self.merger = Merger(
            find_cold=store.loads.cold_ranges.find,
            merges=self.merges,
            router=router,
            transactions=transactions,
            events=events,
        )
