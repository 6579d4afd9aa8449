# PostgreSQL with a named volume and no placement constraints. See docs/guides/database.md.
services:
  db:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, --host, localhost]
      start_period: 2m

volumes:
  data:

secrets:
  db_password: { file: db_password }
