# From the root of the repository: docker build -f docs/deployment/Dockerfile -t dsdb .
FROM python:3.14-slim
# `dsdb migrate` needs pg_dump.
RUN apt-get update && apt-get install -y --no-install-recommends tini postgresql-client && rm -rf /var/lib/apt/lists/*
COPY pyproject.toml README.md LICENSE /src/
COPY dsdb /src/dsdb
# dsdb/sql and dsdb/storage are links to these two.
COPY sql /src/sql
COPY storage /src/storage
RUN pip install --no-cache-dir "/src[kafka,opentelemetry,postgres]"
RUN useradd --uid 10001 --user-group --create-home dsdb && install -d -o dsdb -g dsdb -m 700 /var/lib/dsdb
USER 10001:10001
WORKDIR /var/lib/dsdb
ENV DSDB_STORE=/var/lib/dsdb/store
ENV DSDB_LISTEN=0.0.0.0:7432
ENV DSDB_HTTP=0.0.0.0:7480
ENV DSDB_LOG_STDERR=true
EXPOSE 7432 7480
# The node must not be process 1, or its guard process could not kill it when it hangs.
ENTRYPOINT ["tini", "--", "dsdb"]
CMD ["start"]
