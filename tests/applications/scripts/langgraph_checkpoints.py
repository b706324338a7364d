# needs: langgraph langgraph-checkpoint-postgres psycopg[binary]
"""A graph with checkpoints, three concurrent conversations, and the long-term store."""

import concurrent.futures
import operator
import os
import sys
from typing import Annotated, TypedDict

os.environ.update(LANGSMITH_TRACING="false", LANGCHAIN_TRACING_V2="false")
from langgraph.checkpoint.postgres import PostgresSaver
from langgraph.graph import START, StateGraph
from langgraph.store.postgres import PostgresStore


class State(TypedDict):
    words: Annotated[list, operator.add]


graph = StateGraph(State)
graph.add_sequence([("a", lambda s: {"words": ["a"]}), ("b", lambda s: {"words": ["b"]})])
graph.add_edge(START, "a")


def talk(name):
    config = {"configurable": {"thread_id": name}}
    with PostgresSaver.from_conn_string(sys.argv[1]) as saver:
        app = graph.compile(checkpointer=saver)
        app.invoke({"words": ["1"]}, config)
        assert app.invoke({"words": ["2"]}, config)["words"] == list("1ab2ab")
        assert len(list(app.get_state_history(config))) == 8
        assert len(list(saver.list(config, filter={"source": "input"}))) == 2
        saver.delete_thread(name)
        assert saver.get(config) is None


with PostgresSaver.from_conn_string(sys.argv[1]) as saver:
    saver.setup()
print("ok   migration", flush=True)
talk("alone")
with concurrent.futures.ThreadPoolExecutor(3) as pool:
    list(pool.map(talk, "xyz"))
print("ok   checkpoints", flush=True)
with PostgresStore.from_conn_string(sys.argv[1]) as store:
    store.setup()
    for n in range(4):
        store.put(("people", "ida"), f"k{n}", {"n": n, "even": n % 2 == 0})
    assert store.get(("people", "ida"), "k3").value["n"] == 3
    assert {i.key for i in store.search(("people",), filter={"even": True})} == {"k0", "k2"}
    assert store.list_namespaces(max_depth=1) == [("people",)]
