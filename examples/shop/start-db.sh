#!/bin/sh
# PostgreSQL's image sets the password only in a new database. This script sets it at each start, so that it follows the secret.
(
  until pg_isready --quiet --host localhost; do sleep 1; done
  psql --quiet --username postgres <<'SQL'
\set password `cat /run/secrets/db_password`
alter user postgres password :'password';
SQL
) &
exec docker-entrypoint.sh postgres
