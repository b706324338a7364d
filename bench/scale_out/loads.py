"""The loads, by the letters that options take."""

from bench.scale_out import blog, no_tenants, tenants, tpcc

LOADS = {
    "a": tenants.in_keys(),
    "b": tenants.in_schemas(),
    "c": blog.blog(),
    "d": tpcc.tpcc(),
    "e": no_tenants.mixed(),
    "f": no_tenants.through_gateway(),
    "g": tpcc.tpcc(90, 0.003)._replace(name="TPC-C with 90 warehouses", warm_up=20),
}
