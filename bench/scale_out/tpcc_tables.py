"""The tables of TPC-C with their foreign keys, their first rows, and conditions of consistency.  An address is one column."""

DISTRICTS = 10
TABLES = (
    """CREATE TABLE warehouse (w_id int PRIMARY KEY, w_name varchar(10), w_address varchar(71), w_tax numeric(4, 4),
        w_ytd numeric(12, 2))""",
    """CREATE TABLE district (d_w_id int REFERENCES warehouse, d_id int, d_name varchar(10), d_address varchar(71), d_tax numeric(4, 4),
        d_ytd numeric(12, 2), d_next_o_id int, PRIMARY KEY (d_w_id, d_id))""",
    """CREATE TABLE customer (c_w_id int, c_d_id int, c_id int, c_first varchar(16), c_last varchar(16), c_address varchar(71),
        c_since timestamp, c_credit char(2), c_credit_lim numeric(12, 2), c_discount numeric(4, 4), c_balance numeric(12, 2),
        c_ytd_payment numeric(12, 2), c_payment_cnt int, c_delivery_cnt int, c_data varchar(500),
        PRIMARY KEY (c_w_id, c_d_id, c_id), FOREIGN KEY (c_w_id, c_d_id) REFERENCES district)""",
    "CREATE INDEX ON customer (c_w_id, c_d_id, c_last, c_first)",
    """CREATE TABLE history (h_c_w_id int, h_c_d_id int, h_c_id int, h_w_id int, h_d_id int, h_date timestamp, h_amount numeric(6, 2),
        h_data varchar(24), FOREIGN KEY (h_c_w_id, h_c_d_id, h_c_id) REFERENCES customer,
        FOREIGN KEY (h_w_id, h_d_id) REFERENCES district)""",
    """CREATE TABLE orders (o_w_id int, o_d_id int, o_id int, o_c_id int, o_entry_d timestamp, o_carrier_id int, o_ol_cnt int,
        o_all_local int, PRIMARY KEY (o_w_id, o_d_id, o_id), FOREIGN KEY (o_w_id, o_d_id, o_c_id) REFERENCES customer)""",
    "CREATE UNIQUE INDEX ON orders (o_w_id, o_d_id, o_c_id, o_id)",
    """CREATE TABLE new_order (no_w_id int, no_d_id int, no_o_id int, PRIMARY KEY (no_w_id, no_d_id, no_o_id),
        FOREIGN KEY (no_w_id, no_d_id, no_o_id) REFERENCES orders)""",
    "CREATE TABLE item (i_id int PRIMARY KEY, i_im_id int, i_name varchar(24), i_price numeric(5, 2), i_data varchar(50))",
    """CREATE TABLE stock (s_w_id int REFERENCES warehouse, s_i_id int REFERENCES item, s_quantity int, s_dist char(240), s_ytd int,
        s_order_cnt int, s_remote_cnt int, s_data varchar(50), PRIMARY KEY (s_w_id, s_i_id))""",
    """CREATE TABLE order_line (ol_w_id int, ol_d_id int, ol_o_id int, ol_number int, ol_i_id int, ol_supply_w_id int,
        ol_delivery_d timestamp, ol_quantity int, ol_amount numeric(6, 2), ol_dist_info char(24),
        PRIMARY KEY (ol_w_id, ol_d_id, ol_o_id, ol_number), FOREIGN KEY (ol_w_id, ol_d_id, ol_o_id) REFERENCES orders,
        FOREIGN KEY (ol_supply_w_id, ol_i_id) REFERENCES stock)""",
)
CHECKS = {
    "a warehouse has the payments of its districts": """SELECT w_id, w_ytd FROM warehouse
        EXCEPT SELECT d_w_id, sum(d_ytd) FROM district GROUP BY 1""",
    "a district has the payments of its history": """SELECT d_w_id, d_id, d_ytd FROM district
        EXCEPT SELECT h_w_id, h_d_id, sum(h_amount) FROM history GROUP BY 1, 2""",
    "a district counts its orders": """SELECT d_w_id, d_id, d_next_o_id - 1, d_next_o_id - 1 FROM district
        EXCEPT SELECT o_w_id, o_d_id, max(o_id), count(*) FROM orders GROUP BY 1, 2""",
    "new orders have no gaps": "SELECT no_w_id, no_d_id FROM new_order GROUP BY 1, 2 HAVING max(no_o_id) - min(no_o_id) + 1 <> count(*)",
    "an order counts its lines": """SELECT o_w_id, o_d_id, o_id, o_ol_cnt FROM orders
        EXCEPT SELECT ol_w_id, ol_d_id, ol_o_id, count(*) FROM order_line GROUP BY 1, 2, 3""",
    "an order is new until it has a carrier": """SELECT o_w_id, o_d_id, o_id FROM orders LEFT JOIN new_order
        ON no_w_id = o_w_id AND no_d_id = o_d_id AND no_o_id = o_id WHERE (o_carrier_id IS NULL) = (no_o_id IS NULL)""",
    "customers owe their deliveries": """SELECT c_w_id, c_d_id, sum(c_balance + c_ytd_payment) FROM customer GROUP BY 1, 2
        EXCEPT SELECT ol_w_id, ol_d_id, sum(ol_amount) FROM order_line WHERE ol_delivery_d IS NOT NULL GROUP BY 1, 2""",
}


def fill(warehouses: int, items: int, customers: int) -> list[str]:
    """Return the statements that fill the tables.  customers: of a district; each has one order, and three share a last name."""
    by_warehouse = f"FROM generate_series(1, {warehouses}) w"
    by_district = f"{by_warehouse}, generate_series(1, {DISTRICTS}) d"
    by_customer = f"{by_district}, generate_series(1, {customers}) c"
    is_delivered = f"c <= {customers * 7 // 10}"
    return [
        f"INSERT INTO warehouse SELECT w, 'w' || w, md5(w::text), 0.1, {10 * customers * DISTRICTS} {by_warehouse}",
        f"INSERT INTO district SELECT w, d, 'd' || d, md5(d::text), 0.05, {10 * customers}, {customers + 1} {by_district}",
        f"""INSERT INTO customer SELECT w, d, c, left(md5(c::text), 12), 'name' || (1 + c % {customers // 3}), md5(c::text), now(),
            CASE WHEN c % 10 = 0 THEN 'BC' ELSE 'GC' END, 50000, 0.25, -10, 10, 1, 0, repeat(md5(c::text), 12) {by_customer}""",
        f"INSERT INTO history SELECT w, d, c, w, d, now(), 10, 'first' {by_customer}",
        f"INSERT INTO orders SELECT w, d, c, c, now(), CASE WHEN {is_delivered} THEN 1 END, 5 + c % 11, 1 {by_customer}",
        f"INSERT INTO new_order SELECT w, d, c {by_customer} WHERE NOT {is_delivered}",
        f"INSERT INTO item SELECT i, i, 'item ' || i, 1 + i % 99, md5(i::text) FROM generate_series(1, {items}) i",
        f"""INSERT INTO stock SELECT w, i, 10 + i * 7 % 91, repeat(left(md5(i::text), 24), 10), 0, 0, 0, md5(i::text)
            {by_warehouse}, generate_series(1, {items}) i""",
        f"""INSERT INTO order_line SELECT w, d, c, n, 1 + (d * 7919 + c * 613 + n * 37) % {items}, w,
            CASE WHEN {is_delivered} THEN now() END, 5, CASE WHEN {is_delivered} THEN 0 ELSE n END, 'first'
            {by_customer}, generate_series(1, 15) n WHERE n <= 5 + c % 11""",
    ]
