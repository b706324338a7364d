# Needs only Python 3.11+ and make.  docs/internals/testing.md says what each target checks.
# make setup PYTHON=python3.12 takes that one; otherwise the fastest that is found.
VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.installed

# If set, every node process would compile all of dsdb at its start.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: setup demo docs test test-long lint platforms oldest packages model sim sim-many mutants differential scripts lives concurrent-lives rewrites cliffs text-forms regress isolation applications figures bench everyday migrations crash damage chaos links link-sim soak chain moving-site moves failover ranges nodes limits ingest upgrade bench-tpch grammar fuzz fuzz-wire lag sqlalchemy-suite clean

setup: $(STAMP)

$(STAMP): pyproject.toml
	test -x $(BIN)/python || { python=$(or $(PYTHON),$$(python3 bench/interpreter.py --best)) && echo "dsdb uses $$python" && $$python -m venv $(VENV); }
	$(BIN)/python -m pip install --quiet --upgrade pip
	$(BIN)/python -m pip install --quiet --no-compile --editable '.[dev]'
	touch $@

$(VENV)/.installed-clients: $(STAMP) tests/clients/install.py
	$(BIN)/python -m tests.clients.install
	touch $@

$(VENV)/.installed-long: $(VENV)/.installed-clients
	$(BIN)/python -m tests.clients.install --long
	touch $@

demo: $(STAMP)
	$(BIN)/dsdb demo

# make docs: the manual as a site in build/site; a broken link or anchor fails it
docs: $(VENV)/.installed-docs
	$(BIN)/mkdocs build --strict

$(VENV)/.installed-docs: $(STAMP)
	$(BIN)/python -m pip install --quiet --editable '.[docs]'
	touch $@

# A test that hangs prints the stacks of its threads after so many seconds, and fails.
TIME_LIMIT = -o faulthandler_exit_on_timeout=true -o faulthandler_timeout=$(1)

# make test [WORKERS=3]: a third worker uses the time in which tests wait for clusters
test: $(STAMP) $(VENV)/.installed-clients
	$(BIN)/python -m pytest --numprocesses $(or $(WORKERS),3) $(call TIME_LIMIT,300) -m "not long"

# make test-long [WORKERS=3]: the tests that make test leaves out
test-long: $(STAMP) $(VENV)/.installed-long
	$(BIN)/python -m pytest --numprocesses $(or $(WORKERS),3) $(call TIME_LIMIT,1800) -m long

lint: $(STAMP)
	$(BIN)/ruff check .
	$(BIN)/mypy

# make platforms: the types of all code as on macOS, and those of the clients as on Windows
CLIENTS_CODE := -p dsdb.driver -p dsdb.files -m dsdb.errors -p dsdb.sqlalchemy -p dsdb.cli.shell $(addprefix -m dsdb.cli.,main import_export dump node_commands range_commands cert)
platforms: $(STAMP)
	$(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin
	$(BIN)/mypy --platform win32 --cache-dir .mypy_cache/win32 --follow-imports silent $(CLIENTS_CODE)

# make oldest [TESTS=tests/sql]: tests with the oldest version of each library that pyproject.toml allows
OLDEST := build/oldest
oldest: $(VENV)/.installed-uv $(VENV)/.installed-clients
	$(BIN)/python -m uv venv --quiet --clear --python $(BIN)/python $(OLDEST)
	$(BIN)/python -m uv pip install --quiet --python $(OLDEST) --resolution lowest-direct --editable '.[async,kafka,pandas,polars,postgres,sqlalchemy]'
	$(BIN)/python -m uv pip install --quiet --python $(OLDEST) --editable '.[dev]'
	$(OLDEST)/bin/python -m pytest --numprocesses $(or $(WORKERS),3) -m "not long" $(TESTS)

# make packages [SOURCES="wheel sdist git image"] [PYTHONS="3.11 3.14"]: install into fresh environments, and run the tutorial with each
packages: $(VENV)/.installed-uv
	$(BIN)/python -m tests.deployment.packages $(SOURCES) $(addprefix --python ,$(PYTHONS))

# make sqlalchemy-suite [TESTS="-k Reflection"]: SQLAlchemy's own tests of dialects
sqlalchemy-suite: $(STAMP)
	$(BIN)/python -m tests.sqlalchemy.suite $(TESTS)

# make figures: measure all figures of docs/benchmarks.md and the README; about 35 minutes on a quiet machine, and it resumes
figures: $(VENV)/.installed-bench
	$(BIN)/python -m bench.figures

# make bench [PEERS=etcd,postgres,galera,…] [WORK=read,insert,bank,…] [CLIENTS=1,16,64] [SECONDS=3] [TURNS=3] [SCALE=1] [AGAINST=commit] [BUSY=2]: dsdb beside its peers
bench: $(VENV)/.installed-bench
	$(BIN)/python -m bench --install $(if $(PEERS),--peers $(PEERS)) $(if $(WORK),--work $(WORK)) $(if $(CLIENTS),--clients $(CLIENTS)) \
		$(if $(SECONDS),--seconds $(SECONDS)) $(if $(TURNS),--turns $(TURNS)) $(if $(SCALE),--scale $(SCALE)) \
		$(if $(AGAINST),--against $(AGAINST)) $(if $(BUSY),--busy $(BUSY))

# make everyday [AGAINST=commit] [ONLY=name] [NO_TOOLS=1] [SCALE=1] [ROWS=300000] [RUNS=30]: statements of ORMs, pgbench, sysbench and on skewed tables, beside PostgreSQL
everyday: $(STAMP)
	$(BIN)/python -m bench.everyday $(if $(AGAINST),--against $(AGAINST)) $(if $(ONLY),--only '$(ONLY)') $(if $(NO_TOOLS),--no-tools) \
		$(if $(SCALE),--scale $(SCALE)) $(if $(ROWS),--rows $(ROWS)) $(if $(RUNS),--runs $(RUNS))

# make migrations [TABLES="100 1000"] [ONLY="migrate dump"] [AGAINST=commit]: creating, migrating, reflecting, dumping and dropping tables, beside PostgreSQL
migrations: $(STAMP)
	$(BIN)/python -m bench.migrations $(addprefix --tables ,$(TABLES)) $(addprefix --only ,$(ONLY)) $(if $(AGAINST),--against $(AGAINST))

# make lag [SECONDS=60] [SCALE=1]: event-loop lag under full load
lag: $(STAMP)
	$(BIN)/python -m bench.lag $(if $(SECONDS),--seconds $(SECONDS)) $(if $(SCALE),--scale $(SCALE))

$(VENV)/.installed-bench: $(STAMP)
	$(BIN)/python -m pip install --quiet --editable '.[bench]'
	touch $@

# make upgrade: replace the nodes of the last release under load
upgrade: $(STAMP)
	$(BIN)/python -m tests.released.rolling_upgrade

MINUTES ?= 5
# make crash [MINUTES=5] [SEED=1] [ISOLATION=serializable|repeatable-read|read-committed|mixed]
crash: $(STAMP)
	$(BIN)/python -m tests.faults.crash_loop --minutes $(MINUTES) $(if $(SEED),--seed $(SEED)) $(if $(ISOLATION),--isolation $(ISOLATION))

# make damage [BITS=200] [SEED=1] [NODES=1,3] [BURST=64]: flip a bit in a file of a stopped node, and go on until the cluster serves
damage: $(STAMP)
	$(BIN)/python -m tests.faults.damage --bits $(or $(BITS),200) $(if $(SEED),--seed $(SEED)) $(if $(NODES),--nodes $(NODES)) \
		$(if $(BURST),--burst $(BURST))

# make chaos [MINUTES=5] [SEED=1] [NODES=3] [NETWORK=proxy] [ELASTIC=1] [TLS=1] [PICTURE=chaos.svg] [ISOLATION=mixed]
chaos: $(STAMP)
	$(BIN)/python -m tests.faults.chaos --minutes $(MINUTES) $(if $(SEED),--seed $(SEED)) $(if $(NODES),--nodes $(NODES)) \
		$(if $(NETWORK),--network $(NETWORK)) $(if $(ELASTIC),--elastic) $(if $(TLS),--tls) $(if $(PICTURE),--picture $(PICTURE)) \
		$(if $(ISOLATION),--isolation $(ISOLATION))

# make soak [MINUTES=120] [SEED=1]: six nodes are upgraded and run all kinds of work under faults; needs root
soak: MINUTES = 120
soak: $(STAMP)
	$(BIN)/python -m tests.faults.soak --minutes $(MINUTES) $(if $(SEED),--seed $(SEED))

# make chain [ROUNDS=2] [SEED=1] [RATE=100]: PostgreSQL ▸ three nodes ▸ PostgreSQL under pgbench, while each of the five is killed in turn
chain: $(STAMP)
	$(BIN)/python -m tests.migrate.chain $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(SEED),--seed $(SEED)) $(if $(RATE),--rate $(RATE))

# make moving-site [NODES=3] [SECONDS=10]: a Django site under load moves from PostgreSQL to dsdb and back
moving-site: $(STAMP)
	$(BIN)/python -m tests.migrate.moving_site $(if $(NODES),--nodes $(NODES)) $(if $(SECONDS),--seconds $(SECONDS))

# make moves [MINUTES=10] [SEED=1] [POSTGRES="folder ..."]: generated lives of `dsdb migrate`, from the installed PostgreSQL and from 18
moves: $(STAMP)
	$(BIN)/python -m tests.migrate.lives $(if $(MINUTES),--minutes $(MINUTES)) $(if $(SEED),--seed $(SEED)) $(addprefix --postgres ,$(POSTGRES))

# make ranges [RANGES=10000]: the cost of very many ranges
ranges: $(STAMP)
	$(BIN)/python -m bench.ranges $(if $(RANGES),--ranges $(RANGES))

# make nodes [NODES=9]: a larger cluster beside three nodes
nodes: $(STAMP)
	$(BIN)/python -m bench.limits.nodes $(if $(NODES),--nodes $(NODES))

# make limits: the costs of the oracle, the coordinator and the catalogue
limits: $(STAMP)
	$(BIN)/python -m bench.limits.oracle
	$(BIN)/python -m bench.limits.coordinator
	$(BIN)/python -m bench.limits.catalogue

# make ingest [ROWS=6001215] [SOURCE=arrow] [SHUFFLED=1] [ROUNDS=3] [PEERS=duckdb,postgres|none] [MEMORY_LIMIT=400]: bulk load
ingest: $(VENV)/.installed-bench
	$(BIN)/python -m bench.ingest $(if $(ROWS),--rows $(ROWS)) $(if $(SOURCE),--source $(SOURCE)) $(if $(SHUFFLED),--shuffled) \
		$(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(PEERS),--peers $(PEERS)) $(if $(MEMORY_LIMIT),--memory-limit $(MEMORY_LIMIT))

# make bench-tpch [SF=1] [ROUNDS=3] [QUERIES=1,5,18] [NODES=3] [PEERS=duckdb,postgres]: TPC-H
bench-tpch: $(VENV)/.installed-bench
	$(BIN)/python -m bench.tpch --sf $(or $(SF),1) $(if $(ROUNDS),--rounds $(ROUNDS)) $(if $(QUERIES),--queries $(QUERIES)) \
		$(if $(NODES),--nodes $(NODES)) $(if $(PEERS),--peers $(PEERS))

# make failover [KILLS=20]: pause of writes after a node dies
failover: $(STAMP)
	$(BIN)/python -m bench.failover $(if $(KILLS),--kills $(KILLS))

# make links [NODES=3] [NETWORK=proxy] [TLS=1]: seconds without service after each link between real nodes breaks
links: $(STAMP)
	$(BIN)/python -m tests.faults.links $(if $(NODES),--nodes $(NODES)) $(if $(NETWORK),--network $(NETWORK)) $(if $(TLS),--tls)

# make link-sim [MINUTES=5] [SEED=1]: the same in the simulator, with everything that crosses a link
link-sim: $(STAMP)
	$(BIN)/python -m tests.sim.link_sim --minutes $(MINUTES) $(if $(SEED),--seed $(SEED))

# make sim [SEED=1] [SECONDS=20]: one seed of each simulator
sim: $(STAMP)
	$(BIN)/python -m tests.sim.raft_sim --seed $(or $(SEED),1) $(if $(SECONDS),--seconds $(SECONDS))
	$(BIN)/python -m tests.sim.protocol_sim --seed $(or $(SEED),1) $(if $(SECONDS),--seconds $(SECONDS))
	$(BIN)/python -m tests.sim.node_sim --seed $(or $(SEED),1) $(if $(SECONDS),--seconds $(SECONDS))

# make sim-many [MINUTES=5] [SEED=1]: seed after seed, so many minutes for each of these; it goes on after a failure
SIMULATORS := raft_sim protocol_sim "protocol_sim --elastic" "protocol_sim --ingests" "protocol_sim --elastic --ingests" \
	"protocol_sim --add retiring" "protocol_sim --add retiring,single" "protocol_sim --add lag" \
	node_sim "node_sim --hosts 6" advisory_sim exclusion_sim link_sim migration_sim publication_sim
sim-many: $(STAMP)
	code=0; for simulator in $(SIMULATORS); do echo "== $$simulator"; \
		$(BIN)/python -m tests.sim.$$simulator --search $(MINUTES) $(if $(SEED),--seed $(SEED)) || code=1; done; exit $$code

# make model [HISTORIES=12000 | MINUTES=5] [RULES=each]: see tests/model/README.md
model: $(STAMP)
	$(BIN)/python -m tests.model $(RULES) \
		$(if $(HISTORIES),--histories $(HISTORIES),$(if $(filter command environment,$(origin MINUTES)),--minutes $(MINUTES)))

# The golden scripts of statements over PostgreSQL's protocol, through node 3 of a cluster.
scripts: $(STAMP)
	DSDB_ALL_SCRIPTS=1 $(BIN)/pytest tests/sql/test_scripts_over_protocol.py

# make differential [MINUTES=5] [SEED=1]
differential: $(STAMP)
	$(BIN)/python -m tests.differential.compare_calls $(if $(SEED),--seed $(SEED))
	$(BIN)/python -m tests.differential.pg_dump $(if $(SEED),--first $(SEED))
	$(BIN)/python -m tests.differential.compare_queries --minutes $(or $(MINUTES),5) $(if $(SEED),--seed $(SEED))
	$(BIN)/python -m tests.differential.pitfalls --minutes $(or $(MINUTES),5) $(if $(SEED),--seed $(SEED))

# make text-forms [MINUTES=5] [SEED=1]: the texts of all types, as literals and parameters, beside PostgreSQL
text-forms: $(STAMP)
	$(BIN)/python -m tests.differential.text_forms --minutes $(MINUTES) $(if $(SEED),--seed $(SEED))

# make rewrites [MINUTES=5] [SEED=1]: queries whose values, errors or numbers of calls a rewrite could change
rewrites: $(STAMP)
	$(BIN)/python -m tests.differential.rewrites --minutes $(or $(MINUTES),5) $(if $(SEED),--seed $(SEED))

# make cliffs [MINUTES=5] [SEED=1] [ROWS=30000]: statements for which dsdb reads far more rows than PostgreSQL
cliffs: $(STAMP)
	$(BIN)/python -m tests.differential.cliffs --minutes $(MINUTES) $(if $(SEED),--seed $(SEED)) $(if $(ROWS),--rows $(ROWS))

# make applications [SCRIPTS="django_site polars_frames"]: programs written for PostgreSQL, beside PostgreSQL
applications: $(VENV)/.installed-uv
	$(BIN)/python -m tests.applications.run $(SCRIPTS)

$(VENV)/.installed-uv: $(STAMP)
	$(BIN)/python -m pip install --quiet uv
	touch $@

# make regress [SCRIPTS="date json"] [SUITE=../shared/conformance]: PostgreSQL's regression scripts, beside PostgreSQL
regress: $(STAMP)
	$(BIN)/python -m tests.differential.regress $(SCRIPTS) $(if $(SUITE),--suite $(SUITE))

# make isolation [SPECS="nowait timeouts"] [NODES=3] [CAP=20] [SUITE=../shared/conformance]: PostgreSQL's isolation specs, beside PostgreSQL
isolation: $(STAMP)
	$(BIN)/python -m tests.differential.isolation_specs $(SPECS) $(if $(NODES),--nodes $(NODES)) $(if $(CAP),--cap $(CAP)) \
		$(if $(SUITE),--suite $(SUITE))

# make lives [MINUTES=5] [SEED=1] [RELEASE=86c58855] [KEEP_GOING=1] [REPLAY=file]: generated lives of a database, beside PostgreSQL
lives: $(STAMP)
	$(BIN)/python -m tests.lives --minutes $(MINUTES) $(if $(SEED),--seed $(SEED)) $(if $(RELEASE),--release $(RELEASE)) \
		$(if $(KEEP_GOING),--keep-going) $(if $(REPLAY),--replay $(REPLAY))

# make concurrent-lives [MINUTES=5] [SEED=1] [MODE=postgres|strict] [NODES=3] [RELEASE=b55d6884] [MIGRATIONS=12] [ROWS=5000] [ON_POSTGRES=1] [KEEP_GOING=1]
concurrent-lives: $(STAMP)
	$(BIN)/python -m tests.lives.concurrent --minutes $(MINUTES) $(if $(SEED),--seed $(SEED)) $(if $(MODE),--mode $(MODE)) \
		$(if $(NODES),--nodes $(NODES)) $(if $(RELEASE),--release $(RELEASE)) $(if $(MIGRATIONS),--migrations $(MIGRATIONS)) \
		$(if $(ROWS),--rows $(ROWS)) $(if $(ON_POSTGRES),--on-postgres) $(if $(KEEP_GOING),--keep-going)

# make mutants [NAMES="tombstones low"] [TABLE=FILE]
mutants: $(STAMP)
	$(BIN)/python -m tests.sim.mutants $(NAMES) $(if $(TABLE),--table $(TABLE))

# make grammar [MINUTES=5] [SEED=1]: changed statements, and keywords as names, beside PostgreSQL
grammar: $(STAMP)
	$(BIN)/python -m tests.differential.grammar --minutes $(MINUTES) $(if $(SEED),--seed $(SEED))

# make fuzz [MINUTES=5] [SEED=1]
fuzz: $(STAMP)
	$(BIN)/python -m tests.differential.fuzz --minutes $(or $(MINUTES),5) $(if $(SEED),--seed $(SEED))

# make fuzz-wire [SECONDS=45] [SEED=1]
fuzz-wire: $(STAMP)
	$(BIN)/python -m tests.wire.fuzz $(if $(SECONDS),--seconds $(SECONDS)) $(if $(SEED),--seed $(SEED))

clean:
	rm -rf $(VENV) build *.egg-info
