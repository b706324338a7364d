-- The objects of the extension pg_cron.  Its functions run as their caller, so the policies and the trigger guard the rows.
-- Each has a SET clause, with which it gets all privileges on the objects of this schema (`dsdb.sql.session.commands.definers`).

CREATE SCHEMA cron;
CREATE SEQUENCE cron.jobid_seq;
CREATE SEQUENCE cron.runid_seq;

CREATE TABLE cron.job (
    jobid bigint PRIMARY KEY DEFAULT nextval('cron.jobid_seq'),
    schedule text NOT NULL,
    command text NOT NULL,
    nodename text NOT NULL DEFAULT 'localhost',
    nodeport integer NOT NULL DEFAULT 5432,
    database text NOT NULL DEFAULT current_database(),
    username text NOT NULL DEFAULT current_user,
    active boolean NOT NULL DEFAULT true,
    jobname text,
    CONSTRAINT jobname_username_uniq UNIQUE (jobname, username),
    CONSTRAINT job_runs_in_this_cluster CHECK (nodename IN ('', 'localhost', '127.0.0.1', '::1') OR nodename LIKE '/%')
);
CREATE TABLE cron.job_run_details (
    jobid bigint,
    runid bigint PRIMARY KEY DEFAULT nextval('cron.runid_seq'),
    job_pid integer,
    database text,
    username text,
    command text,
    status text,
    return_message text,
    start_time timestamptz,
    end_time timestamptz
);
CREATE INDEX job_run_details_jobid_idx ON cron.job_run_details (jobid);

ALTER TABLE cron.job ENABLE ROW LEVEL SECURITY;
ALTER TABLE cron.job_run_details ENABLE ROW LEVEL SECURITY;
CREATE POLICY cron_job_policy ON cron.job USING (username = current_user);
CREATE POLICY cron_job_run_details_policy ON cron.job_run_details USING (username = current_user);

-- The policy alone would let a role with BYPASSRLS write the jobs of a superuser.
CREATE FUNCTION cron.check_job() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF (OLD.username <> current_user OR NEW.username <> current_user) AND pg_has_role('root', 'USAGE') IS NOT TRUE THEN
        RAISE insufficient_privilege USING MESSAGE = 'must be superuser to create or change a job of another role';
    ELSIF TG_OP = 'DELETE' THEN
        RETURN OLD;
    ELSIF NOT dsdb_is_schedule(NEW.schedule) THEN
        RAISE invalid_parameter_value USING MESSAGE = 'invalid schedule: ' || NEW.schedule,
            HINT = 'Write it as in crontab, such as ''30 2 * * *'', or as ''1 second'' to ''59 seconds''.';
    END IF;
    RETURN NEW;
END $$;
CREATE TRIGGER check_job BEFORE INSERT OR UPDATE OR DELETE ON cron.job FOR EACH ROW EXECUTE FUNCTION cron.check_job();
ALTER TABLE cron.job ENABLE ALWAYS TRIGGER check_job;

-- Jobs that bring their own ids come from a dump.  They must not write to its other tables before those have their rows and keys.
CREATE FUNCTION cron.pause_after_load() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    last_taken bigint := 0;
    setting text := format('ALTER DATABASE %I SET cron.launch_active_jobs', current_database());
BEGIN
    BEGIN
        last_taken := currval('cron.jobid_seq');
    EXCEPTION WHEN object_not_in_prerequisite_state THEN
        NULL;
    END;
    IF EXISTS (SELECT FROM added WHERE jobid > last_taken) AND (SELECT rolsuper FROM pg_roles WHERE rolname = current_user) THEN
        EXECUTE setting || ' = off';
    END IF;
    -- The session still has the value with which it began.
    IF NOT (SELECT split_part(entry, '=', 2) FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) entry
        WHERE setrole = 0 AND datname = current_database() AND entry LIKE 'cron.launch_active_jobs=%')::boolean THEN
        RAISE WARNING 'the jobs of pg_cron are paused: % = on resumes them', setting;
    END IF;
    RETURN NULL;
END $$;
CREATE TRIGGER pause_after_load AFTER INSERT ON cron.job REFERENCING NEW TABLE AS added EXECUTE FUNCTION cron.pause_after_load();
ALTER TABLE cron.job ENABLE ALWAYS TRIGGER pause_after_load;

-- Until a cluster has roles, every user acts as root.  pg_roles shows such a user with the oid 9.
CREATE FUNCTION cron.acting_role() RETURNS text LANGUAGE sql STABLE SET search_path = pg_catalog, pg_temp AS $$
    SELECT coalesce((SELECT rolname::text FROM pg_roles WHERE rolname = current_user AND oid <> 9), 'root')
$$;

CREATE FUNCTION cron.check_log_in(username text, database text) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NOT has_database_privilege(username, database, 'CONNECT') THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" may not connect to database "%s"', username, database);
    ELSIF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = username AND rolcanlogin) THEN
        RAISE insufficient_privilege USING MESSAGE = format('role "%s" is not permitted to log in', username);
    END IF;
END $$;

CREATE FUNCTION cron.schedule_in_database(
    job_name text, schedule text, command text, database text, username text DEFAULT NULL, active boolean DEFAULT true
) RETURNS bigint LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT cron.check_log_in(coalesce($5, cron.acting_role()), coalesce($4, current_database()));
    INSERT INTO cron.job (jobname, schedule, command, database, username, active)
    VALUES ($1, $2, $3, coalesce($4, current_database()), coalesce($5, cron.acting_role()), coalesce($6, true))
    ON CONFLICT ON CONSTRAINT jobname_username_uniq
    DO UPDATE SET schedule = excluded.schedule, command = excluded.command, database = excluded.database
    RETURNING jobid
$$;

CREATE FUNCTION cron.schedule(job_name text, schedule text, command text) RETURNS bigint LANGUAGE sql SET search_path = pg_catalog, pg_temp AS $$
    SELECT cron.schedule_in_database($1, $2, $3, NULL::pg_catalog.text, NULL::pg_catalog.text, true)
$$;

CREATE FUNCTION cron.schedule(schedule text, command text) RETURNS bigint LANGUAGE sql STRICT SET search_path = pg_catalog, pg_temp AS $$
    SELECT cron.schedule(NULL::pg_catalog.text, $1, $2)
$$;

CREATE FUNCTION cron.alter_job(
    job_id bigint, schedule text DEFAULT NULL, command text DEFAULT NULL, database text DEFAULT NULL, username text DEFAULT NULL,
    active boolean DEFAULT NULL
) RETURNS void LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    changed record;
BEGIN
    IF num_nonnulls($2, $3, $4, $5, $6) = 0 THEN
        RAISE invalid_parameter_value USING MESSAGE = 'no updates specified';
    END IF;
    UPDATE cron.job j SET schedule = coalesce($2, j.schedule), command = coalesce($3, j.command), database = coalesce($4, j.database),
        username = coalesce($5, j.username), active = coalesce($6, j.active)
    WHERE j.jobid = job_id RETURNING j.username, j.database INTO changed;
    IF NOT found THEN
        RAISE undefined_object USING MESSAGE = format('could not find valid entry for job %s', job_id);
    ELSIF num_nonnulls($4, $5) > 0 THEN
        PERFORM cron.check_log_in(changed.username, changed.database);
    END IF;
END $$;

CREATE FUNCTION cron.unschedule(job_id bigint) RETURNS boolean LANGUAGE plpgsql STRICT SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    DELETE FROM cron.job WHERE jobid = job_id;
    IF NOT found THEN
        RAISE undefined_object USING MESSAGE = format('could not find valid entry for job %s', job_id);
    END IF;
    RETURN true;
END $$;

CREATE FUNCTION cron.unschedule(job_name text) RETURNS boolean LANGUAGE plpgsql STRICT SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    DELETE FROM cron.job WHERE jobname = job_name AND username = cron.acting_role();
    IF NOT found THEN
        RAISE undefined_object USING MESSAGE = format('could not find valid entry for job %L', job_name);
    END IF;
    RETURN true;
END $$;
