# An app with PostgreSQL, uploaded files and a nightly backup. See docs/guides/backup.md for a walkthrough.
services:
  web:
    image: nginx:1.27 # replace with your app
    volumes: ["uploads:/uploads"]

  db:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, --host, localhost]
      start_period: 2m

  backup:
    build: backup
    x-weft-schedule: "0 3 * * *" # every day at 03:00 UTC
    environment:
      PGHOST: db
      PGUSER: postgres # POSTGRES_USER, if the database sets it
      PGDATABASE: postgres # POSTGRES_DB, or else POSTGRES_USER
      RESTIC_REPOSITORY: ${RESTIC_REPOSITORY:?set it to the address of your bucket}
      RESTIC_PASSWORD_FILE: /run/secrets/restic_password
      RESTIC_HOST: app # restic applies retention per hostname, and every run has a new one
      AWS_SHARED_CREDENTIALS_FILE: /run/secrets/s3_credentials
    secrets: [db_password, restic_password, s3_credentials]
    volumes: ["uploads:/uploads:ro"] # weft runs the job on the node that has this volume

volumes:
  data:
  uploads:

secrets:
  db_password: { file: db_password }
  restic_password: { file: restic_password }
  s3_credentials: { file: s3_credentials }
