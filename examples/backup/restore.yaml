# Restores a backup into new volumes. It leaves out the app and the schedule, so nothing else writes to the
# database, the files or the backups.
services:
  db:
    extends: { file: compose.yaml, service: db }
    ports: !reset []

  restore:
    extends: { file: compose.yaml, service: backup }
    profiles: !reset []
    x-weft-schedule: !reset null
    command: [restore, "${SNAPSHOT:-latest}"]
    environment:
      # A deploy doesn't repeat a job that is unchanged, so an earlier restore would count as this one.
      RESTORE_ID: ${RESTORE_ID:?set it to a new value, such as the current time}
    volumes: ["uploads:/uploads"]
    depends_on:
      db: { condition: service_healthy }
    deploy:
      mode: replicated-job

volumes:
  data:
  uploads:

secrets:
  db_password: { file: db_password }
  restic_password: { file: restic_password }
  s3_credentials: { file: s3_credentials }
