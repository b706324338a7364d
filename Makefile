# Needs only Python 3.14 and make.  `make help` prints the lines with `##`; docs/internals/testing.md says more.
VENV := .venv
BIN := $(VENV)/bin
RUN := $(BIN)/python -m
STAMP := $(VENV)/.installed

# If set, every node process would compile all of dsdb at its start.
unexport PYTHONDONTWRITEBYTECODE

# Of two equal options the later one counts, so ARGS overrides what stands before it.
SEARCH = --minutes 5 $(ARGS)

# make would accept any other variable, and a search would silently run with its defaults.
UNKNOWN := $(filter-out ARGS PYTHON VENV,$(foreach name,$(.VARIABLES),$(if $(filter command,$(origin $(name))),$(name))))
ifneq ($(UNKNOWN),)
$(error unknown variable $(UNKNOWN); give options as in ARGS="--minutes 10 --seed 1", and list them with ARGS=--help)
endif

.PHONY: $(shell sed -n 's/^\([a-z-]*\):.*/\1/p' Makefile)

## Start

setup: $(STAMP) ## create .venv with the fastest Python 3.14 that is found, or with PYTHON=/path/to/python

help: ## list the targets
	@echo 'make TARGET [ARGS="--minutes 10 --seed 1"]; ARGS=--help lists the options of a search or a benchmark'
	@awk -F ':.* [#]# ' '/^[#]# / { print "\n" substr($$0, 4) } /^[a-z-]+:/ { printf "  %-18s%s\n", $$1, $$2 }' Makefile

demo: $(STAMP) ## a cluster with real data: queries, a killed node, then a shell
	$(BIN)/dsdb demo $(ARGS)

docs: $(STAMP)-docs ## build the manual into build/site; a broken link or anchor fails it
	$(BIN)/mkdocs build --strict $(ARGS)

reference: $(STAMP) ## rewrite the manual's lists of settings, functions, system tables, statements and commands from the code
	$(RUN) tests.reference $(ARGS)

clean: ## remove .venv and build
	rm -rf $(VENV) build *.egg-info

## Tests (ARGS go to pytest)

# A third worker uses the time in which tests wait for clusters.  Long tests wait more, and get a spare worker (tests/scheduling.py).
PYTEST := -m pytest --numprocesses 3
# A test that hangs prints the stacks of its threads after so many seconds, and fails.
TIME_LIMIT = -o faulthandler_exit_on_timeout=true -o faulthandler_timeout=$(1)

test: $(STAMP)-clients ## the quick tests
	$(BIN)/python $(PYTEST) $(call TIME_LIMIT,300) -m "not long" $(ARGS)

test-long: $(STAMP)-long ## the tests that make test leaves out
	$(BIN)/python $(PYTEST) --numprocesses 4 $(call TIME_LIMIT,1800) -m long $(ARGS)

OLDEST := build/oldest
oldest: $(STAMP)-uv $(STAMP)-clients ## the quick tests with the oldest version of each library that pyproject.toml allows
	$(RUN) uv venv --quiet --clear --python $(BIN)/python $(OLDEST)
	$(RUN) uv pip install --quiet --python $(OLDEST) --resolution lowest-direct --editable '.[async,kafka,pandas,polars,postgres,sqlalchemy]'
	$(RUN) uv pip install --quiet --python $(OLDEST) --editable '.[dev]'
	$(OLDEST)/bin/python $(PYTEST) -m "not long" $(ARGS)

scripts: $(STAMP) ## all golden scripts of statements over PostgreSQL's protocol, through node 3 of a cluster
	DSDB_ALL_SCRIPTS=1 $(BIN)/pytest tests/sql/test_scripts_over_protocol.py $(ARGS)

sqlalchemy-suite: $(STAMP) ## SQLAlchemy's own tests of dialects
	$(RUN) tests.sqlalchemy.suite $(ARGS)

## Checks of the source and the release

lint: $(STAMP) ## ruff, the format and mypy
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/mypy

check: lint ## lint, the house rules, and the quick tests nearest to what differs from HEAD, or from the commit in ARGS
	nearest=$$($(RUN) tests.nearest $(ARGS)) && $(RUN) pytest $(call TIME_LIMIT,300) -m "not long" tests/test_house.py $$nearest

CLIENTS_CODE := -p dsdb.driver -p dsdb.files -m dsdb.errors -p dsdb.sqlalchemy -p dsdb.cli.shell $(addprefix -m dsdb.cli.,main import_export dump node_commands range_commands cert)
platforms: $(STAMP) ## the types of all code as on macOS, and those of the clients as on Windows
	$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin
	$(BIN)/mypy --platform win32 --cache-dir .mypy_cache/win32 --follow-imports silent $(CLIENTS_CODE)

verify: $(STAMP)-uv $(STAMP)-long ## 45 minutes of all long checks, first those that have run least since the code changed; it resumes
	$(RUN) tests.verify $(ARGS)

coverage: $(STAMP)-coverage $(STAMP)-clients ## the branches and handlers of errors that never run in Raft, store, transactions and jobs
	$(RUN) tests.branches $(ARGS)

packages: $(STAMP)-uv ## install dsdb into fresh environments, and run the tutorial with each
	$(RUN) tests.deployment.packages $(ARGS)

upgrade: $(STAMP) ## replace the nodes of the last release under load
	$(RUN) tests.released.rolling_upgrade $(ARGS)

last-release: $(STAMP) ## generated statements and ways out on the last release and on this code
	$(RUN) tests.differential.last_release $(SEARCH)

release-loads: $(STAMP) ## generated loads with timeouts on the last release and on this code
	$(RUN) tests.released.loads $(SEARCH)

writers: $(STAMP) ## files and folders that pyarrow, DuckDB, Polars and pandas write
	$(RUN) tests.files.writers $(SEARCH)

guests: $(STAMP) ## dsdb before, after and beside other libraries in one process
	$(RUN) tests.guests $(SEARCH)

## Simulations (a seed repeats its run)

sim: $(STAMP) ## one seed each of Raft, the transaction protocol and whole nodes
	$(RUN) tests.sim.raft.raft_sim $(ARGS)
	$(RUN) tests.sim.protocol.protocol_sim $(ARGS)
	$(RUN) tests.sim.nodes.node_sim $(ARGS)

sim-many: $(STAMP) ## seed after seed of every simulator, for 90 minutes in all
	$(RUN) tests.verify simulators --minutes 90 $(ARGS)

explore: $(STAMP) ## each fault at each step of each long operation; ARGS may name some cases
	$(RUN) tests.sim.explorer $(ARGS)

link-sim: $(STAMP) ## break one link after another, with everything that crosses it
	$(RUN) tests.sim.features.link_sim $(SEARCH)

doomed: $(STAMP) ## what transactions see while their node pauses and others abort them
	$(RUN) tests.sim.features.doomed_sim $(SEARCH)

exchange-sim: $(STAMP) ## generated queries on all nodes, with any exchanges and a fault in the middle
	$(RUN) tests.sim.features.exchange_sim $(SEARCH)

missed-changes: $(STAMP) ## statements at a node that has missed the withdrawal of a privilege or definition
	$(RUN) tests.sim.features.missed_changes $(SEARCH)

mutants: $(STAMP) ## plant each fault in its simulator, and search for it
	$(RUN) tests.sim.mutants $(ARGS)

model: $(STAMP) ## random histories of the transaction rules; see tests/model/README.md
	$(RUN) tests.model $(ARGS)

blocks: $(STAMP) ## random histories of columnar blocks, compared with a plain list of versions
	$(RUN) tests.storage.columnar.search $(SEARCH)

## Faults of real processes

chaos: $(STAMP) ## kill, pause, cut off and replace nodes under load
	$(RUN) tests.faults.chaos $(SEARCH)

soak: $(STAMP) ## upgrade six nodes, and run all kinds of work under faults for two hours; needs root
	$(RUN) tests.faults.soak $(ARGS)

crash: $(STAMP) ## kill a node again and again, and drop what it has not synced
	$(RUN) tests.faults.crash_loop $(SEARCH)

damage: $(STAMP) ## flip a bit in a file of a stopped node, and go on until the cluster serves
	$(RUN) tests.faults.damage $(ARGS)

links: $(STAMP) ## seconds without service after each link between nodes breaks
	$(RUN) tests.faults.links $(ARGS)

sessions: $(STAMP) ## the state of sessions after Ctrl-C, a restart or a fail-over
	$(RUN) tests.continuity $(SEARCH)

growth: $(STAMP) ## deeply nested calls, whose cost must grow linearly
	$(RUN) tests.growth $(SEARCH)

peaks: $(STAMP) ## statements and jobs on four times the rows, whose memory must not grow
	$(RUN) tests.peaks $(SEARCH)

fuzz-wire: $(STAMP) ## malformed input at a node's port
	$(RUN) tests.wire.fuzz $(ARGS)

## Comparisons with PostgreSQL

differential: $(STAMP) ## functions, casts, pg_dump, generated queries and the templates of to_char
	$(RUN) tests.differential.compare_calls $(ARGS)
	$(RUN) tests.differential.pg_dump $(ARGS)
	$(RUN) tests.differential.compare_queries $(SEARCH)
	$(RUN) tests.differential.pitfalls $(SEARCH)
	$(RUN) tests.differential.templates $(SEARCH)

fuzz: $(STAMP) ## queries over rows that are stored and split in different ways
	$(RUN) tests.differential.fuzz $(SEARCH)

text-forms: $(STAMP) ## the texts of all types, as literals and parameters
	$(RUN) tests.differential.text_forms $(SEARCH)

rewrites: $(STAMP) ## queries whose values, errors or numbers of calls a rewrite could change
	$(RUN) tests.differential.rewrites $(SEARCH)

batches: $(STAMP) ## generated triggers and functions, in batches and one call after another
	$(RUN) tests.differential.batched_routines $(SEARCH)

ways-out: $(STAMP) ## one result by every driver, data frame and file format
	$(RUN) tests.differential.ways_out $(SEARCH)

derived-types: $(STAMP) ## the types of tables, views and records that are made from expressions
	$(RUN) tests.differential.derived_types $(SEARCH)

harmless: $(STAMP) ## queries with redundant brackets, sub-queries and changes of clocks
	$(RUN) tests.differential.harmless $(SEARCH)

grammar: $(STAMP) ## mutated statements, and keywords as names
	$(RUN) tests.differential.grammar $(SEARCH)

cliffs: $(STAMP) ## statements that take ten times PostgreSQL's processor time
	$(RUN) tests.differential.cliffs $(SEARCH)

lives: $(STAMP) ## generated lives of a database, with all features together
	$(RUN) tests.lives $(SEARCH)

concurrent-lives: $(STAMP) ## migrations beside writers, readers, dumps, backups and changefeeds
	$(RUN) tests.lives.concurrent $(SEARCH)

regress: $(STAMP) ## PostgreSQL's regression scripts
	$(RUN) tests.differential.regress $(ARGS)

isolation: $(STAMP) ## PostgreSQL's isolation specs
	$(RUN) tests.differential.isolation_specs $(ARGS)

applications: $(STAMP)-uv ## programs written for PostgreSQL
	$(RUN) tests.applications.run $(ARGS)

suites: $(STAMP)-uv ## the test suites of Django, SQLAlchemy, psycopg and asyncpg, on three nodes
	$(RUN) tests.suites.run $(ARGS)

## Replication to and from PostgreSQL

chain: $(STAMP) ## PostgreSQL to three nodes to PostgreSQL under pgbench, while each of the five is killed in turn
	$(RUN) tests.migrate.chain $(ARGS)

moving-site: $(STAMP) ## a Django site under load moves from PostgreSQL to dsdb and back
	$(RUN) tests.migrate.moving_site $(ARGS)

moves: $(STAMP) ## generated lives of dsdb migrate, from the installed PostgreSQL and from 18
	$(RUN) tests.migrate.lives $(ARGS)

## Benchmarks

figures: $(STAMP)-bench ## all figures of docs/benchmarks.md and the README; about four hours, and it resumes
	$(RUN) bench.figures $(ARGS)

bench: $(STAMP)-bench ## dsdb beside etcd, PostgreSQL, Galera and SQLite
	$(RUN) bench --install $(ARGS)

bench-tpch: $(STAMP)-bench ## TPC-H
	$(RUN) bench.tpch $(ARGS)

bench-tpcds: $(STAMP)-bench ## TPC-DS and other large queries on one, three and six nodes, beside DuckDB
	$(RUN) bench.tpcds $(ARGS)

everyday: $(STAMP) ## statements of ORMs, pgbench and sysbench, and on skewed tables, beside PostgreSQL
	$(RUN) bench.everyday $(ARGS)

migrations: $(STAMP) ## creating, migrating, reflecting, dumping and dropping tables, beside PostgreSQL
	$(RUN) bench.migrations $(ARGS)

ingest: $(STAMP)-bench ## bulk loads
	$(RUN) bench.ingest $(ARGS)

grown: $(STAMP) ## changes of tables with triggers, cascades and partitions, beside PostgreSQL
	$(RUN) bench.grown $(ARGS)

failover: $(STAMP) ## the pause of writes after a node dies
	$(RUN) bench.failover $(ARGS)

background: $(STAMP) ## small statements beside long work, and that work beside PostgreSQL's
	$(RUN) bench.background $(ARGS)

stalls: $(STAMP) ## the places that hold the event loop or the interpreter's lock
	$(RUN) bench.stalls $(ARGS)

optimisations: $(STAMP) ## what each switch of DSDB_DISABLE gains; ARGS may name some
	$(RUN) bench.optimisations $(ARGS)

ranges: $(STAMP) ## the cost of very many ranges
	$(RUN) bench.ranges $(ARGS)

nodes: $(STAMP) ## a larger cluster beside three nodes
	$(RUN) bench.limits.nodes $(ARGS)

limits: $(STAMP) ## the costs of the oracle, the coordinator and the catalogue
	$(RUN) bench.limits.oracle $(ARGS)
	$(RUN) bench.limits.coordinator $(ARGS)
	$(RUN) bench.limits.catalogue $(ARGS)

# Each of these files records that something is installed.

# pip leaves a core free, which compiles dsdb meanwhile.
$(STAMP): pyproject.toml
	test -x $(BIN)/python || { python=$(or $(PYTHON),$$(python3 bench/interpreter.py --best)) && echo "dsdb uses $$python" && $$python -m venv $(VENV); }
	$(RUN) pip install --quiet --upgrade pip
	$(RUN) compileall -qq dsdb sql storage & $(RUN) pip install --quiet --no-compile --editable '.[dev]' && wait
	touch $@

$(STAMP)-docs $(STAMP)-bench $(STAMP)-coverage: $(STAMP)-%: $(STAMP)
	$(RUN) pip install --quiet --editable '.[$*]'
	touch $@

$(STAMP)-uv: $(STAMP)
	$(RUN) pip install --quiet uv
	touch $@

$(STAMP)-clients: $(STAMP) tests/clients/install.py
	$(RUN) tests.clients.install
	touch $@

$(STAMP)-long: $(STAMP)-clients
	$(RUN) tests.clients.install --long
	touch $@
