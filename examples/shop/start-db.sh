#!/bin/sh
# The postgres image sets the password only when it initializes a database. Set it on every start instead, so that
# rotating the secret takes effect.
(
  until pg_isready --quiet --host localhost; do sleep 1; done
  psql --quiet --username postgres <<'SQL'
\set password `cat /run/secrets/db_password`
alter user postgres password :'password';
SQL
) &
exec docker-entrypoint.sh postgres
