"""The four loads, by the letters that options take."""

from bench.scale_out import blog, tenants, tpcc

LOADS = {"a": tenants.in_keys(), "b": tenants.in_schemas(), "c": blog.blog(), "d": tpcc.tpcc()}
