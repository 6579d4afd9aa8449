FROM debian:12-slim
RUN apt-get update && apt-get install -y --no-install-recommends python3 python3-psycopg2 python3-redis && rm -r /var/lib/apt/lists
COPY app.py /app/
ARG VERSION=1
ENV VERSION=$VERSION
USER nobody
HEALTHCHECK --interval=10s --start-period=5m CMD ["python3", "-c", "import socket; socket.create_connection(('localhost', 8000))"]
CMD ["python3", "/app/app.py"]
