"""`dsdb start` that repartitions rows for every join, window and sort, at any cost: `python -m tests.cluster.exchange_node start …`."""

import itertools
from collections.abc import Sequence
from unittest import mock

from dsdb.cli.main import main as run
from dsdb.flow import local_scan
from dsdb.sql.plan.runs import distributed_joins
from dsdb.sql.ports.stages import TableScan

_answers = itertools.cycle((False, True))


def _are_others_light(known: object) -> bool:
    """Claim first that the other tables are too large to broadcast, then that all but the largest of them are small enough."""
    return next(_answers)


async def _has_no_local_replica(reader: local_scan.LocalReader, scans: Sequence[TableScan]) -> bool:
    return False


def main() -> None:
    sizes = {"DRIVER_ROWS_MIN": 1, "EXCHANGED_BYTES_MIN": 0, "EXCHANGE_MACHINES_MIN": 1, "PARTITION_VALUES_MIN": 0}
    changes = [(distributed_joins, name, value) for name, value in sizes.items()]
    changes += [(distributed_joins, "_can_broadcast", _are_others_light), (local_scan.LocalReader, "has", _has_no_local_replica)]  # type: ignore[list-item]
    for module, name, value in changes:
        mock.patch.object(module, name, value).start()
    run(prog_name="dsdb")


if __name__ == "__main__":
    main()
