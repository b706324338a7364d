"""SQLAlchemy over the native driver: statements, transactions, retries and URLs."""

import datetime
import gc
import threading
import uuid
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import pandas
import pytest
import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext
from sqlalchemy import orm

import dsdb
from dsdb.sqlalchemy import run
from dsdb.sqlalchemy.dialect import target_of


class Base(orm.DeclarativeBase):
    pass


class Customer(Base):
    __tablename__ = "customers"

    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    name: orm.Mapped[str] = orm.mapped_column(sa.String(30), unique=True)
    orders: orm.Mapped[list["Order"]] = orm.relationship(back_populates="customer", order_by="Order.id")


class Order(Base):
    __tablename__ = "orders"
    __table_args__ = (sa.CheckConstraint("total >= 0", name="total_is_positive"), sa.Index("by_day", "placed_at", "total"))

    id: orm.Mapped[int] = orm.mapped_column(sa.BigInteger, sa.Identity(), primary_key=True)
    customer_id: orm.Mapped[int] = orm.mapped_column(sa.ForeignKey("customers.id", ondelete="CASCADE"), index=True)
    total: orm.Mapped[Decimal] = orm.mapped_column(sa.Numeric(10, 2), server_default="0")
    share: orm.Mapped[float | None]
    placed_at: orm.Mapped[datetime.datetime | None] = orm.mapped_column(sa.DateTime(timezone=True))
    token: orm.Mapped[uuid.UUID | None]
    customer: orm.Mapped[Customer] = orm.relationship(back_populates="orders")


@pytest.fixture(scope="module")
def engine() -> Iterator[sa.Engine]:
    engine = sa.create_engine("dsdb://", pool_pre_ping=True)
    Base.metadata.create_all(engine)
    yield engine
    engine.dispose()


def test_objects_are_stored_with_their_generated_keys(engine: sa.Engine) -> None:
    token, now = uuid.uuid4(), datetime.datetime.now(datetime.UTC)
    with orm.Session(engine) as session:
        ada = Customer(name="ada", orders=[Order(total=Decimal("1.50"), share=0.5, placed_at=now, token=token), Order()])
        session.add(ada)
        session.commit()
        with pytest.raises(sa.exc.IntegrityError), session.begin_nested():
            session.execute(sa.insert(Customer), [{"name": "grace"}, {"name": "ada"}])
        names = session.scalars(sa.select(Customer.name)).all()
        orders = session.execute(sa.select(Order.total, Order.share, Order.placed_at, Order.token).order_by(Order.id)).all()
    assert names == ["ada"]
    assert orders == [(Decimal("1.50"), 0.5, now, token), (Decimal("0.00"), None, None, None)]


def test_isolation_levels(engine: sa.Engine) -> None:
    with engine.connect().execution_options(isolation_level="AUTOCOMMIT") as connection:
        connection.execute(sa.insert(Customer).values(name="autocommit"))
        connection.rollback()
        assert connection.execute(sa.delete(Customer).where(Customer.name == "autocommit")).rowcount == 1
    reader = engine.connect().execution_options(postgresql_readonly=True)
    with reader as connection, pytest.raises(sa.exc.ProgrammingError, match="read-only"):
        connection.execute(sa.insert(Customer).values(name="nobody"))


def test_the_level_reaches_the_session_and_is_reset(tmp_path: Path) -> None:
    with dsdb.connect(tmp_path, autocommit=True) as other:
        other.execute("CREATE TABLE t (n INT); ALTER DATABASE defaultdb SET isolation_mode = 'postgres'")
        engine = sa.create_engine(f"dsdb:///{tmp_path}", pool_size=1)
        for level, new_rows in (("REPEATABLE READ", 0), (None, 1)):
            with engine.connect() as connection:
                if level is not None:
                    connection.execution_options(isolation_level=level)
                assert connection.get_isolation_level() == (level or "READ COMMITTED")
                before = connection.scalar(sa.text("SELECT count(*) FROM t"))
                other.execute("INSERT INTO t VALUES (1)")
                assert connection.scalar(sa.text("SELECT count(*) FROM t")) == before + new_rows
        engine.dispose()


def test_run_repeats_a_transaction_that_conflicts(engine: sa.Engine) -> None:
    runs = []

    def rename(session: orm.Session) -> None:
        customer = session.scalars(sa.select(Customer)).one()
        if not runs:
            other = threading.Thread(target=run, args=(engine, lambda inner: inner.execute(sa.update(Customer).values(name="other"))))
            other.start()
            other.join()
        runs.append(customer.name)
        customer.name = "mine"

    run(orm.sessionmaker(engine), rename)
    assert runs == ["ada", "other"]


def test_pandas_exchanges_tables_with_an_engine(engine: sa.Engine) -> None:
    frame = pandas.DataFrame({"a": [1, 2, 3], "b": ["x", "y", "z"]})
    with engine.connect() as connection:
        frame.to_sql("frames", connection.connection.adbc, index=False)
    frame.to_sql("frames", engine, index=False, if_exists="append")
    with engine.connect() as connection:
        found = pandas.read_sql("SELECT * FROM frames", connection.connection.adbc)
        assert found.equals(pandas.read_sql("SELECT * FROM frames", engine))
        connection.exec_driver_sql("DROP TABLE frames")
        connection.commit()
    assert found.b.tolist() == ["x", "y", "z"] * 2


def test_many_rows_are_stored_as_single_ones_are(engine: sa.Engine) -> None:
    """More than a hundred rows are prepared by column."""
    kinds = {"on": sa.Boolean, "at": sa.DateTime(timezone=True), "level": sa.Enum("low", "high", name="levels"), "data": sa.JSON}
    table = sa.Table("many", sa.MetaData(), sa.Column("id", sa.Integer), *[sa.Column(name, kind) for name, kind in kinds.items()])
    now = datetime.datetime.now(datetime.timezone(datetime.timedelta(hours=5)))
    row = {"on": True, "at": now, "level": "high", "data": {"a": [1]}}
    with engine.connect() as connection:
        table.create(connection)
        for rows in (1, 200, 2_000):
            assert connection.execute(sa.insert(table), [{"id": rows, **row}] * rows).rowcount == rows
            found = connection.execute(sa.select(table).where(table.c.id == rows)).all()
            assert found == [(rows, *row.values())] * rows
        with pytest.raises(sa.exc.StatementError, match="'x'"):
            connection.execute(sa.insert(table), [{"on": True}] * 200 + [{"on": "x"}])
        with pytest.raises(sa.exc.StatementError, match="value is required for bind parameter 'on', in parameter group 200"):
            connection.execute(sa.insert(table), [{"on": True}] * 200 + [{"id": 1}])


def test_migrations_find_nothing_to_do_after_create_all(engine: sa.Engine) -> None:
    with engine.connect() as connection:
        context = MigrationContext.configure(connection, opts={"compare_type": True, "compare_server_default": True})
        assert compare_metadata(context, Base.metadata) == []


def test_a_database_in_memory_outlives_dispose_and_ends_with_its_engine() -> None:
    before = set(threading.enumerate())
    engine = sa.create_engine("dsdb://")
    sa.Table("t", sa.MetaData(), sa.Column("id", sa.Integer)).create(engine)
    (node,) = [thread for thread in set(threading.enumerate()) - before if thread.name == "dsdb-node"]
    engine.dispose()
    assert sa.inspect(engine).get_table_names() == ["t"]
    assert list(sa.Table("t", sa.MetaData(), autoload_with=engine).c.keys()) == ["id"]
    del engine
    gc.collect()
    node.join(30)
    assert not node.is_alive()


@pytest.mark.parametrize(
    ("url", "target"),
    [
        ("dsdb://", None),
        ("dsdb:///a/b", "a/b"),
        ("dsdb:////a/b", "/a/b"),
        ("dsdb://h", "dsdb://h/"),
        ("dsdb://me@h1,h2/db?load_balance=random", "dsdb://me@h1,h2/db?load_balance=random"),
        ("dsdb://me@/db?host=h1:1&host=h2:2&certs_dir=/c", "dsdb://me@h1:1,h2:2/db?certs_dir=%2Fc"),
    ],
)
def test_urls(url: str, target: str | None) -> None:
    assert target_of(sa.make_url(url)) == target


def test_a_lost_connection_is_recognised(engine: sa.Engine) -> None:
    dialect = engine.dialect
    assert dialect.is_disconnect(dsdb.OperationalError("lost", sqlstate="08006"), None, None)
    assert not dialect.is_disconnect(dsdb.DataError("too long", sqlstate="22001"), None, None)
