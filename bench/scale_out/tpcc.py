"""The five transactions of TPC-C in their usual mix, a statement at a time, for READ COMMITTED.

Unlike in the standard, clients do not pause, each transaction draws its warehouse, and the tables may be smaller.
"""

import random

from bench.scale_out.load import BEGIN, COMMIT, ROLLBACK, Load, Rows, Statement, Transaction, draw_tenant
from bench.scale_out.tpcc_tables import CHECKS, DISTRICTS, TABLES, fill

_DISTRICT = "d_w_id = $1 AND d_id = $2"
_CUSTOMER = "c_w_id = $1 AND c_d_id = $2 AND c_id = $3"
_ORDER = "o_w_id = $1 AND o_d_id = $2 AND o_id = $3"
_LINES = "ol_w_id = $1 AND ol_d_id = $2 AND ol_o_id = $3"
_STOCK = "s_w_id = $1 AND s_i_id = $2"


def tpcc(warehouses: int = 18, scale: float = 0.01) -> Load:
    """Return the load.  scale: the share of the standard's items and customers."""
    items, customers = round(100_000 * scale), round(3_000 * scale)
    work = _Transactions(warehouses, items, customers)
    mix = {work.new_order: 45, work.payment: 43, work.order_status: 4, work.delivery: 4, work.stock_level: 4}
    homes = f"SELECT n, node_id FROM generate_series(1, {warehouses}) n, dsdb_leaseholder('stock', n)"
    set_up = [*TABLES, *fill(warehouses, items, customers)]
    return Load("TPC-C", set_up, mix, CHECKS, clients=4, warm_up=80, tenants=warehouses, homes=homes)


def _skewed(chance: random.Random, count: int, share: int) -> int:
    """Draw from 1 to count, as NURand does with a mask of about count / share."""
    return (chance.getrandbits((count // share).bit_length()) | chance.randint(1, count)) % count + 1


def _middle(rows: Rows) -> int:
    return int(rows[(len(rows) - 1) // 2][0])


class _Transactions:
    def __init__(self, warehouses: int, items: int, customers: int) -> None:
        self._warehouses, self._items, self._customers = warehouses, items, customers

    def _district(self, chance: random.Random) -> tuple[int, int]:
        return draw_tenant(chance, self._warehouses), chance.randint(1, DISTRICTS)

    def _perhaps_remote(self, chance: random.Random, home: int, share: float) -> int:
        if self._warehouses == 1 or chance.random() >= share:
            return home
        return (home + chance.randrange(self._warehouses - 1)) % self._warehouses + 1

    def _by_name(self, chance: random.Random, warehouse: int, district: int) -> Statement:
        text = "SELECT c_id FROM customer WHERE c_w_id = $1 AND c_d_id = $2 AND c_last = $3 ORDER BY c_first"
        return text, warehouse, district, f"name{_skewed(chance, self._customers // 3, 4)}"

    def new_order(self, chance: random.Random) -> Transaction:
        (home, district), customer = self._district(chance), _skewed(chance, self._customers, 3)
        lines = sorted((self._perhaps_remote(chance, home, 0.01), _skewed(chance, self._items, 13)) for _ in range(chance.randint(5, 15)))
        if chance.random() < 0.01:
            lines[-1] = (home, 0)  # no such item
        yield BEGIN
        text = f"SELECT c_discount, c_last, c_credit, w_tax FROM customer, warehouse WHERE w_id = $1 AND {_CUSTOMER}"
        yield text, home, district, customer
        [[number, _]] = yield f"SELECT d_next_o_id, d_tax FROM district WHERE {_DISTRICT} FOR UPDATE", home, district
        yield f"UPDATE district SET d_next_o_id = d_next_o_id + 1 WHERE {_DISTRICT}", home, district
        order, is_local = (home, district, int(number)), all(supplier == home for supplier, _ in lines)
        yield "INSERT INTO orders VALUES ($1, $2, $3, $4, now(), NULL, $5, $6)", *order, customer, len(lines), int(is_local)
        yield "INSERT INTO new_order VALUES ($1, $2, $3)", *order
        for line, (supplier, item) in enumerate(lines, 1):
            if not (found := (yield "SELECT i_price, i_name, i_data FROM item WHERE i_id = $1", item)):
                yield ROLLBACK
                return
            [[stocked, _, infos]] = yield f"SELECT s_quantity, s_data, s_dist FROM stock WHERE {_STOCK} FOR UPDATE", supplier, item
            quantity = chance.randint(1, 10)
            left, amount = int(stocked) - quantity, round(quantity * float(found[0][0]), 2)
            text = f"""UPDATE stock SET s_quantity = $3, s_ytd = s_ytd + $4, s_order_cnt = s_order_cnt + 1,
                s_remote_cnt = s_remote_cnt + $5 WHERE {_STOCK}"""
            yield text, supplier, item, left if left >= 10 else left + 91, quantity, int(supplier != home)
            text = "INSERT INTO order_line VALUES ($1, $2, $3, $4, $5, $6, NULL, $7, $8, $9)"
            yield text, *order, line, item, supplier, quantity, amount, infos[24 * (district - 1) : 24 * district]
        yield COMMIT

    def payment(self, chance: random.Random) -> Transaction:
        (home, district), amount = self._district(chance), chance.randint(100, 500_000) / 100
        place = self._perhaps_remote(chance, home, 0.15), district
        yield BEGIN
        yield "UPDATE warehouse SET w_ytd = w_ytd + $2 WHERE w_id = $1", home, amount
        [[w_name, _]] = yield "SELECT w_name, w_address FROM warehouse WHERE w_id = $1", home
        yield f"UPDATE district SET d_ytd = d_ytd + $3 WHERE {_DISTRICT}", home, district, amount
        [[d_name, _]] = yield f"SELECT d_name, d_address FROM district WHERE {_DISTRICT}", home, district
        customer = *place, _middle((yield self._by_name(chance, *place))) if chance.random() < 0.6 else _skewed(chance, self._customers, 3)
        columns = "c_credit, c_first, c_last, c_address, c_since, c_credit_lim, c_discount, c_balance"
        [[credit, *_]] = yield f"SELECT {columns} FROM customer WHERE {_CUSTOMER} FOR NO KEY UPDATE", *customer
        paying = "UPDATE customer SET c_balance = c_balance - $4, c_ytd_payment = c_ytd_payment + $4, c_payment_cnt = c_payment_cnt + 1"
        if credit == "BC":
            yield f"{paying}, c_data = left($5 || c_data, 500) WHERE {_CUSTOMER}", *customer, amount, f"{customer} {amount} "
        else:
            yield f"{paying} WHERE {_CUSTOMER}", *customer, amount
        yield "INSERT INTO history VALUES ($1, $2, $3, $4, $5, now(), $6, $7)", *customer, home, district, amount, f"{w_name}    {d_name}"
        yield COMMIT

    def order_status(self, chance: random.Random) -> Transaction:
        place = self._district(chance)
        yield BEGIN
        customer = _middle((yield self._by_name(chance, *place))) if chance.random() < 0.6 else _skewed(chance, self._customers, 3)
        yield f"SELECT c_balance, c_first, c_last FROM customer WHERE {_CUSTOMER}", *place, customer
        text = "SELECT o_id, o_entry_d, o_carrier_id FROM orders WHERE o_w_id = $1 AND o_d_id = $2 AND o_c_id = $3"
        [[order, *_]] = yield f"{text} ORDER BY o_id DESC LIMIT 1", *place, customer
        yield f"SELECT ol_i_id, ol_supply_w_id, ol_quantity, ol_amount, ol_delivery_d FROM order_line WHERE {_LINES}", *place, int(order)
        yield COMMIT

    def delivery(self, chance: random.Random) -> Transaction:
        home, carrier = draw_tenant(chance, self._warehouses), chance.randint(1, 10)
        oldest = "SELECT no_o_id FROM new_order WHERE no_w_id = $1 AND no_d_id = $2 ORDER BY no_o_id LIMIT 1 FOR UPDATE"
        yield BEGIN
        for district in range(1, DISTRICTS + 1):
            if not (found := (yield oldest, home, district)):
                continue
            order = home, district, int(found[0][0])
            yield "DELETE FROM new_order WHERE no_w_id = $1 AND no_d_id = $2 AND no_o_id = $3", *order
            [[customer]] = yield f"SELECT o_c_id FROM orders WHERE {_ORDER}", *order
            yield f"UPDATE orders SET o_carrier_id = $4 WHERE {_ORDER}", *order, carrier
            yield f"UPDATE order_line SET ol_delivery_d = now() WHERE {_LINES}", *order
            [[total]] = yield f"SELECT sum(ol_amount) FROM order_line WHERE {_LINES}", *order
            text = f"UPDATE customer SET c_balance = c_balance + $4, c_delivery_cnt = c_delivery_cnt + 1 WHERE {_CUSTOMER}"
            yield text, home, district, int(customer), total
        yield COMMIT

    def stock_level(self, chance: random.Random) -> Transaction:
        place = self._district(chance)
        yield BEGIN
        [[number]] = yield f"SELECT d_next_o_id FROM district WHERE {_DISTRICT}", *place
        text = """SELECT count(DISTINCT s_i_id) FROM order_line, stock WHERE ol_w_id = $1 AND ol_d_id = $2
            AND ol_o_id < $3 AND ol_o_id >= $3 - 20 AND s_w_id = $1 AND s_i_id = ol_i_id AND s_quantity < $4"""
        yield text, *place, int(number), chance.randint(10, 20)
        yield COMMIT
