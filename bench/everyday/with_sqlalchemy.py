"""The shop in SQLAlchemy: classes for Django's tables, and what an application does with them."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import datetime
from decimal import Decimal
from functools import partial
from typing import Any

from sqlalchemy import BigInteger, DateTime, Engine, ForeignKey, create_engine, delete, event, func, select, update
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, joinedload, mapped_column, relationship, selectinload

from bench.everyday.shop import Operation, Wanted


class Base(DeclarativeBase):
    id: Mapped[int] = mapped_column(BigInteger, primary_key=True)


class Customer(Base):
    __tablename__ = "shop_customer"
    email: Mapped[str]
    name: Mapped[str]
    city: Mapped[str]
    is_active: Mapped[bool]
    joined: Mapped[datetime] = mapped_column(DateTime(timezone=True))
    orders: Mapped[list["Order"]] = relationship(back_populates="customer")


class Order(Base):
    __tablename__ = "shop_order"
    customer_id: Mapped[int] = mapped_column(ForeignKey(Customer.id))
    status: Mapped[str]
    total: Mapped[Decimal]
    placed: Mapped[datetime] = mapped_column(DateTime(timezone=True))
    customer: Mapped[Customer] = relationship(back_populates="orders")
    items: Mapped[list["Item"]] = relationship()


class Item(Base):
    __tablename__ = "shop_item"
    order_id: Mapped[int] = mapped_column(ForeignKey(Order.id))
    product_id: Mapped[int] = mapped_column(BigInteger)
    quantity: Mapped[int]
    price: Mapped[Decimal]


@contextmanager
def recording(url: str, record: Callable[[str, Any, bool], None]) -> Iterator[dict[str, Operation]]:
    """Give the operations.  record: gets each statement, its parameters, and whether it is in a transaction."""
    engine = create_engine(url.replace("postgresql:", "postgresql+psycopg:"))
    engine.connect().close()  # its first connection asks about the server

    @event.listens_for(engine, "before_cursor_execute")
    def note(_connection: Any, cursor: Any, sql: str, parameters: Any, _context: Any, _many: bool) -> None:
        record(sql, parameters, not cursor.connection.autocommit)

    alone = engine.execution_options(isolation_level="AUTOCOMMIT")
    try:
        yield {name: partial(_run, engine if work is _pay else alone, work) for name, work in OPERATIONS.items()}
    finally:
        engine.dispose()


def _run(engine: Engine, work: Callable[[Session, Wanted], object], wanted: Wanted) -> None:
    with Session(engine) as session, session.begin():
        work(session, wanted)


def _orders(wanted: Wanted) -> Any:
    return select(Order).where(Order.customer_id == wanted.customer)


def _top_lines(session: Session, wanted: Wanted) -> object:
    amount = func.sum(Item.price * Item.quantity).label("amount")
    sums = select(Item.order_id, amount).join(Order).where(Order.customer_id == wanted.customer).group_by(Item.order_id).cte()
    return session.execute(select(sums).where(sums.c.amount > 100).order_by(sums.c.amount.desc(), sums.c.order_id).limit(3)).all()


def _upsert(session: Session, wanted: Wanted) -> object:
    row = insert(Customer).values(email=wanted.email, name=f"Name {wanted.number}", city="city 2", is_active=True, joined=wanted.moment)
    return session.execute(row.on_conflict_do_update(index_elements=[Customer.email], set_={"name": row.excluded.name}))


def _pay(session: Session, wanted: Wanted) -> None:
    session.get_one(Order, wanted.order, with_for_update=True).status = f"paid {wanted.number % 1000}"


OPERATIONS: dict[str, Callable[[Session, Wanted], object]] = {
    "get": lambda s, w: s.get(Customer, w.customer),
    "first by unique column": lambda s, w: s.query(Customer).filter_by(email=w.email).first(),
    "joinedload of a parent": lambda s, w: s.get(Order, w.order, options=[joinedload(Order.customer)]),
    "joinedload with limit": lambda s, w: s.scalars(_orders(w).options(joinedload(Order.items)).order_by(Order.id).limit(5)).unique().all(),
    "selectinload": lambda s, w: s.scalars(_orders(w).options(selectinload(Order.items))).all(),
    "count of a query": lambda s, w: s.query(Order).filter_by(customer_id=w.customer).count(),
    "any": lambda s, w: s.scalars(_orders(w).where(Order.items.any(Item.quantity > 3))).all(),
    "cte with groups": _top_lines,
    "add": lambda s, w: s.add(Order(customer_id=w.customer, status="open", total=Decimal(w.number), placed=w.moment.replace(second=30))),
    "update returning": lambda s, w: s.execute(update(Order).filter_by(id=w.order).values(total=Order.total + 1).returning(Order.total)),
    "upsert": _upsert,
    "delete children": lambda s, w: s.execute(delete(Item).filter_by(order_id=w.order)),
    "with_for_update": _pay,
}
