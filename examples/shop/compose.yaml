# A proxy, an application, PostgreSQL and Redis. docs/guides/application.md deploys it on three empty machines.
# It needs the file db_password beside it, and APP_IMAGE: the name under which you have pushed the image of the folder app.
services:
  proxy:
    image: nginx:1.27
    ports: ["8080:80"]
    networks: [front]
    configs:
      - { source: nginx, target: /etc/nginx/nginx.conf }
    deploy:
      replicas: 2
      update_config: { order: start-first }

  app:
    image: ${APP_IMAGE:?push the image of the folder app, and name it}
    networks: [front, back]
    secrets: [db_password]
    deploy:
      replicas: 3
      update_config: { order: start-first, failure_action: rollback }

  db:
    image: postgres:17
    command: [/start-db.sh]
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    networks: [back]
    secrets: [db_password]
    configs:
      - { source: start_db, target: /start-db.sh, mode: 0555 }
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, --host, localhost]
      interval: 10s
      start_period: 2m
    deploy:
      placement:
        constraints: [node.labels.database==true] # its data stays on one node

  cache:
    image: redis:7
    tmpfs: [/data] # a cache needs no volume
    networks: [back]

networks:
  front:
  back: { internal: true }

volumes:
  data:

configs:
  nginx: { file: nginx.conf }
  start_db: { file: start-db.sh }

secrets:
  db_password: { file: db_password }
