"""Ranges and network addresses through the dialect."""

import datetime
import ipaddress

import pytest
import sqlalchemy as sa
from sqlalchemy.dialects import postgresql as pg


@pytest.mark.long
def test_ranges_and_addresses_are_written_searched_and_reflected() -> None:
    kinds = {"ip": pg.INET, "days": pg.DATERANGE, "ports": pg.INT4MULTIRANGE}
    table = sa.Table("leases", sa.MetaData(), *[sa.Column(name, kind) for name, kind in kinds.items()])
    sa.Index("by_days", table.c.days, postgresql_using="gist")
    day = datetime.date(2030, 1, 1)
    rows = [(ipaddress.ip_address("10.0.0.1"), pg.Range(day, None), [pg.Range(1, 3), pg.Range(5, 9)]), (None, pg.Range(empty=True), [])]
    engine = sa.create_engine("dsdb://")
    with engine.begin() as connection:
        table.create(connection)
        connection.execute(table.insert(), [dict(zip(kinds, row)) for row in rows])
        reflected = sa.Table("leases", sa.MetaData(), autoload_with=connection)
        assert {column.name: type(column.type) for column in reflected.c} == kinds
        assert connection.execute(reflected.select().order_by(reflected.c.ip)).all() == rows
        conditions = (table.c.days.contains(day), table.c.ports.overlaps(pg.Range(2, 4)), table.c.ip.op("<<")("10.0.0.0/8"))
        assert connection.execute(table.select().where(*conditions)).all() == rows[:1]
    engine.dispose()
